#!/usr/bin/env python3
"""Undoes the removal of a large tree, an overwrite among other writers, and a large overwrite while processes are killed.

    bench/acceptance/undo.py [DFSCTL] [--files 1000000] [--overwritten 10000] [--kills 20]     (DFSCTL: target/release/dfsctl)

1. A tree is removed, and that is undone. Each command must be faster than `--seconds`. The tree must have the same names,
   inodes, attributes and checksums as before, and the units must have stored no extent.
2. One command overwrites files, while another client writes into the same directories. The undo must bring back the
   overwritten files, and keep those of the other client.
3. One command overwrites the whole tree. While that is undone, the client or the primary is killed with SIGKILL at random
   moments, and the command is run again. It must end without a conflict, and with the same tree as before.
"""
import argparse
import contextlib
import random
import signal
import subprocess
import sys
import threading
import time
import urllib.error
from concurrent.futures import ThreadPoolExecutor

from cluster import PATIENCE, cluster_from_flags, until
from trees import COPY, FILES_PER_DIRECTORY, checksum, make_tree, store_sample, stored_bytes, timed


@contextlib.contextmanager
def phase(name):
    """Prints the seconds of a phase at its end, so that a long run shows its progress."""
    begun = time.monotonic()
    yield
    print(f"{name}: {time.monotonic() - begun:.1f} s")


def assert_readable(cluster, directory):
    for number in (0, 1):
        assert cluster.run_bytes("cat", f"{directory}/{number}") == (cluster.work / "old" / str(number)).read_bytes()


def remove_and_undo(cluster, arguments, before):
    stored = stored_bytes(cluster)
    removed, removing = timed(cluster, "rm", "-r", "-y", "/tree")
    assert cluster.call("test", "-e", "/tree").returncode, "the tree is still there"
    undone, undoing = timed(cluster, "undo", removed["operation"])
    added = stored_bytes(cluster) - stored
    print(f"{before[0]:,} entries: removed in {removing:.3f} s, undone in {undoing:.3f} s, {added:.0f} bytes stored")
    assert undone["undone"] == 1, undone
    with phase("compare /tree"):
        assert checksum(cluster, "/tree") == before, "the tree differs"
    assert_readable(cluster, "/tree/0")
    assert added == 0, "bytes were stored"
    assert max(removing, undoing) < arguments.seconds, "too slow"


def undo_among_writers(cluster, arguments):
    with phase("make /shared and /wrong"):
        make_tree(cluster, "old", "/shared", arguments.overwritten)
        make_tree(cluster, "new", "/wrong", arguments.overwritten)
    numbered = ("--type", "f", "--name", "[0-9]*")
    before, theirs, over = checksum(cluster, "/shared", *numbered), {}, threading.Event()

    def write():
        while not theirs or not over.is_set():
            path = f"/shared/{len(theirs) % (arguments.overwritten // FILES_PER_DIRECTORY)}/theirs-{len(theirs)}"
            cluster.call("put", "-q", "-", path, input=path.encode(), check=True)
            theirs[path] = path

    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(write)
        try:
            operation = cluster.json(*COPY, "/wrong", "/shared")["operation"]
            assert checksum(cluster, "/shared", *numbered) != before, "nothing was overwritten"
            undone, seconds = timed(cluster, "undo", operation)
        finally:
            over.set()
        writer.result()
    print(f"{undone['undone']:,} changes undone in {seconds:.2f} s; another client wrote {len(theirs)} files")
    assert checksum(cluster, "/shared", *numbered) == before, "the overwritten files differ"
    assert_readable(cluster, "/shared/0")
    for path, content in theirs.items():
        assert cluster.run("cat", path) == content, f"{path} has changed"


def is_primary(materializer):
    try:
        roles = materializer.figures("dfs_materializer_role")
    except (urllib.error.URLError, ConnectionError):
        return False  # it starts
    return any(value == 1 and 'role="primary"' in labels for labels, value in roles)


def kill_primary(cluster):
    begun = time.monotonic()
    while not (primary := next(filter(is_primary, cluster.materializers), None)):
        assert time.monotonic() - begun < PATIENCE, "there is no primary"
        time.sleep(0.1)
    primary.stop(signal.SIGKILL)
    primary.start()


def wait_for_progress(cluster, client):
    """A repeated undo first passes what is already undone. A kill during that time would interrupt no change."""
    last_lsn = lambda: cluster.json("stat", "/", "--timeout", "2m")["lsn"]
    before = last_lsn()
    until("the undo makes progress", lambda: client.poll() is not None or last_lsn() > before)


def undo_with_kills(cluster, arguments, before):
    with phase("make /other"):
        make_tree(cluster, "new", "/other", arguments.files)
    with phase("overwrite /tree"):
        operation = cluster.json(*COPY, "/other", "/tree")["operation"]
    words = ["undo", operation, "--timeout", "10m"]
    chance, killed, begun = random.Random(arguments.seed), {"client": 0, "primary": 0}, time.monotonic()
    client = None
    try:
        for _ in range(arguments.kills):
            client = client or subprocess.Popen([cluster.dfsctl, *words, "-q"], env=cluster.environment)
            wait_for_progress(cluster, client)
            time.sleep(chance.uniform(0, 2 * arguments.pause))
            if client.poll() is not None:
                assert client.returncode == 0, f"the undo has ended with {client.returncode}"
                break
            victim = chance.choice(list(killed))
            killed[victim] += 1
            if victim == "primary":
                kill_primary(cluster)
            else:
                client.kill()
                client.wait()
                client = None
    finally:
        if client:
            client.kill()
            client.wait()
    last = cluster.json(*words)
    print(
        f"{last['undone'] + last['already_undone']:,} changes undone in {time.monotonic() - begun:.0f} s, with "
        f"{killed['client']} kills of the client and {killed['primary']} of the primary; {last['undone']:,} were left for the last run"
    )
    assert last["undone"] + last["already_undone"] >= arguments.files, last
    assert any(killed.values()) and last["already_undone"], "no kill has interrupted the undo; use more files or a shorter pause"
    with phase("compare /tree"):
        assert checksum(cluster, "/tree") == before, "the tree differs"
    assert_readable(cluster, "/tree/0")
    with phase("fold the log again"):
        cluster.wait_until_healthy()
        cluster.run("verify", "digest", "--refold", "--timeout", "10m")


def main():
    sys.stdout.reconfigure(line_buffering=True)  # also into a file or a pipe
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--files", type=int, default=1_000_000, help="a multiple of 1000")
    parser.add_argument("--overwritten", type=int, default=10_000, help="a multiple of 1000")
    parser.add_argument("--seconds", type=float, default=1, help="the limit for the removal, and for its undo")
    parser.add_argument("--kills", type=int, default=20, help="fewer if the undo ends before")
    parser.add_argument("--pause", type=float, default=1, help="the mean number of seconds of progress before a kill")
    parser.add_argument("--seed", type=int, default=1, help="chooses the moments of the kills")
    with cluster_from_flags(parser) as (cluster, arguments):
        with phase("store the samples"):
            for sample in ("old", "new"):
                store_sample(cluster, sample)
        with phase("make /tree"):
            make_tree(cluster, "old", "/tree", arguments.files)
        with phase("list /tree"):
            before = checksum(cluster, "/tree")
        remove_and_undo(cluster, arguments, before)
        undo_among_writers(cluster, arguments)
        undo_with_kills(cluster, arguments, before)


if __name__ == "__main__":
    main()

#!/usr/bin/env python3
"""Changes one directory in two clusters at random, while a two-way stream replicates it.

    bench/acceptance/two-way-stream.py [DFSCTL] [--seconds 600]     (DFSCTL: target/release/dfsctl)

The materializer of the first cluster runs the stream, and is killed at random moments. In the middle fifth of the time, the
relays before the second cluster cut its link. At the end
1. both directories must have the same paths, modes and bytes;
2. each change must have been completed once, and after all earlier ones;
3. every version that was put must be readable in the history of its cluster.
"""
import argparse
import json
import pathlib
import random
import signal
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from cluster import DFSCTL, PATIENCE, Cluster, digest, until
from link import Link

TOP = "/data"
# One of this many files is too large for its record.
LARGE_EVERY = 10
# Many random commands do not fit the tree: they are invalid, find no entry, or find one of another kind.
EXPECTED_CODES = (0, 2, 3, 4)


class Writer(threading.Thread):
    """Changes few paths, so that both clusters often change the same ones."""

    def __init__(self, cluster, seed, pause):
        super().__init__(daemon=True)
        self.cluster, self.chance, self.pause = cluster, random.Random(seed), pause
        self.over, self.versions, self.changes, self.failed = threading.Event(), [], 0, []

    def directory(self, least=1):
        return "/".join([TOP, *(f"d{self.chance.randrange(4)}" for _ in range(self.chance.randint(least, 2)))])

    def file(self):
        return f"{self.directory(0)}/f{self.chance.randrange(6)}"

    def request(self, *words, **options):
        done = self.cluster.call(*words, **options)
        self.changes += done.returncode == 0
        if done.returncode not in EXPECTED_CODES:
            self.failed.append(f"{' '.join(words)}: {done.returncode}: {done.stderr.decode()}")
        return done

    def put(self):
        size = 100_000 if self.chance.randrange(LARGE_EVERY) == 0 else 100
        path, content = self.file(), self.chance.randbytes(size)
        done = self.request("put", "-", path, "-o", "json", input=content)
        if done.returncode == 0:
            self.versions.append((f"{path}@{json.loads(done.stdout)['lsn']}", digest(content)))

    def run(self):
        commands = [
            (8, self.put),
            (2, lambda: self.request("append", "-", self.file(), input=b"more")),
            (3, lambda: self.request("mkdir", "-p", self.directory())),
            (3, lambda: self.request("mv", self.file(), self.file())),
            (2, lambda: self.request("mv", self.directory(), self.directory())),
            (1, lambda: self.request("ln", self.file(), self.file())),
            (1, lambda: self.request("chmod", self.chance.choice(["600", "640", "755"]), self.file())),
            (2, lambda: self.request("rm", self.file())),
            (1, lambda: self.request("rm", "-r", "-y", self.directory())),
        ]
        weights, actions = zip(*commands)
        while not self.over.wait(self.pause):
            self.chance.choices(actions, weights)[0]()


def kill_for(seconds, materializer, chance):
    """Returns the number of kills."""
    end, kills = time.monotonic() + seconds, 0
    while time.monotonic() < end:
        materializer.stop(signal.SIGKILL)
        materializer.start()
        kills += 1
        time.sleep(chance.uniform(3, max(6, seconds / 10)))
    return kills


def cut_for(seconds, first, second):
    first.run("put", "-q", first.others[0].config, f"{TOP}/before")
    until("the stream runs", lambda: second.call("stat", f"{TOP}/before").returncode == 0)
    with second.link.cut_for(first.materializers):
        first.run("mkdir", f"{TOP}/during")
        time.sleep(seconds)
        assert second.call("stat", f"{TOP}/during").returncode == 3, "a change has passed the cut"
    until("the same process continues", lambda: second.call("stat", f"{TOP}/during").returncode == 0, PATIENCE + 10 * seconds)


def tree(cluster):
    local = cluster.work / "back"
    cluster.run("get", "-q", TOP, local)
    return {
        str(path.relative_to(local)): (path.stat().st_mode, path.is_file() and digest(path.read_bytes()))
        for path in local.rglob("*")
    }


def completed_changes(cluster):
    """Returns how many changes of the other cluster have changed an entry here."""
    events = map(json.loads, cluster.run("feed", "tail", TOP, "--from", "1", "-o", "jsonl").splitlines())
    # A rename that replaces a file has two events.
    records = {event["record_lsn"]: event["origin"] for event in events if event.get("origin", {}).get("complete")}
    origins = [(origin["record_lsn"], origin["index"]) for origin in records.values()]
    assert all(one < other for one, other in zip(origins, origins[1:])), "a change came twice, or out of order"
    return len(origins)


def check_versions(writer):
    def is_readable(version):
        return digest(writer.cluster.run_bytes("cat", version[0])) == version[1]

    with ThreadPoolExecutor(4) as pool:
        assert all(pool.map(is_readable, writer.versions)), "a version has other bytes"
    return len(writer.versions)


def run(clusters, arguments):
    first, second = clusters
    for cluster in clusters:
        cluster.connect()
        cluster.run("mkdir", TOP)
    first.run("profile", "add", "other", second.sequencer)
    first.run("repl", "create", "stream", "data", TOP, f"other:{TOP}", "--two-way")
    materializer, chance, fifth = first.materializers[0], random.Random(arguments.seed), arguments.seconds / 5
    writers = [Writer(cluster, chance.random(), arguments.pause) for cluster in clusters]
    for writer in writers:
        writer.start()
    kills = kill_for(2 * fifth, materializer, chance)
    cut_for(fifth, first, second)
    kills += kill_for(2 * fifth, materializer, chance)
    for writer in writers:
        writer.over.set()
        writer.join(PATIENCE)
        assert not writer.failed, "\n".join(writer.failed)
    first.run("repl", "pause", "data")
    begun = time.monotonic()
    left = first.json("repl", "run", "data", "--until-idle")["changes"]
    print(f"{sum(writer.changes for writer in writers):,} commands, {kills} kills, a cut of {fifth:.0f} s")
    print(f"{left:,} changes were left, and took {time.monotonic() - begun:.1f} s")

    one, other = map(tree, clusters)
    assert one == other, f"the trees differ: {sorted(set(one.items()) ^ set(other.items()), key=str)}"
    completed = [completed_changes(cluster) for cluster in clusters]
    assert all(completed), "nothing was sent in one direction"
    conflicts = first.json("repl", "get", "data")["conflicts"]
    print(f"{len(one):,} entries are equal; {sum(completed):,} changes were applied once; {conflicts:,} conflicts")
    print(f"{sum(map(check_versions, writers)):,} versions were read")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("dfsctl", nargs="?", default=DFSCTL)
    parser.add_argument("--seconds", type=float, default=600, help="the time in which both clusters are changed")
    parser.add_argument("--pause", type=float, default=0.02, help="the seconds between two commands in one cluster")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--dir", help="the disk that stores everything while the script runs")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="two-way-stream-", dir=arguments.dir) as work:
        directories = [pathlib.Path(work, name) for name in ("first", "second")]
        for directory in directories:
            directory.mkdir()
        with (
            Link() as link,
            Cluster(arguments.dfsctl, directories[0], 1, (1, 1), file_copies=1) as first,
            Cluster(arguments.dfsctl, directories[1], 1, (1, 1), file_copies=1, link=link) as second,
        ):
            run([first, second], arguments)


if __name__ == "__main__":
    main()

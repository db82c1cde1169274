#!/usr/bin/env python3
"""Follows a million changes with a consumer that is killed again and again, and measures the feed.

    bench/acceptance/feed.py [DFSCTL] [--changes 1000000] [--kills 50]     (DFSCTL: target/release/dfsctl)

It needs the example `user-load` (cargo build --release -p dfs-load --example user-load), or its directory in EXAMPLES.

1. The source makes files as fast as it can, without a consumer. This is its rate alone.
2. It makes the other changes in rounds: more files, and renames, removals, links, appends and changes of modes.
   The first consumer is `dfsctl feed tail -f`, which appends to a file. It is killed with SIGKILL, and continues at the
   cursor of the last whole line, at a replica that it chooses by chance.
3. A second consumer reads the same changes without a pause. This is the rate of the feed. Both must have the same events,
   in the order of their ids, and these must give the tree that `find` lists.
4. The source runs at half of its rate, and a follower must keep up. The delay of an event is the time from its log time
   to its arrival in this script.
"""
import argparse
import itertools
import json
import os
import random
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from cluster import PATIENCE, cluster_from_flags
from three_nodes import Load

TOP = "/feed"
ROUNDS = 10
IN_FLIGHT = 128
# Every line of an event is longer.
LINE_BYTES = 200
# The second consumer begins with the first record, so the log must not be trimmed.
NO_SNAPSHOTS = "[snapshots]\nevery_records = 0\nevery_mib = 0\n"


def start_load(cluster, directory, amount):
    return Load(cluster, "creates", directory, IN_FLIGHT, amount, at=cluster.sequencer).begin()


def end_load(load):
    """Returns the operations per second."""
    figures = load.end()
    assert figures["errors"] == 0, figures["first_error"]
    return figures["operations"] / figures["seconds"]


def paths_below(cluster, directory):
    return set(cluster.run("find", directory, "-0").split("\0")) - {""}


def make_round(cluster, number, count, removed):
    """Makes about `count` changes, and returns the rate of the creates. `removed` gets the size of the removed tree."""
    top = f"{TOP}/{number}"
    rate = end_load(start_load(cluster, top, count * 4 // 5))  # the load adds a quarter to warm up
    removed[f"{top}/made/0"] = len(paths_below(cluster, f"{top}/made/0"))
    cluster.run("rm", "-r", "-y", f"{top}/made/0")
    cluster.run("mv", f"{top}/made/1", f"{top}/moved")
    cluster.run("chmod", "-R", "700", f"{top}/moved")
    for name in ("a", "b"):
        cluster.run("put", "-q", cluster.work / "small", f"{top}/moved/{name}")
    cluster.run("append", cluster.work / "small", f"{top}/moved/a")
    cluster.run("ln", f"{top}/moved/a", f"{top}/link")
    cluster.run("mv", f"{top}/moved/b", f"{top}/made/2/b")
    cluster.run("rm", f"{top}/moved/a")
    return rate


def tail(cluster, output, *words):
    command = [cluster.dfsctl, "feed", "tail", TOP, "-q", "-o", "jsonl", *map(str, words)]
    return subprocess.Popen(command, env=cluster.environment, stdout=output)


def pages_served(cluster):
    """The number of pages that each materializer has sent."""
    figures = [process.figures("dfs_materializer_requests_total") for process in cluster.materializers]
    return [sum(value for labels, value in own if 'kind="feed"' in labels) for own in figures]


class Consumer:
    """Its file is its whole state: each line has an event, and the cursor after it."""

    def __init__(self, cluster, name):
        self.cluster, self.file, self.over = cluster, cluster.work / name, threading.Event()
        self.file.touch()

    def start(self, *words):
        with self.file.open("r+b") as file:
            begin = file.seek(max(0, self.size() - (1 << 16)))
            *lines, torn = (last := file.read()).split(b"\n")
            file.truncate(begin + len(last) - len(torn))
        place = f"--resume={json.loads(lines[-1])['cursor']}" if lines else "--from=1"
        with self.file.open("ab") as file:
            return tail(self.cluster, file, place, *words)

    def size(self):
        return self.file.stat().st_size

    def read_until(self, lsn):
        assert self.start("--until", lsn).wait() == 0, "the consumer has failed"

    def events(self):
        with self.file.open("rb") as file:
            for line in file:
                yield json.loads(line) | {"request_id": None}  # each run has its own

    def be_killed(self, kills, changes, source_ended, chance):
        """Kills the consumer whenever it has handled a share of the changes. Returns the replica of each of its runs."""
        replicas = []
        while len(replicas) < kills and not self.over.is_set():
            before, child = pages_served(self.cluster), self.start("--follow")
            share = chance.uniform(0.5, 1.5) * changes / kills * LINE_BYTES
            wanted, latest = self.size() + share, time.monotonic() + 1
            try:
                while self.size() < wanted and not (source_ended.is_set() and time.monotonic() > latest):
                    assert child.poll() is None, "the consumer has ended by itself"
                    time.sleep(chance.uniform(0, 0.01))
            finally:
                child.kill()
                child.wait()
            pages = [now - then for now, then in zip(pages_served(self.cluster), before)]
            replicas.append(pages.index(max(pages)))
        return replicas


def holder(root, path):
    """Returns the directory that has a path, and the last name. A directory is a dict, and a file is its inode."""
    *above, name = path[1:].split("/")
    for step in above:
        root = root[step]
    return root, name


def paths_of(entry, path):
    yield path
    if isinstance(entry, dict):
        for name, below in entry.items():
            yield from paths_of(below, f"{path}/{name}")


def apply(root, event, removed):
    """Fails if the event does not fit the tree, because then an earlier one is missing."""
    action, before, after = event["action"], event.get("path_before"), event.get("path_after")
    entry = {} if event["type"] == "directory" else event["inode"]
    if before:
        directory, name = holder(root, before)
        entry = directory.pop(name) if action in ("remove", "rename") else directory[name]
    if action in ("create", "rename", "link"):
        directory, name = holder(root, after)
        assert name not in directory, f"{after} appears twice"
        directory[name] = entry
    elif action == "remove" and isinstance(entry, dict):
        assert len(list(paths_of(entry, before))) == removed[before], f"events below {before} are missing"


def rebuild(first, second, removed):
    """Compares the events of two consumers, so that both have the same tree. Returns their number, and the paths."""
    root, last, count = {}, (0, 0), 0
    for one, other in itertools.zip_longest(first.events(), second.events()):
        assert one == other, f"the consumers differ: {one} and {other}"
        place = (one["record_lsn"], one["index"])
        assert place > last, f"event {one['id']} follows {last}"
        apply(root, one, removed)
        last, count = place, count + 1
    return count, set(paths_of(root[TOP[1:]], TOP))


def measure_delays(cluster, rate, seconds):
    """Returns the sorted delays of all events in seconds. Events that arrive together count like the oldest of them."""
    follower, delays = tail(cluster, subprocess.PIPE, "--from", last_lsn(cluster) + 1, "--follow"), []

    def listen():
        torn = b""
        while part := os.read(follower.stdout.fileno(), 1 << 20):
            now, (*lines, torn) = time.time(), (torn + part).split(b"\n")
            if lines:
                delays.extend([now - json.loads(lines[0])["log_time_us"] / 1e6] * len(lines))
                if json.loads(lines[-1]).get("path_after") == f"{TOP}/end":
                    return

    with ThreadPoolExecutor(1) as pool, follower:
        try:
            listening = pool.submit(listen)
            load = start_load(cluster, f"{TOP}/steady", f"{rate:.0f}/s")
            time.sleep(seconds)
            reached = end_load(load)
            cluster.run("mkdir", f"{TOP}/end")
            listening.result(PATIENCE)
        finally:
            follower.kill()
    return reached, sorted(delays)


def last_lsn(cluster):
    return cluster.json("stat", "/")["lsn"]


def run(cluster, arguments):
    (cluster.work / "small").write_text("a few bytes\n")
    per_round, removed = arguments.changes // ROUNDS, {}
    source_rate = make_round(cluster, 0, per_round, removed)
    print(f"the source alone: {source_rate:.0f} creates/s", flush=True)

    killed, source_ended = Consumer(cluster, "killed.jsonl"), threading.Event()
    with ThreadPoolExecutor(1) as pool:
        chance = random.Random(arguments.seed)
        killing = pool.submit(killed.be_killed, arguments.kills, arguments.changes, source_ended, chance)
        try:
            for number in range(1, ROUNDS):
                make_round(cluster, number, per_round, removed)
            source_ended.set()
            replicas = killing.result()
        finally:  # the pool waits for the consumer, also after a failure or a signal
            source_ended.set()
            killed.over.set()
    moves = sum(one != other for one, other in zip(replicas, replicas[1:]))
    print(f"the consumer was killed {len(replicas)} times, and has moved to another replica {moves} times", flush=True)
    assert moves > 0, "the consumer has never moved; use more kills"
    lsn = last_lsn(cluster)
    killed.read_until(lsn)

    steady, begun = Consumer(cluster, "steady.jsonl"), time.monotonic()
    steady.read_until(lsn)
    seconds = time.monotonic() - begun
    count, paths = rebuild(killed, steady, removed)
    assert paths == paths_below(cluster, TOP), "the events give another tree than a listing"
    print(f"both consumers have the same {count} events up to LSN {lsn}, and the {len(paths)} entries of the tree")
    print(f"the feed alone: {count / seconds:.0f} events/s, {count / seconds / source_rate:.2f} times the source", flush=True)
    assert count / seconds >= source_rate / 2, "the feed is slower than half of the source"

    reached, delays = measure_delays(cluster, source_rate / 2, arguments.seconds)
    median, p99, longest = (delays[int(share * (len(delays) - 1))] * 1000 for share in (0.5, 0.99, 1))
    print(f"delay at {reached:.0f} creates/s: median {median:.1f} ms, 99 % {p99:.1f} ms, longest {longest:.1f} ms")
    assert p99 <= arguments.delay_ms, "the feed has not kept up"


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--changes", type=int, default=1_000_000, help="at least 10000")
    parser.add_argument("--kills", type=int, default=50)
    parser.add_argument("--seconds", type=float, default=10, help="how long the delay is measured")
    parser.add_argument("--delay-ms", type=float, default=1000, help="the limit for 99 %% of the delays")
    parser.add_argument("--seed", type=int, default=1, help="chooses the moments of the kills")
    with cluster_from_flags(parser, NO_SNAPSHOTS) as (cluster, arguments):
        run(cluster, arguments)


if __name__ == "__main__":
    main()

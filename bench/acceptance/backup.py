#!/usr/bin/env python3
"""Tests backups with real processes and an archive in a local directory.

  bench/acceptance/backup.py DFSCTL [moments] [speed] [bits] [kills] [link]      without a part: all of them

moments  random moments of a busy time are equal through @, restored after the source is destroyed, and replayed
speed    a restore beside a plain copy of the same bytes, and the CPU that archiving adds to an append (needs the example user-load)
bits     a flipped bit in any file of the archive is found, and its place is named
kills    the primary with its archiver, a backup, a prune and restores are killed at random moments
link     the archive is away for longer than the retention, within the budget of its pin and beyond it
"""
import argparse
import contextlib
import json
import os
import pathlib
import random
import re
import shutil
import signal
import subprocess
import tempfile
import threading
import time

from cluster import PATIENCE, Cluster, digest, until
from three_nodes import Load

FIELDS = ["type", "inode", "mode", "uid", "gid", "mtime_ns", "size", "crc32c", "target", "version_lsn"]
# Each byte stays on three units and in the archive. Without this limit for each writer, a busy hour would fill the disk.
LARGE_BYTES_PER_SECOND = 250_000


@contextlib.contextmanager
def scheduled(options, *words, materializers=2):
    """A cluster whose first backup is complete."""
    with tempfile.TemporaryDirectory(dir=options.dir) as work:
        with Cluster(options.dfsctl, work, units=3, materializers=materializers) as cluster:
            cluster.connect()
            cluster.archive = cluster.work / "archive"
            cluster.run("mkdir", "/d")
            if words:
                cluster.run("backup", "schedule", cluster.archive, *words)
                catch_up(cluster)
            yield cluster


def report(cluster):
    status = json.loads(cluster.call("status", "-o", "json").stdout or "{}")
    return next(iter(status.get("history", {}).get("archives", [])), {})


def catch_up(cluster):
    """Waits until the archive has the present. Returns its LSN."""
    lsn = cluster.json("touch", "/mark")["lsn"]
    until(f"lsn {lsn} is archived", lambda: report(cluster).get("archived_lsn", 0) >= lsn)
    return lsn


def listing(cluster, *words):
    entries = map(json.loads, cluster.run(*words, "-o", "jsonl").splitlines())
    return {entry["path"]: [entry.get(field) for field in FIELDS] for entry in entries}


def contents(cluster, address, *words):
    """Reads every file. Returns their digests by their paths."""
    local = cluster.work / "read"
    cluster.run("get", "-q", address, local, *words)
    found = {str(path.relative_to(local)): digest(path.read_bytes()) for path in local.rglob("*") if path.is_file()}
    shutil.rmtree(local)
    return found


@contextlib.contextmanager
def started(cluster, directory):
    """Runs a restored directory, and removes it afterwards. Returns the words that choose it."""
    cluster.run("dev", "up", "--dir", directory, "--port", "0", "--profile", "restored", "--timeout", "5m")
    try:
        yield ["--profile", "restored"]
    finally:
        cluster.run("dev", "down", "--dir", directory)
        shutil.rmtree(directory)


class Writer(threading.Thread):
    """Writes, overwrites, copies, moves and removes files below /d."""

    def __init__(self, cluster, seed):
        super().__init__(daemon=True)
        self.cluster, self.chance, self.over, self.puts = cluster, random.Random(seed), threading.Event(), 0
        self.start()

    def run(self):
        chance, call, begun, written = self.chance, self.cluster.call, time.monotonic(), 0
        while not self.over.is_set():
            one, other = (f"/d/{chance.randrange(40)}" for _ in range(2))
            may_be_large = written <= (time.monotonic() - begun) * LARGE_BYTES_PER_SECOND
            size = chance.choice([0, 900, 40_000, 400_000] if may_be_large else [0, 900])
            written += size
            self.puts += not call("put", "-q", "-y", "-", one, input=chance.randbytes(size)).returncode
            call(*chance.choice([["cp", "-y", one, other], ["mv", "-y", one, other], ["rm", other], ["chmod", "600", one]]))

    def end(self):
        self.over.set()
        self.join(PATIENCE)


def busy(cluster, seconds, seed, meanwhile=time.sleep):
    writers = [Writer(cluster, seed + number) for number in range(2)]
    try:
        meanwhile(seconds)
    finally:
        for writer in writers:
            writer.end()
    assert all(writer.puts for writer in writers), "a writer has stored nothing"


def moments(options, chance):
    with scheduled(options, "--every", f"{max(options.seconds // 4, 1)}s", "--keep", "100") as cluster:
        first = catch_up(cluster)
        busy(cluster, options.seconds, options.seed)
        last, expected = catch_up(cluster), {}
        for lsn in chance.sample(range(first, last + 1), min(options.moments, last - first)):
            folded = cluster.json("verify", "digest", "--at", lsn, "--timeout", "10m")["digest"]
            expected[lsn] = (folded, listing(cluster, "find", f"/d@{lsn}"), contents(cluster, f"/d@{lsn}"))
        cluster.stop()
        for process in cluster.units + cluster.others:
            process.wipe()
        for lsn, (folded, entries, files) in expected.items():
            replayed = cluster.json("replay", cluster.archive, "--at", lsn)
            assert replayed["digest"] == folded and replayed["confirmed_lsn"] >= lsn, (replayed, folded)
            assert listing(cluster, "replay", cluster.archive, "/d", "--at", lsn) == entries, f"replayed at {lsn}"
            made = cluster.json("backup", "restore", cluster.archive, "--at", lsn, "--to-dir", cluster.work / "new")
            assert made["digest"] == folded, (made, folded)
            with started(cluster, cluster.work / "new") as there:
                assert listing(cluster, "find", "/d", *there) == entries, f"restored at {lsn}"
                assert contents(cluster, "/d", *there) == files, f"the files at {lsn}"
        print(f"moments: {len(expected)} of the LSNs {first} to {last} are equal through @, restored and replayed")


def cpu_seconds(cluster):
    stats = (pathlib.Path(f"/proc/{it.child.pid}/stat").read_text() for it in cluster.units + cluster.others)
    return sum(int(ticks) for stat in stats for ticks in stat.rsplit(")", 1)[1].split()[11:13]) / os.sysconf("SC_CLK_TCK")


def cpu_per_append(cluster, count, name, archives):
    """Returns the µs of CPU in all processes of the cluster for each new file."""
    load = Load(cluster, "creates", f"/{name}", 64, count, at=cluster.sequencer)
    before = cpu_seconds(cluster)
    assert not load.begin().end()["errors"], "a create has failed"
    spent, ended = cpu_seconds(cluster) - before, time.monotonic()
    # The last chunk is written after the last append. Both kinds of rounds count the same time for it.
    time.sleep(3)
    if archives:
        assert report(cluster)["age_us"] < (time.monotonic() - ended) * 1e6, "the archiver has fallen behind"
    return max(spent, cpu_seconds(cluster) - before) / count * 1e6


def timed(action):
    os.sync()
    begun = time.monotonic()
    action()
    os.sync()
    return time.monotonic() - begun


def speed(options, _):
    with scheduled(options, materializers=1) as cluster:
        cluster.store_files("/d/large", max(options.mib // 32, 1), 32 << 20, options.seed)
        cluster.run("backup", "create", cluster.archive, "--timeout", "10m")
        cluster.stop()
        copy = timed(lambda: shutil.copytree(cluster.archive, cluster.work / "copy", copy_function=copy_bytes))
        restore = timed(lambda: cluster.run("backup", "restore", cluster.archive, "--to-dir", cluster.work / "new"))
    print(f"speed: {options.mib} MiB are copied in {copy:.2f} s and restored in {restore:.2f} s: {copy / restore:.0%}")
    costs = {False: [], True: []}
    with scheduled(options, materializers=1) as cluster:
        for number in range(options.rounds * 2):
            archives = number % 4 in (1, 2)  # so that the growing tree favours neither
            if archives:
                cluster.run("backup", "schedule", cluster.work / f"archive-{number}", "--verify-every", "0s")
                catch_up(cluster)
            costs[archives].append(cpu_per_append(cluster, options.appends, f"round-{number}", archives))
            if archives:
                cluster.run("backup", "schedule", "--off", "-y")
                until("the archiver has stopped", lambda: not report(cluster))
    plain, archived = (sum(costs[it]) / options.rounds for it in (False, True))
    print(f"speed: an append costs {plain:.1f} µs of CPU, and {archived:.1f} µs with an archive: {archived / plain - 1:+.1%}")
    assert copy / restore >= 0.7, "a restore has less than 70 % of the speed of a copy"
    assert archived <= plain * 1.05, "archiving costs more than 5 %"


def copy_bytes(source, target):
    """Reads and writes the bytes, also on a file system that could share them."""
    with open(source, "rb") as read, open(target, "wb") as write:
        shutil.copyfileobj(read, write, 8 << 20)


def bits(options, chance):
    with scheduled(options, "--every", "4s", "--keep", "2") as cluster:
        busy(cluster, 15, options.seed)
        catch_up(cluster)
        cluster.stop()
        cluster.run("backup", "verify", cluster.archive)
        files = sorted(path for path in cluster.archive.rglob("*") if path.is_file() and "#" not in path.name)
        for path in chance.sample(files, min(len(files), options.flips)):
            original = path.read_bytes()
            flipped, offset = bytearray(original), chance.randrange(len(original))
            flipped[offset] ^= 1 << chance.randrange(8)
            path.write_bytes(flipped)
            done = cluster.call("backup", "verify", cluster.archive, "-o", "json")
            assert done.returncode == 13, f"{path} at {offset}: {done.returncode} {done.stderr.decode()}"
            why = next(it["why"] for it in json.loads(done.stdout)["damage"] if it["file"] == str(path))
            named = int(re.search(r"at offset (\d+)", why)[1])
            length = re.search(r"block of (\d+) bytes", why)
            assert named <= offset < named + (max(int(length[1]), 4) if length else 200), f"{path} at {offset}: {why}"
            path.write_bytes(original)
        print(f"bits: a flipped bit in each of {min(len(files), options.flips)} files was found, with its place")


def killed_until_done(cluster, chance, kills, *words, is_done=lambda: False):
    """Kills a command after a random time and repeats it, until it has finished. Returns the number of kills."""
    for count in range(kills):
        try:
            done = cluster.call(*words, timeout=chance.uniform(0.01, 0.08 * (count + 1)))
            assert done.returncode == 0, done.stderr.decode()
            return count
        except subprocess.TimeoutExpired:
            if is_done():
                return count + 1
    cluster.run(*words)
    return kills


def kills(options, chance):
    with scheduled(options, "--every", "5s", "--keep", "1000") as cluster:
        first = catch_up(cluster)

        def kill_primaries(_):
            for _ in range(options.kills):
                time.sleep(chance.uniform(0.5, 4))
                leads = [it for it in cluster.materializers if any(n for _, n in it.figures("dfs_materializer_archives"))]
                victim = chance.choice(leads or cluster.materializers)
                victim.stop(signal.SIGKILL)
                victim.start()
                until("it runs again", lambda: is_listening(victim))

        busy(cluster, 0, options.seed, kill_primaries)
        cluster.store_files("/d/many", 200, 100_000, options.seed)
        last, files = catch_up(cluster), contents(cluster, "/d")
        # A base after the last archived LSN may be so new that the backup before it has not reached it yet.
        backups = [it for it in cluster.json("backup", "list", cluster.archive)["items"] if it["first_lsn"] <= last]
        assert backups[0]["first_lsn"] <= first and not any(it["follows_gap"] for it in backups), backups
        restore, new = ["backup", "restore", cluster.archive, "--at", last], cluster.work / "new"

        def is_back():
            names = cluster.run("ls", "-a", "/")
            if "back" in names:
                assert contents(cluster, "/back") == files, "a part of a tree was shown"
            return "back" in names and ".dfs-restoring" not in names

        count = killed_until_done(cluster, chance, options.kills, *restore, "--path", "/d", "--to", "/back", is_done=is_back)
        assert is_back()
        is_made = lambda: (new / "IDENTITY").exists() and not (new / "RESTORING").exists()
        count += killed_until_done(cluster, chance, options.kills, *restore, "--to-dir", new, is_done=is_made)
        with started(cluster, new) as there:
            assert contents(cluster, "/d", *there) == files
        other = cluster.work / "other"
        count += killed_until_done(cluster, chance, options.kills, "backup", "create", other)
        cluster.run("backup", "create", other, "--full")
        count += killed_until_done(cluster, chance, options.kills, "backup", "prune", other, "--keep", "1", "-y")
        for archive in (cluster.archive, other):
            cluster.run("backup", "verify", archive)
        print(f"kills: {options.kills} of the primary and {count} of commands; {len(backups)} backups without a gap")


def is_listening(process):
    try:
        return process.figures("dfs_materializer_archives")
    except OSError:
        return False


def outage(cluster, options, seed, is_over):
    """Takes the archive away while files are written and deleted. Returns an LSN of that time, with its files."""
    away = cluster.work / "away"
    time.sleep(5)  # a file that is being written would make the directory again
    cluster.archive.rename(away)
    cluster.store_files(f"/d/{seed}", 8, 500_000, seed)
    lsn, files = cluster.json("touch", "/mark")["lsn"], contents(cluster, "/d")
    cluster.run("rm", "-r", "-y", f"/d/{seed}")
    begun = time.monotonic()

    def has_lasted():
        for words in (["touch", "/mark"], ["log", "snapshot"], ["gc", "run"]):
            cluster.call(*words, "-y")
        return time.monotonic() - begun > 3 * options.retention and is_over()

    until("the outage has had its effect", has_lasted, PATIENCE + 3 * options.retention)
    assert report(cluster)["trouble"] and not cluster.archive.exists(), report(cluster)
    away.rename(cluster.archive)
    catch_up(cluster)
    return lsn, files


def link(options, _):
    with scheduled(options, "--verify-every", "0s") as cluster:
        cluster.run("config", "set", "retention_seconds", options.retention, "-y")
        catch_up(cluster)
        lsn, files = outage(cluster, options, 1, lambda: True)
        cluster.run("backup", "restore", cluster.archive, "--at", lsn, "--to-dir", cluster.work / "new")
        with started(cluster, cluster.work / "new") as there:
            assert contents(cluster, "/d", *there) == files
        print("link: within the budget, nothing is missing")
        cluster.run("pin", "set", "archive/main", "--budget", "1MiB", "-y")
        lsn, files = outage(cluster, options, 2, lambda: b"has lost" in cluster.call("status").stdout)
        assert cluster.json("pin", "get", "archive/main")["loss"]["from_lsn"] <= lsn
        done = cluster.call("backup", "restore", cluster.archive, "--at", lsn, "--path", "/d", "--to", "/back")
        if done.returncode:
            assert done.returncode == 12, done.stderr.decode()
            assert cluster.json("backup", "list", cluster.archive)["items"][-1]["follows_gap"]
        else:
            assert contents(cluster, "/back") == files
        cluster.run("backup", "verify", cluster.archive)
        print(f"link: beyond the budget, the policy has acted and said so; lsn {lsn} is {'in a gap' if done.returncode else 'whole'}")


def main():
    parts = {part.__name__: part for part in (moments, speed, bits, kills, link)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("dfsctl")
    parser.add_argument("parts", nargs="*", metavar="PART")
    parser.add_argument("--dir", "--directory", help="directory for all data")
    for name, default, what in [
        ("seed", 1, "seed of all choices"),
        ("seconds", 3600, "length of the busy time"),
        ("moments", 50, "number of moments that are compared"),
        ("mib", 2048, "MiB that are restored and copied"),
        ("appends", 100_000, "appends in each round"),
        ("rounds", 4, "rounds with an archive, and as many without"),
        ("flips", 200, "number of files that get a flipped bit"),
        ("kills", 20, "kills of the primary, and at most of each command"),
        ("retention", 10, "seconds of the retention while the archive is away"),
    ]:
        parser.add_argument(f"--{name}", type=int, default=default, help=f"{what}; default: {default}")
    options = parser.parse_intermixed_args()
    if unknown := set(options.parts) - set(parts):
        parser.error(f"no part {', '.join(sorted(unknown))}")
    for name in options.parts or parts:
        parts[name](options, random.Random(options.seed))


if __name__ == "__main__":
    main()

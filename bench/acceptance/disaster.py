#!/usr/bin/env python3
"""Loses a cluster completely while it is written to, and brings it back as other processes in other directories.

The operator's commands are read from deploy/docs/backup.md, with a local directory in place of the bucket. Prints the
recovery point, which is how much of the acknowledged writes is lost, and the recovery time.
  bench/acceptance/disaster.py DFSCTL [--mib 512] [--seconds 20]
"""
import argparse
import json
import pathlib
import re
import signal
import tempfile
import threading
import time

from backup import catch_up, contents
from cluster import Cluster, digest, until

PAGE = (pathlib.Path(__file__).parent / "../../deploy/docs/backup.md").read_text()


def blocks(heading, kind):
    """The blocks of one kind in a section of the page."""
    section = PAGE.split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return [[line.strip() for line in block.strip().splitlines()] for block in re.findall(rf"```{kind}\n(.*?)```", section, re.S)]


def words(line, bucket, cluster):
    line = line.replace("s3://backups", str(bucket)).replace("10.0.1.1:9010", cluster.sequencer)
    assert "://" not in line, f"only local directories are used: {line}"
    return line.split()[1:]


class Waiting(Cluster):
    """A cluster whose processes have the key of the page in their configurations."""

    def __init__(self, dfsctl, work, key):
        self.key = key
        super().__init__(dfsctl, work, units=3, materializers=2)

    def more_of_cluster(self):
        return f"{self.key}\n"


def write_until_lost(cluster, acknowledged, over):
    while not over.is_set():
        content = f"{len(acknowledged)} ".encode() * 10_000
        if cluster.call("put", "-q", "-", f"/d/live/{len(acknowledged)}", "--timeout", "3s", input=content).returncode:
            return
        acknowledged.append((time.monotonic(), digest(content)))


def lose(options, work, bucket):
    """Returns the files that were stored first, the acknowledged writes, and the time of the loss."""
    with Cluster(options.dfsctl, work, units=3, materializers=2) as old:
        old.connect()
        old.run("mkdir", "-p", "/d/live")
        stored = old.store_files("/d/stored", max(options.mib // 4, 1), 4 << 20, seed=1)
        for line in blocks("Archive every change", "sh")[0]:
            old.run(*words(line, bucket, old))
        catch_up(old)
        acknowledged, over = [], threading.Event()
        writer = threading.Thread(target=write_until_lost, args=(old, acknowledged, over), daemon=True)
        writer.start()
        time.sleep(options.seconds)
        for process in old.units + old.others:
            process.child.send_signal(signal.SIGKILL)
        lost_at = time.monotonic()
        over.set()
        old.stop()
        writer.join()
        for process in old.units + old.others:
            process.wipe()
    return stored, acknowledged, lost_at


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("dfsctl")
    parser.add_argument("--dir", "--directory", help="directory for all data")
    parser.add_argument("--mib", type=int, default=512, help="MiB of files in the cluster")
    parser.add_argument("--seconds", type=int, default=20, help="time for which it is written to before it is lost")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(dir=options.dir) as top:
        first, second, bucket = (pathlib.Path(top) / name for name in ("old", "new", "bucket"))
        first.mkdir(), second.mkdir()
        stored, acknowledged, lost_at = lose(options, first, bucket)
        (look,), (nodes,), (restore,), (connect, schedule) = blocks("When a cluster is lost", "sh")[:4]
        begun = time.monotonic()
        with Waiting(options.dfsctl, second, blocks("When a cluster is lost", "toml")[0][1]) as new:
            print(new.run(*words(look, bucket, new)), end="")
            units = lambda: set(re.findall(rb"unit/\d+", new.call(*words(nodes, bucket, new)).stdout))
            until("all log units are there", lambda: len(units()) == len(new.units))
            print(new.run(*words(restore, bucket, new)), end="")
            new.run(*words(connect, bucket, new))
            new.run("touch", "/back-again")
            recovery_time = time.monotonic() - begun
            new.run(*words(schedule, bucket, new))
            catch_up(new)
            files = contents(new, "/d")
            for path, expected in stored.items():
                assert files[path.removeprefix("/d/")] == expected, path
            kept = sum(f"live/{number}" in files for number in range(len(acknowledged)))
            assert all(files[f"live/{number}"] == acknowledged[number][1] for number in range(kept)), "a hole, or other bytes"
            new.wait_until_healthy()
        recovery_point = max(lost_at - acknowledged[kept][0], 0) if kept < len(acknowledged) else 0
        print(json.dumps({
            "mib": options.mib, "acknowledged_writes": len(acknowledged), "lost_writes": len(acknowledged) - kept,
            "recovery_point_seconds": round(recovery_point, 2), "recovery_time_seconds": round(recovery_time, 2),
        }))


if __name__ == "__main__":
    main()

#!/usr/bin/env python3
"""Compares single commands of two builds, each against its own `dev up`: their time, their records and their requests.

usage: bench/load/shell-commands.py OLD NEW [--rounds N] [--dir DIR]

time      From the start of the process to its exit, as a shell sees it. The builds take turns. The table shows the medians,
          and the ratio of NEW to OLD as the geometric mean over all rounds, with its 95 % interval.
records   The growth of the log while the command runs. Records that the server writes later, for example to end many
          sessions at once, are not counted. A read of the past can add a Tick if the log has been idle.
requests  The messages that the client sends to any role, including those that find the cluster. They are counted in the
          frames of HTTP/2 that `-vv` prints: data that is sent on one stream without an answer in between is one request.
          So a large body counts once, and so do requests that are sent together on one stream.

Records and requests are the medians of further runs, which are not timed. The default directory is on the disk, because
each record costs an fsync.
"""
import argparse
import contextlib
import itertools
import json
import os
import pathlib
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
import time

from compare import ROUNDS_MIN, Ratio

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "acceptance"))
from cluster import clean_up_at_sigterm  # noqa: E402

# NEW stands for a path that does not exist yet. It is not below /x, so that every listing has the same size.
COMMANDS = {
    "mkdir": "mkdir NEW",
    "put, small": "put small NEW",
    "put, 1 MiB": "put large NEW",
    "ls /x@-1s": "ls /x@-1s",
}
FILE_BYTES = {"small": 100, "large": 1 << 20}
COUNTED_RUNS = 5
# This leaves out data frames with flags: the client sends an empty one to end its side of a stream.
FRAME = re.compile(r"(send|received) frame=(?:Headers|Data(?![^}]*flags)) \{ stream_id: StreamId\((\d+)\)")


def count_requests(printed):
    count, unanswered = 0, set()
    for frame in FRAME.finditer(printed):
        direction, stream = frame.groups()
        if "Data" not in frame[0]:
            if direction == "send":  # another connection may have used the same number
                unanswered.discard(stream)
        elif direction == "received":
            unanswered.discard(stream)
        elif stream not in unanswered:
            unanswered.add(stream)
            count += 1
    assert count, f"-vv has printed no frames:\n{printed}"
    return count


class Build:
    """One program, with its own home directory and development system."""

    def __init__(self, dfsctl, home):
        self.dfsctl, self.home, self.numbers = os.path.abspath(shutil.which(dfsctl) or dfsctl), home, itertools.count()
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(home), "DFSCTL_DEV_DIR": str(home / "dev")}
        home.mkdir()
        for name, size in FILE_BYTES.items():
            (home / name).write_bytes(os.urandom(size))

    def call(self, *words):
        return subprocess.run([self.dfsctl, *words], env=self.environment, cwd=self.home, capture_output=True, text=True)

    def run(self, line):
        done = self.call(*line.replace("NEW", f"/new/{next(self.numbers)}").split())
        if done.returncode:
            sys.exit(f"{self.dfsctl} {line}: exit code {done.returncode}\n{done.stderr}")
        return done

    def time(self, line):
        begun = time.perf_counter()
        self.run(line)
        return {"ms": (time.perf_counter() - begun) * 1000}

    def last_lsn(self):
        return json.loads(self.run("stat / -o json").stdout)["lsn"]

    def count(self, line):
        before = self.last_lsn()
        requests = count_requests(self.run(f"{line} -vv").stderr)
        return {"records": self.last_lsn() - before, "requests": requests}


@contextlib.contextmanager
def started(dfsctl, home):
    build = Build(dfsctl, home)
    try:
        for line in ("dev up --port 0", "mkdir /x /new", "put small /x/small"):
            build.run(line)
        yield build
    finally:
        build.call("dev", "down")


def measure(builds, how, count):
    """Returns `count` rounds. Each has the figures of both builds, by the names of the commands."""
    rounds = []
    for number in range(count):
        found = {build: {} for build in builds}
        for name, line in COMMANDS.items():
            # The other one first in every second round, so that neither gains from its place.
            for build in builds[::(-1) ** number]:
                found[build][name] = how(build, line)
        rounds.append(list(found.values()))
    return rounds


def medians(rounds, name, column, form):
    return "".join(f"{statistics.median(figures[name][column] for figures in side):>9{form}}" for side in zip(*rounds))


def show(timed, counted):
    print(f"{'':12}{'ms':>18}{'':27}{'records':>18}{'requests':>18}")
    both = f"{'old':>9}{'new':>9}"
    print(f"{'':12}{both}   {'ratio (95 % interval)':24}{both}{both}")
    for name in COMMANDS:
        counts = "".join(medians(counted, name, column, "d") for column in ("records", "requests"))
        print(f"{name:12}{medians(timed, name, 'ms', '.1f')}   {str(Ratio(timed, name, 'ms')):24}{counts}")


def main():
    clean_up_at_sigterm()
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("old")
    parser.add_argument("new")
    parser.add_argument("--rounds", type=int, default=100, help=f"at least {ROUNDS_MIN}")
    parser.add_argument("--dir", "--directory", default=".", help="where the data lie during the run")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="shell-commands-", dir=options.dir) as directory:
        work = pathlib.Path(directory).resolve()
        with started(options.old, work / "old") as old, started(options.new, work / "new") as new:
            time.sleep(1.1)  # /x must have existed a second ago
            measure([old, new], Build.time, 1)  # the first large file also opens a group of units
            timed = measure([old, new], Build.time, max(options.rounds, ROUNDS_MIN))
            counted = measure([old, new], Build.count, COUNTED_RUNS)
    print(f"{len(timed)} rounds of {options.old} and {options.new}, in {options.dir}")
    show(timed, counted)


if __name__ == "__main__":
    main()

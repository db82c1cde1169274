#!/usr/bin/env python3
"""Compares two builds: runs `bench quick` of both alternately until the ratios are clear.

usage: bench/load/compare.py OLD NEW [--only PART]... [--dir DIR] [--rounds N] [--length D] [--limit RATIO]

A ratio is that of NEW to OLD, as the geometric mean over all rounds, with its 95 % interval. A figure is clear
when the interval of its CPU per operation lies on one side of the limit, or is narrower than 2 %.
CPU is compared because other processes on the machine hardly change it; rates and latencies are shown, too.
The default directory lies in memory, where fsyncs are free: a slow disk would change the size of batches, and
thereby CPU per operation. Exit code 1: a figure of NEW certainly needs more CPU than the limit allows.
"""
import argparse
import json
import math
import os
import pathlib
import subprocess
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "acceptance"))
from cluster import clean_up_at_sigterm  # noqa: E402

# Two-sided 95 % quantiles of Student's t by degrees of freedom; from 30 on the last one is close enough.
STUDENT = [12.71, 4.30, 3.18, 2.78, 2.57, 2.45, 2.36, 2.31, 2.26, 2.23, 2.20, 2.18, 2.16, 2.14, 2.13,
           2.12, 2.11, 2.10, 2.09, 2.09, 2.08, 2.07, 2.07, 2.06, 2.06, 2.06, 2.05, 2.05, 2.05, 2.04]
NARROW = 0.02
ROUNDS_MIN = 3
COLUMNS = {"cpu_us_per_operation": "CPU per operation", "per_second": "rate", "p99_us": "p99"}


def measure(build, options, directory):
    """The figures of one run, by name, loop and operations in flight."""
    out = os.path.join(directory, "figures.json")
    words = [build, "bench", "quick", "--units", "3", "--dir", directory, "--length", options.length,
             "--large", "64MiB", "--out", out]
    for part in options.only:
        words += ["--only", part]
    own = {"DFSCTL_CONFIG": os.path.join(directory, "config.toml"), "DFSCTL_DEV_DIR": os.path.join(directory, "dev")}
    run = subprocess.run(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, env={**os.environ, **own})
    if run.returncode != 0:
        sys.exit(f"{' '.join(words)}: exit code {run.returncode}\n{run.stdout.decode(errors='replace')}")
    with open(out) as file:
        figures = json.load(file)["figures"]
    for figure in figures:
        if figure["errors"]:
            sys.exit(f"{build}: {figure['name']}: {figure['errors']} errors, first {figure['first_error']}")
    return {(figure["name"], figure["loop"], figure["in_flight"]): figure for figure in figures}


class Ratio:
    """The geometric mean of the ratios of all rounds, and its 95 % interval."""

    def __init__(self, rounds, key, column):
        logs = [math.log(max(new[key][column], 1e-9) / max(old[key][column], 1e-9)) for old, new in rounds]
        mean = sum(logs) / len(logs)
        variance = sum((log - mean) ** 2 for log in logs) / (len(logs) - 1)
        half = STUDENT[min(len(logs) - 2, len(STUDENT) - 1)] * math.sqrt(variance / len(logs))
        self.mean, self.low, self.high = math.exp(mean), math.exp(mean - half), math.exp(mean + half)

    def is_clear(self, limit):
        return self.high <= limit or self.low > limit or self.high - self.low < NARROW

    def __str__(self):
        return f"{self.mean:5.3f} ({self.low:5.3f} to {self.high:5.3f})"


def show(rounds, limit):
    """Prints the table; returns whether a figure certainly exceeds the limit."""
    exceeds = False
    print(f"\n{'':40}" + "".join(f"{name:26}" for name in COLUMNS.values()))
    for key in rounds[0][0]:
        ratios = [Ratio(rounds, key, column) for column in COLUMNS]
        name, loop, in_flight = key
        worse = ratios[0].low > limit
        exceeds |= worse
        cells = "".join(f"{str(ratio):26}" for ratio in ratios)
        print(f"{name:18} {loop:>6} {in_flight:>4} in flight {cells}{'slower' if worse else ''}".rstrip())
    return exceeds


def main():
    clean_up_at_sigterm()
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("old")
    parser.add_argument("new")
    parser.add_argument("--only", action="append", default=[], metavar="PART",
                        help="appends, creates, stats, lists or bytes; again for more of them")
    parser.add_argument("--dir", "--directory", default="/dev/shm", help="where the data lie during a run")
    parser.add_argument("--rounds", type=int, default=30, help="at most this many")
    parser.add_argument("--length", default="1s", help="of each loop")
    parser.add_argument("--limit", type=float, default=1.05, help="the ratio that is still allowed")
    options = parser.parse_args()
    rounds = []
    with tempfile.TemporaryDirectory(prefix="compare-", dir=options.dir) as directory:
        while len(rounds) < max(options.rounds, ROUNDS_MIN):
            builds = [("old", options.old), ("new", options.new)]
            # The other one first in every second round, so that neither gains from its place.
            found = {name: measure(build, options, directory) for name, build in builds[::(-1) ** len(rounds)]}
            rounds.append((found["old"], found["new"]))
            print(f"round {len(rounds)}", end="\r", flush=True, file=sys.stderr)
            if len(rounds) < ROUNDS_MIN:
                continue
            if all(Ratio(rounds, key, "cpu_us_per_operation").is_clear(options.limit) for key in rounds[0][0]):
                break
    print(f"{len(rounds)} rounds of {options.old} and {options.new}, in {options.dir}")
    sys.exit(show(rounds, options.limit))


if __name__ == "__main__":
    main()

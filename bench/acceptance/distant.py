#!/usr/bin/env python3
"""Measures a stream and a mirror between clusters that are far apart.

    bench/acceptance/distant.py [DFSCTL] [--milliseconds 100] [--only stream|mirror]     (DFSCTL: target/release/dfsctl)

Relays delay all bytes between the clusters. They limit no bandwidth, lose nothing, and hide the slow start of TCP. For each
kind of work, it prints the time until the source has done it, and until the other cluster has it. Both trees must be equal
after each.
"""
import argparse
import pathlib
import random
import tempfile
import time

from cluster import DFSCTL, Cluster
from link import Link

TOP = "/data"
ARRIVES_WITHIN = 1800


def local_tree(work, name, paths, file_bytes):
    """Returns the command that puts it."""
    chance = random.Random(name)
    for path in paths:
        file = work / name / str(path)
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(chance.randbytes(file_bytes))
    return [f"put {work / name} {TOP}/{name}"]


def loads(work):
    """Yields the title and the commands of each kind of work."""
    line = work / "line"
    line.write_text("one more line\n")

    def hundred(*commands):
        return [command.format(number) for number in range(100) for command in commands]

    yield "one file", [f"put {line} {TOP}/log"]
    yield "2,000 small files in one directory", local_tree(work, "flat", range(2000), 100)
    yield "500 small files in 110 directories", local_tree(work, "tree", (f"{n // 50}/{n // 5}/{n}" for n in range(500)), 100)
    yield "300 files of 100 kB", local_tree(work, "medium", range(300), 100_000)
    yield "a file of 200 MB", local_tree(work, "large", [0], 200_000_000)
    yield "100 appends to one file", hundred(f"append {line} {TOP}/log")
    yield "100 files, each written and renamed", hundred(f"put {line} {TOP}/new", f"mv {TOP}/new {TOP}/saved-{{}}")
    yield "100 files, each written and given a mode", hundred(f"put {line} {TOP}/own-{{}}", f"chmod 600 {TOP}/own-{{}}")
    yield "the removal of the 110 directories", [f"rm -r -y {TOP}/tree"]


def send(source, other, commands, mark):
    """Returns the seconds until each of the clusters has the changes."""
    begun = time.monotonic()
    done = source.call("run", "-", input="\n".join([*commands, f"mkdir {mark}\n"]).encode())
    assert done.returncode == 0, done.stderr.decode()
    written = time.monotonic() - begun
    while other.call("stat", mark).returncode:
        assert time.monotonic() - begun < ARRIVES_WITHIN, f"{mark} has not arrived"
        time.sleep(0.1)
    return written, time.monotonic() - begun


def run(arguments, kind, work):
    for name in ("near", "far"):
        (work / name).mkdir()
    with (
        Link() as link,
        Cluster(arguments.dfsctl, work / "near", 1, (1, 1), file_copies=1) as near,
        Cluster(arguments.dfsctl, work / "far", 1, (1, 1), file_copies=1, link=link) as far,
    ):
        near.connect()
        far.connect()
        link.delay_for(near.materializers, arguments.milliseconds / 1000)
        # A stream runs in its source, and a mirror fetches from there.
        source, other = (near, far) if kind == "stream" else (far, near)
        source.run("mkdir", TOP)
        source.run("profile", "add", "other", other.sequencer)
        if kind == "stream":
            other.run("mkdir", TOP)
            source.run("repl", "create", "stream", "data", TOP, f"other:{TOP}")
        else:
            other.run("repl", "create", "mirror", "data", "--peer", source.sequencer)
        send(source, other, [], f"{TOP}/begun")
        for number, (title, commands) in enumerate(loads(work)):
            written, arrived = send(source, other, commands, f"{TOP}/done-{number}")
            print(f"{kind}: {title}: written in {written:.1f} s, arrived after {arrived:.1f} s", flush=True)
            source.run("diff", TOP, f"other:{TOP}")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("dfsctl", nargs="?", default=DFSCTL)
    parser.add_argument("--milliseconds", type=float, default=100, help="the time of a round trip")
    parser.add_argument("--only", choices=["stream", "mirror"])
    parser.add_argument("--dir", help="the disk that stores everything while the script runs")
    arguments = parser.parse_args()
    for kind in [arguments.only] if arguments.only else ["stream", "mirror"]:
        with tempfile.TemporaryDirectory(prefix="distant-", dir=arguments.dir) as work:
            run(arguments, kind, pathlib.Path(work))


if __name__ == "__main__":
    main()

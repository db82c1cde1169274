#!/usr/bin/env python3
"""Sends files over a link with little bandwidth: put, get, both directions of a stream, and a mirror.

    bench/acceptance/narrow.py [DFSCTL] [--mbit 20] [--megabytes 20] [--erasure] [--only WAY]   (DFSCTL: target/release/dfsctl)

Needs root, `ip` and `tc`. Two clusters run in network namespaces of their own. Half of the bytes are one file, and the others
are files of 200 kB. For each way, it prints the time and the bytes on the link, also as multiples of the least possible.
The files must arrive with equal bytes, and the mirror must refuse its promotion while it fills the link.
From `--megabytes 68` on, the large file is put in pieces.
"""
import argparse
import pathlib
import random
import subprocess
import tempfile
import time

from cluster import DFSCTL, Cluster, until
from own_network import Site

TOP = "/data"
SMALL_BYTES = 200_000
ARRIVES_WITHIN = 900


class Remote(Cluster):
    """A cluster whose processes and commands run at one site."""

    def __init__(self, arguments, work, site):
        work.mkdir()
        self.site, self.host = site, site.host
        with site.entered():
            super().__init__(arguments.dfsctl, work, 5 if arguments.erasure else 3)

    def call(self, *words, **options):
        with self.site.entered():
            return super().call(*words, **options)

    def put(self, local):
        self.run("put", "-q", local, f"{TOP}/files")
        self.run("mkdir", f"{TOP}/done")

    def wait_for(self, path):
        until(f"{path} has arrived", lambda: self.call("stat", path).returncode == 0, ARRIVES_WITHIN)

    def get(self, profile=""):
        self.run("get", "-q", f"{profile}{TOP}/files", self.work / "arrived")
        return self.work / "arrived"


# Each way yields when its transfer begins, and then yields a local copy of the files that have arrived.


def put(near, far, local):
    yield
    near.run("put", "-q", local, f"far:{TOP}/files")
    yield far.get()


def get(near, far, local):
    far.put(local)
    yield
    yield near.get("far:")


def stream(near, far, local, is_back=False):
    near.run("mkdir", TOP)
    near.run("repl", "create", "stream", "data", TOP, f"far:{TOP}", "--two-way")
    sender, receiver = (far, near) if is_back else (near, far)
    yield
    sender.put(local)
    receiver.wait_for(f"{TOP}/done")
    yield receiver.get()


def back(near, far, local):
    return stream(near, far, local, is_back=True)


def mirror(near, far, local):
    near.run("repl", "create", "mirror", "data", "--peer", far.sequencer)
    near.wait_for(TOP)
    yield
    far.put(local)

    def has_arrived():
        refused = near.call("repl", "promote", "data", "--dry-run")
        assert b"its source still answers" in refused.stderr, refused
        return near.call("stat", f"{TOP}/done").returncode == 0

    until("the mirror has the files", has_arrived, ARRIVES_WITHIN)
    yield near.get()


WAYS = {way.__name__: way for way in (put, get, stream, back, mirror)}


def write_files(local, megabytes):
    local.mkdir()
    chance, half = random.Random(1), megabytes * 500_000
    sizes = [half] + [SMALL_BYTES] * (half // SMALL_BYTES)
    return sum((local / str(number)).write_bytes(chance.randbytes(size)) for number, size in enumerate(sizes))


def run(arguments, way, work):
    here, there, local = Site("127.1.0.1"), Site("127.1.0.2"), work / "local"
    here.join(there, arguments.mbit, arguments.queue_ms)
    least = write_files(local, arguments.megabytes)
    if way in (put, stream):
        least *= 5 / 3 if arguments.erasure else 3
    with Remote(arguments, work / "near", here) as near, Remote(arguments, work / "far", there) as far:
        near.connect()
        far.connect()
        near.run("profile", "add", "far", far.sequencer)
        far.run("mkdir", TOP)
        if arguments.erasure:
            far.run("ec", "set", TOP, "rs-3-2")
        steps = way(near, far, local)
        next(steps)
        begun, before = time.monotonic(), here.carried_bytes()
        arrived = next(steps)
        took, carried = time.monotonic() - begun, here.carried_bytes() - before
        subprocess.run(["diff", "-rq", local, arrived], check=True)
        slower = took * arguments.mbit * 125_000 / least
        print(f"{way.__name__}: {took:.1f} s ({slower:.2f} times), {carried / 1e6:.1f} MB ({carried / least:.2f} times)", flush=True)
        assert way not in (put, stream) or carried < 1.2 * least, "bytes were sent twice"
        near.wait_until_healthy()
        far.wait_until_healthy()


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("dfsctl", nargs="?", default=DFSCTL)
    parser.add_argument("--mbit", type=float, default=20, help="the rate of each direction")
    parser.add_argument("--queue-ms", type=int, default=200, help="the longest wait of a packet before the link")
    parser.add_argument("--megabytes", type=int, default=20)
    parser.add_argument("--erasure", action="store_true", help="use rs(3, 2) instead of three copies")
    parser.add_argument("--only", choices=WAYS)
    parser.add_argument("--dir", help="the disk that stores everything while the script runs")
    arguments = parser.parse_args()
    for name in [arguments.only] if arguments.only else WAYS:
        with tempfile.TemporaryDirectory(prefix="narrow-", dir=arguments.dir) as work:
            run(arguments, WAYS[name], pathlib.Path(work))


if __name__ == "__main__":
    main()

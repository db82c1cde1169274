#!/usr/bin/env python3
"""Durable appends of 1 KiB to a cluster with a process for each role, beside three processes of etcd, on the same disk.

usage: bench/load/beside-etcd.py [--rounds N] [--seconds S] [--dir DIR] [--etcd PROGRAM]

Needs `cargo build --release --examples -p dfs-load`, target/release/dfsctl (or DFSCTL=path, EXAMPLES=directory), and etcd.
Both clusters run all the time, and receive load in turns. Fails if etcd reaches more than a tenth of our rate with 256
equal records in flight. These compress to almost nothing, and etcd does not compress, so different ones are measured too.
"""
import argparse
import json
import os
import pathlib
import re
import statistics
import subprocess
import sys
import tempfile
import time

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "bench/acceptance"))
from cluster import clean_up_at_sigterm  # noqa: E402
from free_ports import free_ports  # noqa: E402

DFSCTL = os.environ.get("DFSCTL", str(ROOT / "target/release/dfsctl"))
EXAMPLES = pathlib.Path(os.environ.get("EXAMPLES", str(ROOT / "target/release/examples")))
IN_FLIGHT = [1, 64, 256]
CONTENTS = ["equal", "different"]
RATIO_MIN = 10


def start(command, log):
    with log.open("ab") as out:
        return subprocess.Popen([str(word) for word in command], stdout=out, stderr=out)


def start_dfs(work):
    """Three sequencers, three log units and a materializer, each in its own process. Returns them and the sequencers."""
    addresses = [f"127.0.0.1:{port}" for port in free_ports(7)]
    sequencers = addresses[:3]
    roles = ["sequencer"] * 3 + ["unit"] * 3 + ["materializer"]
    children = []
    for number, (address, role) in enumerate(zip(addresses, roles)):
        config = work / f"dfs-{number}.toml"
        config.write_text(
            f'dir = "{work}/dfs-{number}"\nlisten = "{address}"\nroles = ["{role}"]\n'
            f"sequencers = {json.dumps(sequencers)}\n[cluster]\nlog_replicas = 3\nlog_write_quorum = 2\n"
        )
        children.append(start([DFSCTL, "serve", "--config", config], work / f"dfs-{number}.log"))
    return children, ",".join(sequencers)


def start_etcd(program, work):
    """Returns the processes, and the addresses for clients."""
    ports = free_ports(6)
    peers = [f"http://127.0.0.1:{port}" for port in ports[:3]]
    clients = [f"http://127.0.0.1:{port}" for port in ports[3:]]
    cluster = ",".join(f"m{number}={peer}" for number, peer in enumerate(peers))
    children = []
    for number, (peer, client) in enumerate(zip(peers, clients)):
        command = [program, "--name", f"m{number}", "--data-dir", work / f"etcd-{number}", "--initial-cluster", cluster]
        command += ["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer]
        command += ["--listen-client-urls", client, "--advertise-client-urls", client]
        children.append(start(command, work / f"etcd-{number}.log"))
    return children, [client.removeprefix("http://") for client in clients]


def measure(example, address, in_flight, seconds, *more):
    """Runs one of the examples, and returns its line and the rate in it. None: it failed."""
    command = [EXAMPLES / example, address, in_flight, seconds, *more]
    done = subprocess.run([str(word) for word in command], capture_output=True, text=True)
    rate = re.search(r"([\d,.]+) ?/s", done.stdout)
    if done.returncode or not rate:
        return done.stderr.strip(), None
    return done.stdout.strip(), float(rate[1].replace(",", ""))


def leader_of(clients):
    """The member that answers fastest to single puts is the leader: the others pass each request on to it."""
    rates = [(measure("etcd-puts", client, 1, 1)[1] or 0, client) for client in clients]
    return max(rates)[1]


def main():
    clean_up_at_sigterm()
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=5)
    parser.add_argument("--dir", "--directory", default=".")
    parser.add_argument("--etcd", default="etcd")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="beside-etcd-", dir=options.dir) as directory:
        work = pathlib.Path(directory).resolve()
        ours, sequencers = start_dfs(work)
        theirs, clients = start_etcd(options.etcd, work)
        try:
            time.sleep(5)
            leader = leader_of(clients)
            loads = {contents: ["cluster-appends", sequencers, contents] for contents in CONTENTS}
            loads["etcd"] = ["etcd-puts", leader]
            rates = {}
            for _ in range(options.rounds):
                for in_flight in IN_FLIGHT:
                    for name, (example, address, *more) in loads.items():
                        line, rate = measure(example, address, in_flight, options.seconds, *more)
                        print(f"{name:10}{line}", flush=True)
                        if rate is None:
                            sys.exit(1)
                        rates.setdefault((name, in_flight), []).append(rate)
        finally:
            for child in ours + theirs:
                child.terminate()
            for child in ours + theirs:
                child.wait(20)
    medians = {load: statistics.median(found) for load, found in rates.items()}
    for contents in CONTENTS:
        for in_flight in IN_FLIGHT:
            ours, theirs = medians[contents, in_flight], medians["etcd", in_flight]
            print(f"{in_flight:4} {contents} in flight: {ours:,.0f} and {theirs:,.0f} per second, {ours / theirs:.1f} times as many")
    sys.exit(0 if medians["equal", IN_FLIGHT[-1]] >= RATIO_MIN * medians["etcd", IN_FLIGHT[-1]] else 1)


if __name__ == "__main__":
    main()

#!/usr/bin/env python3
"""S3 through a gateway in front of three nodes, beside three nodes of Garage with fsync, both with three copies on the same disk.

Needs `cargo build --release -p dfs-load --example s3-load`, target/release/dfsctl (or DFSCTL=path, EXAMPLES=directory), and
Garage 1.0 or later. Both systems run all the time, and receive load in turns. The CPU is that of all processes of a system.
Fails unless small puts are ten times as fast and small gets five times, at the most connections, and large objects twice.
Without --garage, only our figures are measured.
"""
import argparse
import collections
import contextlib
import json
import pathlib
import secrets
import signal
import statistics
import subprocess
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "acceptance"))
from cluster import DFSCTL, PATIENCE, until  # noqa: E402
from free_ports import free_ports  # noqa: E402
from s3_gateways import Client, Gateway, cpu_seconds  # noqa: E402
from three_nodes import ThreeNodes  # noqa: E402

BUCKET = "bench"
SMALL_BYTES = 4096
PROFILE_LINES = 30
System = collections.namedtuple("System", "name client children")

GARAGE_CONFIG = """metadata_dir = "{directory}/meta"
data_dir = "{directory}/data"
db_engine = "lmdb"
replication_factor = 3
metadata_fsync = true
data_fsync = true
rpc_secret = "{secret}"
rpc_bind_addr = "127.0.0.1:{rpc}"
rpc_public_addr = "127.0.0.1:{rpc}"
[s3_api]
s3_region = "us-east-1"
api_bind_addr = "127.0.0.1:{s3}"
"""


@contextlib.contextmanager
def garage(program, work):
    """Three nodes in three zones. The first one gets the requests."""
    ports, secret, configs, children = free_ports(6), secrets.token_hex(32), [], []
    # It logs each request otherwise.
    environment = {"HOME": str(work), "RUST_LOG": "warn"}

    def call(config, *words):
        return subprocess.run([program, "-c", config, *words], env=environment, capture_output=True, text=True)

    def run(config, *words):
        done = call(config, *words)
        assert done.returncode == 0, f"garage {' '.join(words)}: {done.stderr}"
        return done.stdout.strip()

    try:
        for number in range(3):
            directory = work / f"garage-{number}"
            directory.mkdir()
            configs.append(directory / "garage.toml")
            configs[-1].write_text(GARAGE_CONFIG.format(directory=directory, secret=secret, rpc=ports[number], s3=ports[3 + number]))
            with (work / f"garage-{number}.log").open("a") as log:
                children.append(subprocess.Popen([program, "-c", configs[-1], "server"], env=environment, stdout=log, stderr=log))
        for number, config in enumerate(configs):
            until("Garage runs", lambda: children[number].poll() is not None or call(config, "status").returncode == 0)
            assert children[number].poll() is None, (work / f"garage-{number}.log").read_text()
        first, nodes = configs[0], [run(config, "node", "id", "-q") for config in configs]
        for config, node in [(first, nodes[1]), (first, nodes[2]), (configs[1], nodes[2])]:
            run(config, "node", "connect", node)
        for number, node in enumerate(nodes):
            assign = ["layout", "assign", "-z", f"zone-{number}", "-c", "1T", node.split("@")[0]]
            until("Garage knows its nodes", lambda: call(first, *assign).returncode == 0)
        run(first, "layout", "apply", "--version", "1")
        client = Client(f"127.0.0.1:{ports[3]}", f"GK{secrets.token_hex(12)}", secrets.token_hex(32))
        until("Garage has its layout", lambda: call(first, "bucket", "create", BUCKET).returncode == 0)
        run(first, "key", "import", "--yes", "-n", BUCKET, client.key, client.secret)
        run(first, "bucket", "allow", "--read", "--write", BUCKET, "--key", client.key)
        until("Garage accepts the key", lambda: client.ask("GET", f"/{BUCKET}?list-type=2").status == 200)
        print(run(first, "--version"))
        yield System("Garage", client, children)
    finally:
        for child in children:
            child.kill()
            child.wait(PATIENCE)


def measure(system, workload, **flags):
    """Runs one load, and adds the CPU of the system to its figures."""
    before = [cpu_seconds(child) for child in system.children]
    figures = system.client.load(BUCKET, workload, **flags)
    used = [cpu_seconds(child) - then for child, then in zip(system.children, before)]
    return figures | {"server_cpu_us": 1e6 * sum(used) / max(figures["operations"], 1)}


def shown(figures, is_large):
    rate = f"{figures['mb_per_second']:8,.0f} MB/s" if is_large else f"{figures['per_second']:8,.0f} /s  "
    text = f"{rate}  cpu {figures['server_cpu_us']:9,.1f} µs"
    if "p50_us" in figures:
        text += f"  p50 {figures['p50_us']:7,} µs  p99 {figures['p99_us']:7,} µs  client {figures['cpu_us_per_operation']:6,.0f} µs"
    return text


def one_round(systems, options, number, results):
    def note(name, system, figures):
        print(f"{name:22} {system.name:7}{shown(figures, 'MiB' in name)}", flush=True)
        results[name][system.name].append(figures)
        return figures

    works = [("4 KiB", SMALL_BYTES, connections) for connections in options.connections]
    works.append((f"{options.large_mib} MiB", options.large_mib << 20, options.large_connections))
    for size_name, size, connections in works:
        for system in systems:
            flags = {"connections": connections, "bytes": size, "prefix": f"{number}-{size}-{connections}/"}
            put = note(f"put {size_name} x{connections}", system, measure(system, "put", seconds=options.seconds, **flags))
            # The last keys may have gaps.
            keys = max(put["operations"] - connections, 1)
            note(f"get {size_name} x{connections}", system, measure(system, "get", seconds=options.seconds, keys=keys, **flags))
    for system in systems:
        flags = {"keys": options.keys, "prefix": f"{number}-listed/"}
        measure(system, "put", connections=max(options.connections), **flags)
        listed = note("list, keys", system, measure(system, "list", **flags))
        assert listed["operations"] == options.keys, f"{system.name} lists {listed['operations']} keys"
        note(f"delete x{max(options.connections)}", system, measure(system, "delete", connections=max(options.connections), **flags))


def profile(ours, options, work):
    """Repeats our loads under perf, and prints the functions that take the most CPU."""
    pids = ",".join(str(child.pid) for child in ours.children)
    for size, connections in [(SMALL_BYTES, max(options.connections)), (options.large_mib << 20, options.large_connections)]:
        flags = {"connections": connections, "bytes": size, "prefix": f"profile-{size}/", "seconds": options.seconds}
        for workload in ["put", "get"]:
            data = work / f"{workload}-{size}.perf"
            perf = subprocess.Popen(["perf", "record", "-q", "-F", "997", "-o", data, "-p", pids])
            try:
                before = cpu_seconds(ours.children[0])
                figures = measure(ours, workload, **flags)
                gateway_us = 1e6 * (cpu_seconds(ours.children[0]) - before) / figures["operations"]
            finally:
                perf.send_signal(signal.SIGINT)
                perf.wait(PATIENCE)
            flags.setdefault("keys", max(figures["operations"] - connections, 1))
            print(f"\n{workload} of {size} bytes x{connections}: {figures['server_cpu_us']:,.0f} µs of CPU, {gateway_us:,.0f} in the gateway")
            report = ["perf", "report", "-i", data, "--stdio", "-q", "--sort", "dso,sym"]
            lines = subprocess.run(report, capture_output=True, text=True).stdout.splitlines()
            print(*[" ".join(line.split())[:160] for line in lines if line.strip()][:PROFILE_LINES], sep="\n")


def compare(results, options):
    """Prints the ratios of the medians. Returns whether all aims are met."""
    most, large = max(options.connections), f"{options.large_mib} MiB x{options.large_connections}"
    aims, is_met = {f"put 4 KiB x{most}": 10, f"get 4 KiB x{most}": 5, f"put {large}": 2, f"get {large}": 2}, True
    print()
    for name, by_system in results.items():
        rate, cpu = (
            [statistics.median(figures[field] for figures in by_system[system]) for system in ("dfs", "Garage")]
            for field in ("per_second", "server_cpu_us")
        )
        ratio, aim = rate[0] / rate[1], aims.get(name)
        verdict = f"  aim {aim}: {'ok' if ratio >= aim else 'MISSED'}" if aim else ""
        print(f"{name:22} {rate[0]:9,.0f} and {rate[1]:9,.0f} /s, {ratio:5.1f} times; cpu {cpu[0]:9,.1f} and {cpu[1]:9,.1f} µs{verdict}")
        is_met &= ratio >= (aim or 0)
    return is_met


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--garage", type=pathlib.Path, help="the path of the program")
    parser.add_argument("--dfsctl", default=DFSCTL)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=5, help="of each load; large puts need disk space for three copies")
    parser.add_argument("--connections", type=int, nargs="+", default=[1, 16, 64])
    parser.add_argument("--large-mib", type=int, default=8)
    parser.add_argument("--large-connections", type=int, default=4)
    parser.add_argument("--keys", type=int, default=5000, help="the empty objects that are listed and deleted")
    parser.add_argument("--profile", action="store_true", help="also shows where our CPU goes; needs perf")
    parser.add_argument("--out", type=pathlib.Path, help="writes all figures to this file, as JSON")
    parser.add_argument("--dir", default=".", help="where both systems keep their data")
    options = parser.parse_args()
    results = collections.defaultdict(lambda: collections.defaultdict(list))
    with tempfile.TemporaryDirectory(prefix="beside-garage-", dir=options.dir) as directory, contextlib.ExitStack() as running:
        work = pathlib.Path(directory).resolve()
        cluster = running.enter_context(ThreeNodes(options.dfsctl, work / "dfs"))
        cluster.connect()
        gateway = Gateway(cluster)
        systems = [System("dfs", gateway.client(), [gateway.child, *(node.child for node in cluster.nodes)])]
        systems[0].client.ok("PUT", f"/{BUCKET}")
        cluster.run("ec", "set", f"/{BUCKET}", "replicated-3")
        if options.garage:
            systems.append(running.enter_context(garage(options.garage.resolve(), work)))
        for number in range(options.rounds):
            one_round(systems, options, number, results)
        if options.profile:
            profile(systems[0], options, work)
    if options.out:
        options.out.write_text(json.dumps({"command": " ".join(sys.argv), "figures": results}, indent=1) + "\n")
    sys.exit(0 if not options.garage or compare(results, options) else 1)


if __name__ == "__main__":
    main()

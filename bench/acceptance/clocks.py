#!/usr/bin/env python3
"""Real processes whose clocks jump: no history is lost, and a moment ago is a moment ago.

    bench/acceptance/clocks.py [--quick]      (needs libfaketime; target/release/dfsctl, or DFSCTL=path)

Runs one process, then three, each with a sequencer, a unit and a materializer. The clock of one of them jumps ten days
ahead, and ten days back; then that process is started while its clock is ahead. Each time: status and doctor name the
process, what was written before can be read, and "N seconds ago" is right one second after the clock is right again.
"""
import glob
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time

from cluster import clean_up_at_sigterm
from free_ports import free_ports

ROOT = pathlib.Path(__file__).resolve().parents[2]
DFSCTL = os.environ.get("DFSCTL", str(ROOT / "target/release/dfsctl"))
LIBRARIES = glob.glob("/usr/lib*/faketime/libfaketimeMT.so.1") + glob.glob("/usr/lib*/*/faketime/libfaketimeMT.so.1")
RETENTION_S = 3600
SKIPPED = 77


def with_clock(clock):
    """Environment of a process that goes by the clock in this file."""
    env = {"LD_PRELOAD": LIBRARIES[0], "FAKETIME_TIMESTAMP_FILE": str(clock), "FAKETIME_NO_CACHE": "1"}
    return os.environ | env | {"DONT_FAKE_MONOTONIC": "1", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}


class Process:
    """A process of the cluster with a clock of its own."""

    def __init__(self, work, number, addresses):
        self.address = addresses[number]
        self.clock = work / f"clock-{number}"
        self.log = work / f"log-{number}"
        self.config = work / f"node-{number}.toml"
        copies = min(len(addresses), 3)
        quorum = copies // 2 + 1
        self.config.write_text(
            f'dir = "{work}/data-{number}"\nlisten = "{self.address}"\n'
            f'roles = ["sequencer", "unit", "materializer"]\nsequencers = {json.dumps(addresses)}\nunits = 1\n'
            f"[cluster]\nlog_replicas = {copies}\nlog_write_quorum = {quorum}\n"
            f"[retention]\nseconds = {RETENTION_S}\n"
        )
        self.process = None
        self.set_clock(0)

    def set_clock(self, days):
        """Seen by a running process at its next look at the clock."""
        new = self.clock.with_suffix(".new")
        new.write_text(f"{days:+d}d\n" if days else "+0\n")
        new.replace(self.clock)

    def start(self):
        with self.log.open("ab") as log:
            command = [DFSCTL, "serve", "--config", str(self.config)]
            self.process = subprocess.Popen(command, env=with_clock(self.clock), stdout=log, stderr=log)

    def stop(self):
        if self.process:
            self.process.send_signal(signal.SIGTERM)
            self.process.wait(30)
            self.process = None


class Cluster:
    def __init__(self, work, count):
        self.work = work
        self.addresses = [f"127.0.0.1:{port}" for port in free_ports(count)]
        self.processes = [Process(work, number, self.addresses) for number in range(count)]
        self.versions = []
        self.here = os.environ

    def run(self, *words, fails=False):
        env = dict(self.here, DFSCTL_CONFIG=str(self.work / "dfsctl.toml"))
        done = subprocess.run([DFSCTL, *words], env=env, capture_output=True, text=True)
        if done.returncode and not fails:
            raise AssertionError(f"dfsctl {' '.join(words)}: {done.returncode}\n{done.stdout}{done.stderr}")
        return done.stdout

    def up(self):
        for process in self.processes:
            process.start()
        self.run("connect", *self.addresses, "--timeout", "1m")
        (self.work / "deleted").write_bytes(os.urandom(200_000))
        self.run("put", str(self.work / "deleted"), "/deleted")
        self.run("rm", "/deleted")

    def write(self, seconds):
        """A version of /clock every half second: (real time of its answer, LSN, content)."""
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            content = f"version {len(self.versions)}\n"
            (self.work / "version").write_text(content)
            told = json.loads(self.run("put", "-o", "json", str(self.work / "version"), "/clock"))
            self.versions.append((time.monotonic(), told["lsn"], content))
            time.sleep(0.3)

    def check_history(self, when):
        """Every version of the last hour is there."""
        for _, lsn, content in self.versions[:: max(1, len(self.versions) // 8)]:
            assert self.run("cat", f"/clock@{lsn}") == content, f"{when}: /clock@{lsn}"
        sums = json.loads(self.run("gc", "run", "--keep", "1h", "--dry-run", "-o", "json"))
        assert sums["garbage"]["extents"] == 0, f"{when}: what was deleted minutes ago would be given up: {sums}"

    def check_ago(self, when):
        """Versions lie half a second apart or more: the right one, or one of its neighbours."""
        for ago in (2, 5, 10):
            asked = time.monotonic()
            found = self.run("cat", f"/clock@-{ago}s")
            then = [asked - ago, time.monotonic() - ago]
            known = [content for at, _, content in self.versions if then[0] - 1.0 <= at <= then[1] + 1.0]
            last = [content for at, _, content in self.versions if at <= then[1]][-1:]
            assert found in known + last, f"{when}: {ago} s ago was {known + last}, not {found!r}"

    def wait_for_name(self, process, when):
        """Both name the process, and which way its clock is wrong."""
        end = time.monotonic() + 10
        while True:
            status, doctor = self.run("status", fails=True), self.run("doctor", "-o", "json", fails=True)
            named = re.search(f"the clock of node [0-9]+ at {process.address} is 10 days (ahead|behind)", status)
            if named and process.address in doctor and "10 days" in doctor:
                return
            assert time.monotonic() < end, f"{when}: nobody names {process.address}:\n{status}\n{doctor}"

    def wait_for_advice(self, advice, when):
        end = time.monotonic() + 10
        while advice not in (status := self.run("status", fails=True)):
            assert time.monotonic() < end, f"{when}: {status}"
            time.sleep(0.2)

    def wait_until_healthy(self, when):
        end = time.monotonic() + 30
        while "problem: the clock" in (status := self.run("status", fails=True)):
            assert time.monotonic() < end, f"{when}: {status}"
            time.sleep(0.2)

    def down(self):
        for process in self.processes:
            process.stop()


def jump(cluster, process, days):
    when = f"{len(cluster.processes)} processes, a clock jumps by {days} days"
    cluster.write(12)
    process.set_clock(days)
    cluster.write(3)
    cluster.wait_for_name(process, when)
    cluster.check_history(when)
    process.set_clock(0)
    time.sleep(1)
    cluster.check_ago(when)
    cluster.check_history(when)
    cluster.wait_until_healthy(when)
    print(f"{when}: held")


def start_ahead(cluster, process):
    when = f"{len(cluster.processes)} processes, one starts while its clock is 10 days ahead"
    cluster.write(8)
    process.stop()
    process.set_clock(10)
    process.start()
    cluster.run("connect", *cluster.addresses, "--timeout", "1m")
    cluster.write(4)
    doctor = cluster.run("doctor", "-o", "json", fails=True)
    assert process.address in doctor and "10 days ahead" in doctor, f"{when}: {doctor}"
    cluster.check_history(when)
    # The second start must not take the jump of the first for time that has passed.
    process.stop()
    process.start()
    cluster.run("connect", *cluster.addresses, "--timeout", "1m")
    cluster.write(4)
    cluster.check_history(f"{when}, twice")
    process.set_clock(0)
    time.sleep(1)
    cluster.check_ago(when)
    cluster.check_history(when)
    print(f"{when}: held")


def confirm(cluster, process):
    """The advice of status for a machine that was paused: its clock is right, and log time is behind."""
    when = "a machine was paused for days"
    process.set_clock(12)
    cluster.here = with_clock(process.clock)  # dfsctl runs on the same machine
    cluster.wait_for_advice("dfsctl log confirm-clocks", when)
    # The retention is behind since the earlier jumps, so the advice may come before the sequencer has seen this one.
    # Until it has, the command refuses or names only the retention.
    end = time.monotonic() + 10
    while "would move ahead by 2 days" not in (would := cluster.run("log", "confirm-clocks", "--dry-run", fails=True)):
        assert time.monotonic() < end, f"{when}: {would}"
        time.sleep(0.2)
    cluster.run("log", "confirm-clocks", "-y")
    cluster.wait_until_healthy(when)
    again = cluster.run("log", "confirm-clocks", "-y", fails=True)
    assert not again, f"{when}: confirmed twice: {again}"
    assert cluster.run("cat", "/clock") == cluster.versions[-1][2], when
    print(f"{when}: log time went on from its clock when that was confirmed")


def main():
    clean_up_at_sigterm()
    if not LIBRARIES:
        print("skipped: libfaketime is not installed (package faketime)")
        return SKIPPED
    counts = (1,) if "--quick" in sys.argv[1:] else (1, 3)
    for count in counts:
        work = pathlib.Path(tempfile.mkdtemp(prefix="clock-acceptance-"))
        cluster = Cluster(work, count)
        try:
            cluster.up()
            jump(cluster, cluster.processes[0], 10)
            jump(cluster, cluster.processes[0], -10)
            start_ahead(cluster, cluster.processes[0])
            if count == 1:
                confirm(cluster, cluster.processes[0])
        except BaseException:
            for process in cluster.processes:
                print(f"--- {process.address}\n{process.log.read_text()[-3000:]}", file=sys.stderr)
            raise
        finally:
            cluster.down()
            shutil.rmtree(work, ignore_errors=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())

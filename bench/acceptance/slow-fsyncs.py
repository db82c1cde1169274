#!/usr/bin/env python3
"""Three voters whose every fsync takes 500 ms: after the leader is killed, another leads within 5 seconds.

    bench/acceptance/slow-fsyncs.py [KILLS]      (needs strace; target/release/dfsctl, or DFSCTL=path)

Starts three sequencers and a process with a unit and a materializer. strace delays each fsync of the sequencers, below all
libraries. The leader is killed with SIGKILL and started again, five times unless KILLS says otherwise, and a file is
written after each election.
"""
import json
import os
import pathlib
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
DELAY_MS = 500
LIMIT_S = 5
SKIPPED = 77


class Process:
    """One `dfsctl serve`; a slow one runs under strace."""

    def __init__(self, work, address, sequencers, roles, slow):
        name = address.rsplit(":", 1)[1]
        self.address, self.slow, self.child = address, slow, None
        self.log = work / f"log-{name}"
        self.config = work / f"node-{name}.toml"
        self.config.write_text(
            f'dir = "{work}/data-{name}"\nlisten = "{address}"\nroles = {json.dumps(roles)}\n'
            f"sequencers = {json.dumps(sequencers)}\n"
            + ("units = 1\n" if "unit" in roles else "")
            + "[cluster]\nlog_replicas = 1\nlog_write_quorum = 1\n"
        )

    def start(self):
        command = [DFSCTL, "serve", "--config", str(self.config)]
        if self.slow:
            calls = "fsync,fdatasync,sync_file_range"
            delay = f"inject=fsync,fdatasync:delay_exit={DELAY_MS * 1000}"
            trace = ["strace", "-f", "-qq", "--seccomp-bpf", "-o", "/dev/null", "-e", f"trace={calls}", "-e", delay]
            command = trace + command
        with self.log.open("ab") as log:
            self.child = subprocess.Popen(command, stdout=log, stderr=log, start_new_session=True)

    def stop(self, how=signal.SIGKILL):
        if self.child:
            os.killpg(self.child.pid, how)
            self.child.wait(30)
            self.child = None


class Cluster:
    def __init__(self, work):
        self.work = work
        addresses = [f"127.0.0.1:{port}" for port in free_ports(4)]
        voters = addresses[:3]
        self.voters = [Process(work, address, voters, ["sequencer"], True) for address in voters]
        self.others = [Process(work, addresses[3], voters, ["unit", "materializer"], False)]

    def run(self, *words, fails=False):
        env = dict(os.environ, DFSCTL_CONFIG=str(self.work / "dfsctl.toml"))
        done = subprocess.run([DFSCTL, *words], env=env, capture_output=True, text=True)
        if done.returncode and not fails:
            raise AssertionError(f"dfsctl {' '.join(words)}: {done.returncode}\n{done.stdout}{done.stderr}")
        return done.stdout

    def leader(self):
        """The voter that says that it leads."""
        told = self.run("node", "list", "-o", "jsonl", fails=True)
        rows = [json.loads(line) for line in told.splitlines() if line.startswith("{")]
        leading = [row["address"] for row in rows if row.get("state") == "leader"]
        return next((voter for voter in self.voters if voter.child and voter.address in leading), None)

    def wait_for_leader(self):
        while not (leader := self.leader()):
            time.sleep(0.05)
        return leader

    def contacts(self):
        """How often the process with the unit has found a leader again. `node list` cannot time an election: it also
        waits until the new leader knows which members are away."""
        return self.others[0].log.read_text().count("has contact with a leading sequencer again")

    def write(self, content):
        (self.work / "content").write_text(content)
        self.run("put", str(self.work / "content"), "/content")
        assert self.run("cat", "/content") == content


def main():
    clean_up_at_sigterm()
    if not shutil.which("strace"):
        print("skipped: strace is not installed")
        return SKIPPED
    kills = int(sys.argv[1]) if len(sys.argv) > 1 else 5
    work = pathlib.Path(tempfile.mkdtemp(prefix="slow-fsyncs-"))
    cluster = Cluster(work)
    processes = cluster.voters + cluster.others
    try:
        for process in processes:
            process.start()
        cluster.run("connect", *[process.address for process in processes], "--timeout", "2m")
        for kill in range(kills):
            cluster.write(f"before kill {kill}\n")
            for voter in cluster.voters:
                cluster.run("node", "wait", "--for", "caught-up", voter.address)
            leader = cluster.wait_for_leader()
            contacts, killed = cluster.contacts(), time.monotonic()
            leader.stop()
            while cluster.contacts() == contacts and time.monotonic() - killed <= LIMIT_S:
                time.sleep(0.01)
            took = time.monotonic() - killed
            after = cluster.wait_for_leader()
            print(f"kill {kill + 1}: {after.address} leads after {took:.2f} s")
            assert took <= LIMIT_S, f"more than {LIMIT_S} s"
            cluster.write(f"after kill {kill}\n")
            leader.start()
    except BaseException:
        for process in processes:
            print(f"--- {process.address}\n{process.log.read_text()[-3000:]}", file=sys.stderr)
        raise
    finally:
        for process in processes:
            process.stop()
        shutil.rmtree(work, ignore_errors=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())

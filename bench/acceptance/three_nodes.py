"""A cluster of three nodes with all roles, its users, and their load, for the scripts about security."""
import contextlib
import copy
import json
import os
import pathlib
import socket
import subprocess
import threading
import time

from cluster import PATIENCE, RELEASE, Cluster, Process
from free_ports import free_ports

USER_LOAD = pathlib.Path(os.environ.get("EXAMPLES", RELEASE / "examples")).resolve() / "user-load"


class Node(Process):
    """One `dfsctl serve`, which is not started yet. It listens at `listen`, and others reach it at `address`."""

    def __init__(self, cluster, name, listen, address, more=""):
        self.cluster, self.name, self.address, self.child = cluster, name, address, None
        self.command = "dfsctl serve --config FILE"
        self.directory, self.log, self.config = (cluster.work / f"{name}{end}" for end in ("", ".log", ".toml"))
        self.config.write_text(
            f'dir = "{self.directory}"\nlisten = "{listen}"\nadvertise = "{address}"\n'
            f"sequencers = {json.dumps(cluster.addresses)}\n{more}"
        )

    def cpu_seconds(self):
        # The number of the clock that clock_getcpuclockid(3) returns on Linux. /proc has only steps of 10 ms.
        return time.clock_gettime(~self.child.pid << 3 | 2)


class Relay:
    """Passes connections from one port of loopback to another, and records each direction of each of them."""

    def __init__(self, port, to_port):
        self.listener, self.to_port, self.streams = socket.create_server(("127.0.0.1", port)), to_port, []
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with self.listener, contextlib.suppress(OSError):  # `close` ends it
            while True:
                threading.Thread(target=self.serve, args=[self.listener.accept()[0]], daemon=True).start()

    def serve(self, near):
        # The node may not listen yet. The caller then sees a closed connection, and tries again.
        with near, contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.to_port)) as far:
            back = threading.Thread(target=self.forward, args=[far, near], daemon=True)
            back.start()
            self.forward(near, far)
            back.join()

    def forward(self, source, target):
        stream = bytearray()
        self.streams.append(stream)
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while part := source.recv(1 << 16):
                stream += part
                target.sendall(part)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_WR)

    def close(self):
        with contextlib.suppress(OSError):
            self.listener.shutdown(socket.SHUT_RDWR)


class ThreeNodes(Cluster):
    """Security is off at first. `encrypted`: the nodes have a master key from their first start. `recorded`: all traffic
    to the nodes passes relays. `more`: further lines of their configurations. `host`: their address."""

    def __init__(self, dfsctl, work, *, encrypted=False, recorded=False, more="", host="127.0.0.1"):
        self.prepare(dfsctl, pathlib.Path(work).resolve())
        self.work.mkdir()
        self.master_key = self.work / "master.key"
        if encrypted:
            self.run("encrypt", "new-key", "--to", self.master_key)
            more += f'encryption.key_file = "{self.master_key}"\n'
        ports = free_ports(3)
        public = free_ports(3) if recorded else ports
        self.relays = [Relay(*pair) for pair in zip(public, ports)] if recorded else []
        self.addresses = [f"{host}:{port}" for port in public]
        self.sequencer = self.addresses[0]
        self.units = [
            Node(self, f"node-{number}", f"{host}:{ports[number]}", address, more)
            for number, address in enumerate(self.addresses)
        ]
        for node in self.nodes:
            node.start()

    @property
    def nodes(self):
        return self.units

    @property
    def ca(self):
        """The file that `security on` has written beside the profiles."""
        return next(self.work.glob("ca-*.pem"))

    def secure(self):
        self.run("security", "on")
        self.run("security", "require")

    def add_user(self, name):
        """Adds an ordinary user with the directory /home/NAME."""
        self.run("user", "add", name)
        self.run("mkdir", "-p", f"/home/{name}")
        self.run("chown", name, f"/home/{name}")

    def seen_with(self, **variables):
        """Returns this cluster for a client that has these variables, and not the profile of the administrator."""
        seen = copy.copy(self)
        own = {"DFSCTL_CONFIG": self.work / "no-profiles.toml", "DFSCTL_SEQUENCERS": ",".join(self.addresses), **variables}
        seen.environment = {**self.environment, **{name: str(value) for name, value in own.items()}}
        return seen

    def with_new_key(self, user):
        key = self.json("key", "create", user)
        return self.seen_with(DFSCTL_CA=self.ca, DFSCTL_ACCESS_KEY=key["access_key"], DFSCTL_SECRET_KEY=key["secret_key"])

    def stop(self):
        super().stop()
        for relay in self.relays:
            relay.close()


class Load:
    """One run of bench/load/examples/user-load.rs, with the credentials in the variables of `cluster`. It is ready, and
    waits for `begin`. `amount` is a count, or a rate such as "100/s". `at`: ask only the node with this address."""

    def __init__(self, cluster, workload, directory, in_flight, amount, at=None):
        command = [USER_LOAD, at or ",".join(cluster.addresses), workload, directory, in_flight, amount]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        self.child = subprocess.Popen([str(word) for word in command], env=cluster.environment, **pipes)
        cluster.loads.append(self)
        assert self.child.stdout.readline() == "ready\n", f"user-load {workload} {directory} has failed"

    def begin(self):
        print(file=self.child.stdin, flush=True)
        return self

    def end(self):
        """Ends a load with a rate, or waits for one with a count. Returns its figures by their names."""
        lines = self.child.communicate(timeout=PATIENCE)[0].splitlines()
        assert self.child.returncode == 0, f"user-load has ended with {self.child.returncode}"
        figures = dict(line.split(" ", 1) for line in lines)
        return {name: value if name == "first_error" else float(value) for name, value in figures.items()}

"""A link to a cluster that can be cut or delayed for the processes of another one."""
import contextlib
import os
import pathlib
import queue
import socket
import threading
import time

from free_ports import free_ports
from three_nodes import Relay


class Link:
    """Every process of its cluster advertises a relay. So all connections pass one, also those within the cluster."""

    def __init__(self):
        self.relays, self.outsiders, self.is_up, self.held = [], [], threading.Event(), 0
        self.round_trip = 0
        self.is_up.set()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.is_up.set()
        for relay in self.relays:
            relay.close()

    def before(self, to_port):
        """Returns the port of a new relay."""
        (port,) = free_ports(1)
        self.relays.append(Gate(self, port, to_port))
        return port

    def delay_for(self, processes, round_trip):
        """The connections that these processes open from now on need so many seconds there and back."""
        self.outsiders, self.round_trip = [process.child.pid for process in processes], round_trip

    @contextlib.contextmanager
    def cut_for(self, processes):
        """Nothing passes on the connections of these processes, and they get no error. Their bytes arrive afterwards."""
        self.outsiders, self.held = [process.child.pid for process in processes], 0
        self.is_up.clear()
        try:
            yield
        finally:
            self.is_up.set()
        assert self.held, "the cut has stopped no connection"

    def is_of_outsider(self, near):
        """Returns whether one of the outsiders has the other end of an accepted connection."""
        ports = (near.getpeername()[1], near.getsockname()[1])
        rows = (line.split() for line in pathlib.Path("/proc/net/tcp").read_text().splitlines()[1:])
        sockets = {f"socket:[{row[9]}]" for row in rows if (int(row[1][-4:], 16), int(row[2][-4:], 16)) == ports}
        for pid in self.outsiders:
            for descriptor in pathlib.Path(f"/proc/{pid}/fd").iterdir():
                with contextlib.suppress(OSError):  # it was just closed
                    if os.readlink(descriptor) in sockets:
                        return True
        return False


class Gate(Relay):
    """A relay that records nothing, and holds the bytes of outsiders while the link is cut."""

    def __init__(self, link, port, to_port):
        self.link, self.port = link, port
        super().__init__(port, to_port)

    def forward(self, source, target):
        is_insider = False
        with contextlib.suppress(OSError):
            near = source if source.getsockname()[1] == self.port else target
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            parts = iter(lambda: source.recv(1 << 16), b"")
            if self.link.round_trip and self.link.is_of_outsider(near):
                parts = delayed(parts, self.link.round_trip / 2)
            for part in parts:
                if not self.link.is_up.is_set() and not is_insider:
                    is_insider = not self.link.is_of_outsider(near)
                    if not is_insider:
                        self.link.held += 1
                        self.link.is_up.wait()
                target.sendall(part)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_WR)


def delayed(parts, seconds):
    """Yields each part so long after it has arrived. The bandwidth has no limit."""
    on_the_way = queue.SimpleQueue()

    def receive():
        with contextlib.suppress(OSError):
            for part in parts:
                on_the_way.put((time.monotonic() + seconds, part))
        on_the_way.put(None)

    threading.Thread(target=receive, daemon=True).start()
    for due, part in iter(on_the_way.get, None):
        time.sleep(max(0, due - time.monotonic()))
        yield part

"""Network namespaces for one script, so that its servers can have any address and reach nothing else. Needs root."""
import contextlib
import ctypes
import os
import pathlib
import subprocess

CLONE_NEWNET = 0x40000000


def ip(words):
    subprocess.run(["ip", *words.split()], check=True)


def enter_own_network(addresses):
    """Moves this thread and its later children into a new namespace, which ends with them. Its loopback gets the addresses."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET):
        raise SystemExit(f"cannot make a network namespace: {os.strerror(ctypes.get_errno())}; run this as root")
    ip("link set lo up")
    for address in addresses:
        ip(f"address add {address}/32 dev lo")


class Site:
    """A new namespace with one address. Commands that this thread starts within `entered` run there."""

    def __init__(self, host):
        enter_own_network([])
        self.host, self.namespace = host, os.open("/proc/thread-self/ns/net", os.O_RDONLY)
        # The other addresses of the loopback range may then lie behind a link, and servers on them need no certificates.
        ip("route delete table local 127.0.0.0/8")
        pathlib.Path("/proc/sys/net/ipv4/conf/all/route_localnet").write_text("1")

    @contextlib.contextmanager
    def entered(self):
        with open("/proc/thread-self/ns/net") as former:
            enter(self.namespace)
            try:
                yield
            finally:
                enter(former.fileno())

    def join(self, other, mbit, queue_ms):
        """Links both sites. The kernel limits each direction, and drops packets that would wait longer than `queue_ms`."""
        with self.entered():
            ip(f"link add name wire type veth peer name wire netns /proc/{os.getpid()}/fd/{other.namespace}")
        for site in (self, other):
            with site.entered():
                ip(f"address add {site.host}/24 dev wire scope global")
                ip("link set wire up")
                subprocess.run(f"tc qdisc add dev wire root tbf rate {mbit}mbit burst 32k latency {queue_ms}ms".split(), check=True)

    def carried_bytes(self):
        """Returns the bytes that have crossed the link in both directions."""
        with self.entered():
            counters = pathlib.Path("/proc/thread-self/net/dev").read_text().partition("wire:")[2].split()
        return int(counters[0]) + int(counters[8])


def enter(namespace):
    if ctypes.CDLL(None, use_errno=True).setns(namespace, CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), "cannot enter a network namespace")

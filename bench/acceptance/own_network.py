"""A network namespace for one script, so that its servers can have any address and reach nothing else. Needs root."""
import ctypes
import os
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

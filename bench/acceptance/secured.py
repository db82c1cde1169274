#!/usr/bin/env python3
"""Turns security on in a running cluster of three nodes, and checks the promises of the manual.

    bench/acceptance/secured.py [DFSCTL] [--rate 10000] [--only PART]... [--dir DIR]     (DFSCTL: target/release/dfsctl)

Needs `cargo build --release -p dfs-load --example user-load` (or EXAMPLES=directory). Security is always turned on
first, by the steps of deploy/docs/security.md, while clients are connected. No request may fail. The other parts:

  rotation   Under load, certificates, access keys, the signing key and the master key are replaced, and a user is
             revoked. No request of others fails, and the revoked user stops within a second on every node.
  files      An ordinary user copies and removes trees with read-only entries, and is refused the files of another user.
  planted    Strings in names and contents are neither in the traffic nor in the files of units and sequencers. The
             traffic passes relays of this script. A cluster without TLS and encryption proves that the search finds them.
             The secret of an access key is not in the traffic, the logs or any file of a node.
  strangers  Wrong, used and expired join tokens, and the certificates of another cluster, are refused with their reasons.

No command can replay a capability. The tests `a_capability_serves_one_user_for_its_extents_until_it_expires`
(client/rpc/tests/all/capabilities.rs) and `only_the_user_of_a_capability_stores_and_loads`
(log-units/src/tests/capabilities.rs) show that it is refused.

Exit code 1: a promise does not hold.
"""
import argparse
import mmap
import os
import pathlib
import secrets
import stat
import sys
import tempfile
import time

from cluster import DFSCTL, PATIENCE, Client, digest
from free_ports import free_ports
from three_nodes import Load, Node, ThreeNodes

PARTS = ["rotation", "files", "planted", "strangers"]
# Exit codes of dfsctl.
MISMATCH, DENIED = 2, 5
# The load goes on this long after each step. A new signing key signs after two seconds.
SETTLE_SECONDS = 3
REVOKED_WITHIN_SECONDS = 1
# The share of --rate that the load must reach.
RATE_SHARE_MIN = 0.9
# Larger than what fits a record of the log.
LARGE_BYTES = 200_000
BROKEN = []


def promise(holds, text):
    print(f"  {'ok    ' if holds else 'BROKEN'}  {text}", flush=True)
    if not holds:
        BROKEN.append(text)


def step(cluster, *words):
    """Runs a command, and lets the load go on for a while. Returns its answer."""
    begun = time.monotonic()
    answer = cluster.json(*words)
    print(f"  $ dfsctl {' '.join(map(str, words))}   ({time.monotonic() - begun:.2f} s)", flush=True)
    time.sleep(SETTLE_SECONDS)
    return answer


def refused(what, done, code, reason=""):
    said = " ".join(done.stderr.decode().split())
    expected = "" if done.returncode == code else f", and not {code}"
    promise(done.returncode == code and reason in said, f"{what}: exit code {done.returncode}{expected}: {said}")


def light_load(user, directory):
    return Load(user, "mixed", directory, 8, "200/s").begin()


def end_without_failures(load, who):
    """Returns the rate of the load."""
    seen = load.end()
    rate = seen["operations"] / seen["seconds"]
    promise(
        seen["operations"] > 0 and seen["errors"] == 0,
        f"{who}: {seen['operations']:,.0f} operations, {rate:,.0f} a second, p99 {seen['p99_us'] / 1e3:.0f} ms, "
        f"longest {seen['max_us'] / 1e3:.0f} ms, {seen['errors']:.0f} failed {seen['first_error']}".rstrip(),
    )
    return rate


def with_new_certificate(cluster, user):
    file = cluster.work / f"{user}-{secrets.token_hex(4)}.pem"
    cluster.run("cert", "issue", user, "--out", file)
    return cluster.seen_with(DFSCTL_CA=cluster.ca, DFSCTL_CERTIFICATE=file)


def turn_on(cluster):
    """Follows "Turn it on in a running cluster". Returns the cluster as alice sees it with her profile."""
    print("security is turned on")
    cluster.run("mkdir", "/commands")
    commands = Client(cluster, "/commands", {}, seed=1)
    commands.start()
    anonymous = light_load(cluster.seen_with(), "/anonymous")
    time.sleep(1)
    step(cluster, "security", "on")

    cluster.add_user("alice")
    certified = with_new_certificate(cluster, "alice")
    alice = cluster.seen_with(DFSCTL_CONFIG=cluster.work / "alice.toml")
    del alice.environment["DFSCTL_SEQUENCERS"]
    certificate = certified.environment["DFSCTL_CERTIFICATE"]
    alice.run("connect", cluster.sequencer, "--name", "prod", "--ca", cluster.ca, "--certificate", certificate)
    promise(alice.json("whoami").get("name") == "alice", f"whoami: {alice.run('whoami').strip()}")
    signed_in = light_load(certified, "/home/alice/early")
    end_without_failures(anonymous, "a client without credentials, until it got some")

    step(cluster, "security", "require")
    status = cluster.json("security", "status")
    state = status["mode"], status["with_certificate"], status["plain_connections"]
    promise(state == ("required", 3, 0), "security is {}, {} members have certificates, {} connections lack TLS".format(*state))
    for node in cluster.nodes:
        node.config.write_text(node.config.read_text() + "tls.enabled = true\n")
        cluster.run("config", "validate", node.config)

    end_without_failures(signed_in, "a client with a certificate")
    commands.over.set()
    commands.join(PATIENCE)
    failed = f"{len(commands.failed)} failed {' '.join(commands.failed[:1])}".rstrip()
    promise(commands.requests > 0 and not commands.failed, f"the operator's put, cat and rm: {commands.requests} commands, {failed}")
    refused("a client without credentials", cluster.seen_with().call("ls", "/"), DENIED)
    return alice


def rotation(cluster, rate):
    print(f"certificates and keys are replaced, and a user is revoked, under {rate:,} operations a second")
    for user in ("etl", "carol", "bob"):
        cluster.add_user(user)
    main_load = Load(cluster.with_new_key("etl"), "mixed", "/home/etl/load", 256, f"{rate}/s").begin()
    time.sleep(SETTLE_SECONDS)
    renew_certificates(cluster)
    rotate_keys(cluster)
    revoke(cluster, "bob")
    reached = end_without_failures(main_load, "etl, all the time")
    promise(reached >= RATE_SHARE_MIN * rate, f"the load has reached {reached / rate:.0%} of its rate")


def renew_certificates(cluster):
    before = {item["serial"] for item in cluster.json("cert", "list")["items"]}
    old = light_load(with_new_certificate(cluster, "alice"), "/home/alice/old")
    after = {item["serial"] for item in step(cluster, "cert", "rotate")["items"]}
    promise(len(after - before) == 3, f"{len(after - before)} of 3 members have a new certificate")
    new = light_load(with_new_certificate(cluster, "alice"), "/home/alice/new")
    end_without_failures(old, "alice with her old certificate")
    end_without_failures(new, "alice with her new certificate")


def rotate_keys(cluster):
    carol = cluster.with_new_key("carol")
    old = light_load(carol, "/home/carol/old")
    new = light_load(cluster.with_new_key("carol"), "/home/carol/new")
    end_without_failures(old, "carol with her old access key")
    step(cluster, "key", "delete", carol.environment["DFSCTL_ACCESS_KEY"])
    refused("the deleted key", carol.call("ls", "/"), DENIED)

    step(cluster, "key", "rotate-signing")

    master = cluster.json("encrypt", "new-key", "--to", cluster.master_key)["id"]
    rotated = step(cluster, "encrypt", "rotate")
    promise(
        rotated["master_keys"] == [master] and len(rotated["unneeded_keys"]) == 1,
        f"{rotated['directories']} directories have the master key {master}; no longer needed: {rotated['unneeded_keys']}",
    )
    end_without_failures(new, "carol with her new access key")


def revoke(cluster, user):
    """The time counts from the start of the command, which is before the change."""
    by_key, by_certificate = cluster.with_new_key(user), with_new_certificate(cluster, user)
    # A refusal takes a second, so each operation of a second has its own loop. Otherwise the loads would end minutes late.
    amount = 50, "50/s"
    loads = {
        "files, by key": Load(by_key, "mixed", f"/home/{user}/key", *amount).begin(),
        "files, by certificate": Load(by_certificate, "mixed", f"/home/{user}/certificate", *amount).begin(),
    }
    for node in cluster.nodes:
        loads[node.name] = Load(by_key, "whoami", "/", *amount, at=node.address).begin()
    time.sleep(1)
    begun_us = time.time() * 1e6
    step(cluster, "user", "revoke", user, "-y")
    for where, load in loads.items():
        seen = load.end()
        last = (seen["last_success_us"] - begun_us) / 1e6
        worked = seen["operations"] > 0 and seen["first_failure_us"] >= begun_us
        promise(
            worked and seen["errors"] > 0 and last <= REVOKED_WITHIN_SECONDS,
            f"{user}, {where}: the last success at {last:+.3f} s, {seen['errors']:.0f} refusals"
            f"{'' if worked else ', also before the revocation'}: {seen['first_error']}",
        )


def write_read_only(path, size):
    if path.exists():
        path.chmod(0o644)
    path.write_bytes(os.urandom(size))
    path.chmod(0o444)


def listing(root):
    """The mode and the digest of each entry below a local directory."""
    return {
        path.relative_to(root): (stat.S_IMODE(path.stat().st_mode), path.is_file() and digest(path.read_bytes()))
        for path in root.rglob("*")
    }


def own_files(alice):
    print("an ordinary user works with read-only files and directories")
    tree, home = alice.work / "tree", "/home/alice"
    (tree / "closed/inner").mkdir(parents=True)
    for directory in (tree / "closed/inner", tree / "closed", tree):
        write_read_only(directory / "small", 100)
        write_read_only(directory / "large", LARGE_BYTES)
        directory.chmod(0o755 if directory == tree else 0o555)

    def copies(what, *words):
        """Runs a command whose last word is a tree in the cluster, and compares that with the local one."""
        back = alice.work / f"back-{secrets.token_hex(4)}"
        done = alice.call(*words)
        done = done if done.returncode else alice.call("get", "-q", words[-1], back)
        is_same = done.returncode == 0 and listing(back) == listing(tree)
        promise(is_same, f"{what}, and get: the same contents and modes {done.stderr.decode()}".rstrip())

    copies("put", "put", "-q", tree, f"{home}/put")
    copies("sync", "sync", f"file:{tree}", f"{home}/synced")
    write_read_only(tree / "small", 200)
    write_read_only(tree / "large", 2 * LARGE_BYTES)
    copies("sync of changed files", "sync", f"file:{tree}", f"{home}/synced")
    write_read_only(tree / "closed/large", 2 * LARGE_BYTES)
    copies("put of changed files", "put", "-q", tree, f"{home}/put")
    copies("cp -a", "cp", "-a", f"{home}/put", f"{home}/kept")

    alice.run("cp", f"{home}/put", f"{home}/copy")
    alice.run("rm", "-r", f"{home}/copy")
    refused("rm -r of read-only directories, as in POSIX", alice.call("rm", "-r", f"{home}/kept"), DENIED)
    for name in ("put", "synced", "kept"):
        alice.run("chmod", "u+w", f"{home}/{name}/closed", f"{home}/{name}/closed/inner")
        alice.run("rm", "-r", f"{home}/{name}")
    left = [name for name in ("put", "synced", "kept", "copy") if alice.call("stat", f"{home}/{name}").returncode == 0]
    promise(not left, f"rm -r of read-only files in writable directories: {len(left)} of 4 trees are left")


def files_of_others(cluster, alice):
    print("she is refused the files of another user")
    cluster.add_user("dave")
    dave, local, file = cluster.with_new_key("dave"), cluster.work / "private", "/home/dave/private"
    local.write_bytes(os.urandom(LARGE_BYTES))
    local.chmod(0o600)
    dave.run("put", "-q", local, file)
    dave.run("mkdir", "-m", "700", "/home/dave/closed")
    for words in (
        ["cat", file],
        ["get", file, cluster.work / "taken"],
        ["cp", file, "/home/alice/taken"],
        ["put", local, "/home/dave/new"],
        ["chmod", "644", file],
        ["rm", file],
        ["ls", "/home/dave/closed"],
    ):
        refused(words[0], alice.call(*words), DENIED)
    promise(dave.run_bytes("cat", file) == local.read_bytes(), "the owner still reads the same bytes")


def plant(cluster, user, strings):
    """Writes and reads the strings, and stops the cluster."""
    directory = f"/home/alice/{strings['name of a directory']}"
    user.run("mkdir", "-p", directory)
    large = (strings["contents of a large file"] + "\n") * (LARGE_BYTES // 10)
    for name, text in ((strings["name of a file"], strings["contents of a small file"]), ("large", large)):
        done = user.call("put", "-q", "-", f"{directory}/{name}", input=text.encode())
        assert done.returncode == 0, done.stderr.decode()
        assert user.run("cat", f"{directory}/{name}") == text
    assert strings["name of a file"] in user.run("ls", directory)
    cluster.stop()


def search(cluster, strings):
    """Returns which strings are in the traffic, and which in the files of units and sequencers."""
    def found_in(data):
        return {what for what, text in strings.items() if data.find(text.encode()) >= 0}

    streams = [stream for relay in cluster.relays for stream in relay.streams]
    on_disks, counts = set(), []
    for role in ("unit", "sequencer"):
        paths = [path for node in cluster.nodes for path in node.directory.glob(f"{role}-*/**/*")]
        paths = [path for path in paths if path.is_file() and path.stat().st_size]
        assert paths, f"there are no files of a {role}"
        counts.append(f"{len(paths)} files of {role}s")
        for path in paths:
            with path.open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as data:
                on_disks |= found_in(data)
    recorded = sum(map(len, streams))
    assert recorded > LARGE_BYTES, "the traffic has not passed the relays"
    return {f"{recorded:,} bytes of traffic": set().union(*map(found_in, streams)), " and ".join(counts): on_disks}


def search_secret(cluster, user):
    """Searches a stopped cluster for the secret of the access key of this user."""
    def files_with(text, paths):
        return [str(path.relative_to(cluster.work)) for path in paths if text in path.read_bytes()]

    key, secret = (user.environment[name].encode() for name in ("DFSCTL_ACCESS_KEY", "DFSCTL_SECRET_KEY"))
    files = [path for node in cluster.nodes for path in node.directory.rglob("*") if path.is_file()]
    # The file ACCESS has the ids of keys in clear, which proves that the search works.
    assert any(key in path.read_bytes() for path in files), "no file of a node has the id of the key"
    captured = any(secret in stream for relay in cluster.relays for stream in relay.streams)
    promise(not captured, "the secret of an access key is not in the traffic")
    for where, paths in (("logs", [node.log for node in cluster.nodes]), ("files", files)):
        found = files_with(secret, paths)
        promise(not found, f"it is in {len(found)} of {len(paths)} {where} of the nodes {', '.join(found)}".rstrip())


def planted(dfsctl, work):
    print("planted strings are searched")
    kinds = ("name of a directory", "name of a file", "contents of a small file", "contents of a large file")
    strings = {what: f"planted-{secrets.token_hex(12)}" for what in kinds}
    with ThreeNodes(dfsctl, work / "clear", recorded=True) as clear:
        clear.connect()
        plant(clear, clear, strings)
        for where, found in search(clear, strings).items():
            promise(found == set(kinds), f"without security, {len(found)} of {len(kinds)} are in {where}")
    with ThreeNodes(dfsctl, work / "hidden", encrypted=True, recorded=True) as hidden:
        hidden.connect()
        hidden.secure()
        hidden.add_user("alice")
        alice = hidden.with_new_key("alice")
        plant(hidden, alice, strings)
        for where, found in search(hidden, strings).items():
            promise(not found, f"with security, {len(found)} of {len(kinds)} are in {where} {', '.join(sorted(found))}".rstrip())
        search_secret(hidden, alice)


def new_unit(cluster, name):
    address = f"127.0.0.1:{free_ports(1)[0]}"
    return Node(cluster, name, address, address, 'roles = ["unit"]\ntls.enabled = true\n')


def join_token(cluster, lifetime="10m"):
    return cluster.json("node", "add", "--lifetime", lifetime)["token"]


def serve(node, token):
    """Starts a process that must end by itself."""
    return node.cluster.call("serve", "--config", node.config, "--token", token, timeout=PATIENCE)


def join_tokens(cluster):
    print("join tokens are refused")
    token, short = join_token(cluster), join_token(cluster, "1s")
    wrong = token[:-5] + ("B" if token[-5] == "A" else "A") + token[-4:]
    refused("a wrong token", serve(new_unit(cluster, "wrong"), wrong), DENIED, "it is wrong")
    time.sleep(2)
    refused("an expired token", serve(new_unit(cluster, "expired"), short), DENIED, "it has expired")

    joined = new_unit(cluster, "joined")
    joined.command += f" --token {token}"
    cluster.others.append(joined)
    joined.start()
    begun = time.monotonic()
    while cluster.json("security", "status")["with_certificate"] < 4:
        assert time.monotonic() - begun < PATIENCE and joined.child.poll() is None, "the right token has admitted nobody"
        time.sleep(0.3)
    refused("a used token", serve(new_unit(cluster, "second"), token), DENIED, "has used it")


def other_cluster(cluster, work):
    print("certificates of another cluster are refused")
    with ThreeNodes(cluster.dfsctl, work / "other") as other:
        other.connect()
        other.secure()
        other.add_user("alice")
        of_user = with_new_certificate(other, "alice").environment["DFSCTL_CERTIFICATE"]
    member = other.nodes[0]
    for what, ca, certificate, code in (
        ("its user of the same name", cluster.ca, of_user, DENIED),
        ("its member", cluster.ca, member.directory / "security/member.pem", DENIED),
        ("a client that trusts its CA", other.ca, of_user, MISMATCH),
    ):
        stranger = cluster.seen_with(DFSCTL_CA=ca, DFSCTL_CERTIFICATE=certificate)
        refused(what, stranger.call("whoami"), code, "another cluster")
    refused("its process with a token of this cluster", serve(member, join_token(cluster)), MISMATCH, "another cluster")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("dfsctl", nargs="?", default=DFSCTL)
    parser.add_argument("--rate", type=int, default=10_000, help="operations a second during the rotation")
    parser.add_argument("--only", action="append", choices=PARTS, help="again for more parts")
    parser.add_argument("--dir", "--directory", help="where the data lie during the run")
    options = parser.parse_args()
    parts = options.only or PARTS
    with tempfile.TemporaryDirectory(prefix="secured-", dir=options.dir) as directory:
        work = pathlib.Path(directory)
        with ThreeNodes(options.dfsctl, work / "main", encrypted=True) as cluster:
            cluster.connect()
            alice = turn_on(cluster)
            if "rotation" in parts:
                rotation(cluster, options.rate)
            if "files" in parts:
                own_files(alice)
                files_of_others(cluster, alice)
            if "strangers" in parts:
                other_cluster(cluster, work)
                join_tokens(cluster)
            if BROKEN:
                cluster.show_logs()
        if "planted" in parts:
            planted(options.dfsctl, work)
    print("\n  ".join(["broken promises:", *BROKEN]) if BROKEN else "all promises hold")
    sys.exit(1 if BROKEN else 0)


if __name__ == "__main__":
    main()

#!/usr/bin/env python3
"""Runs Ceph's public test suite for S3 against a gateway that this script starts on loopback, and sums it up by feature.

Fetch the suite yourself (the repository ceph/s3-tests), and name its directory. Its requirements are installed from PyPI.
`ceph.toml` says which cases are left out, and why some of the others fail. A failure without a reason there fails the run.
"""
import argparse
import collections
import pathlib
import re
import subprocess
import sys
import tempfile
import tomllib
import xml.etree.ElementTree

from gateway import Gateway, environment, pip_install, python_in

HERE = pathlib.Path(__file__).resolve().parent
CASES = tomllib.loads((HERE / "ceph.toml").read_text())
# The other files test IAM, roles of STS that IAM makes, SNS and S3 Select.
FILES = ("test_s3.py", "test_headers.py")
# The first pattern that is found in the name of a case gives its feature.
FEATURES = {
    "object lock": "object_lock",
    "policies": "policy|public_block|block_public|ignore_public|tags_(acl|obj)_public",
    "ACLs, owners and anonymous access": "acl|anon|ownership|bucket_owner",
    "lifecycle": "lifecycle|delete_marker_expiration",
    "versions": "version|delete_marker",
    "checksums and attributes": "checksum|cksum|attributes",
    "conditions": "if_?(none?_?)?match|if(un)?modified|conditional",
    "uploads in parts": "multipart|upload",
    "copies": "copy",
    "listings": "list|key_count",
    "tags": "tag",
    "CORS and links": "cors|presign|raw_",
    "headers": "create_bad_|_date|contentlength|100_continue",
    "buckets": "bucket",
    "objects": "",
}
# These store many megabytes or a thousand keys, or wait.
SLOW = (
    "_[48]mb|_16m|key_limit|not_skip_special|multiple_sizes|resend_part|ranged_big|size_too_small|upload_contents|multipart_upload$"
    "|multipart_copy_(versioned|without|special)|(versioning|overwrite|bucket)_multipart|cksum_helper_(sha|crc32c|crc64)"
    "|get_(paginated_)?multipart|multipart_get_part|overwrite_existing|list_multipart_upload|abort_multipart_upload$"
    "|expiration(?!_header|_days0)|upload_on_a_bucket_with_policy"
)
SECTIONS = {"s3 main": "main", "s3 alt": "alt", "s3 tenant": "tenant", "iam": "iam", "iam root": "root", "iam alt root": "altroot"}


def configure(gateway, day_seconds):
    """Turns security on, adds the users, and returns the configuration of the suite."""
    for step in ["security on", "security require", "chmod 1777 /"]:
        gateway.dfsctl(*step.split())
    gateway.start("--test-day-ms", 1000 * day_seconds)
    host, port = gateway.host.split(":")
    text = f"[DEFAULT]\nhost = {host}\nport = {port}\nis_secure = False\nssl_verify = False\n"
    text += f"lc_debug_interval = {day_seconds}\n"
    text += "[fixtures]\nbucket prefix = test-{random}-\n"
    for uid, (section, name) in enumerate(SECTIONS.items(), 5000):
        gateway.dfsctl("user", "add", name, "--uid", uid)
        key = gateway.json("key", "create", name)
        text += (
            f"[{section}]\ndisplay_name = {name}\nuser_id = {uid}\nemail = {name}@example.com\napi_name = default\n"
            f"tenant = {name}\naccess_key = {key['access_key']}\nsecret_key = {key['secret_key']}\n"
        )
    return text


def name_of(case):
    """Returns the name of a case without its file, its prefix and its parameters."""
    return case.split("::")[-1].split("[")[0].removeprefix("test_")


def why_left_out(name):
    return next((it["reason"] for it in CASES["left_out"] if re.search(it["pattern"], name)), None)


def choose(cases, args):
    """Returns the cases to run, and prints how many are left out."""
    chosen, left_out = [], collections.Counter()
    for case in cases:
        reason = why_left_out(name_of(case)) or (args.quick and re.search(SLOW, name_of(case)) and "slow cases")
        if reason:
            left_out[reason] += 1
        else:
            chosen.append(case)
    print(f"{len(chosen)} of {len(cases)} cases are run. Left out:")
    print(*(f"{count:4}  {reason}" for reason, count in left_out.items()), "", sep="\n", flush=True)
    # One case needs a system without buckets, and others leave some behind.
    return sorted(chosen, key=lambda case: name_of(case) != "list_buckets_paginated")


def sum_up(report, at_least):
    """Prints the results, and returns whether they are good enough. A case that skips itself has not passed."""
    counts, adapted, unexplained = collections.defaultdict(collections.Counter), collections.Counter(), 0
    for case in xml.etree.ElementTree.parse(report).iter("testcase"):
        name = name_of(case.get("name"))
        problem = next((it for it in case if it.tag in ("failure", "error", "skipped")), None)
        feature = next(it for it, pattern in FEATURES.items() if re.search(pattern, name))
        (adapted if re.search(CASES["adapted"], name) else counts[feature])[problem is None] += 1
        reason = next((it["reason"] for it in CASES["failures"] if name in it["cases"]), None)
        if problem is None and reason:
            print(f"{name}: has passed, so ceph.toml need not name it")
        elif problem is not None:
            unexplained += not reason
            print(f"{name}: {reason or 'NO REASON: ' + (problem.get('message') or '?').splitlines()[0][:200]}")
    unchanged = sum(counts.values(), collections.Counter())
    rows = {it: counts[it] for it in FEATURES} | {"all unchanged cases": unchanged, "adapted cases": adapted}
    print()
    for name, count in rows.items():
        if count:
            print(f"{name:36} {count[True]:4} of {count.total():4}  {100 * count[True] / count.total():5.1f} %")
    print(f"{unexplained} failures have no reason")
    return not unexplained and all(100 * it[True] >= at_least * it.total() for it in (unchanged, unchanged + adapted))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("suite", type=pathlib.Path, help="the directory of the suite")
    parser.add_argument("--dfsctl", default="target/release/dfsctl")
    parser.add_argument("-k", default="", help="runs only the tests that match, as in pytest")
    parser.add_argument("--quick", action="store_true", help="also leaves out slow cases")
    parser.add_argument("--report", type=pathlib.Path, help="keeps the results and the tracebacks in this file, as JUnit XML")
    parser.add_argument("--tools", default="target/s3-clients", help="where the requirements are installed and kept")
    parser.add_argument("--day-seconds", type=int, default=4, help="the length of a day for lifecycle rules")
    parser.add_argument("--at-least", type=float, default=90, help="the percentage that must pass")
    args = parser.parse_args()
    suite = args.suite.resolve()
    # Newer versions have the tests in the second directory.
    places = [suite / name / "functional/test_s3.py" for name in ("s3tests_boto3", "s3tests")]
    tests = next((path for path in places if path.exists()), None) or sys.exit(f"{suite} has no test_s3.py")
    python = python_in(pathlib.Path(args.tools) / "ceph")
    if lack := pip_install(python, "-r", suite / "requirements.txt", "pytest", "pytest-timeout"):
        sys.exit(f"cannot install the requirements of the suite: {lack}")
    with tempfile.TemporaryDirectory() as work, Gateway(args.dfsctl, work) as gateway:
        config, report = gateway.work / "s3tests.conf", (args.report or gateway.work / "report.xml").resolve()
        config.write_text(configure(gateway, args.day_seconds))

        def pytest(*words):
            command = [python, "-B", "-m", "pytest", "-q", "--tb=short", "-p", "no:cacheprovider", "--timeout=180", *words]
            variables = environment(work) | {"S3TEST_CONF": str(config), "PYTHONPATH": str(HERE), "PYTEST_PLUGINS": "ceph_adapter"}
            done = subprocess.run(command, cwd=suite, env=variables, capture_output=True, text=True)
            if done.returncode > 1:
                sys.exit(f"the suite has not run:\n{done.stdout[-2000:]}{done.stderr[-2000:]}")
            return done.stdout

        found = pytest("--collect-only", "-k", args.k, *(tests.with_name(it) for it in FILES))
        chosen = choose([line for line in found.splitlines() if re.match(r"\S+::test_", line)], args)
        pytest(f"--junitxml={report}", *chosen or sys.exit("no case is left"))
        sys.exit(0 if sum_up(report, args.at_least) else 1)


if __name__ == "__main__":
    main()

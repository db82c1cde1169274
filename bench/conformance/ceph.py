#!/usr/bin/env python3
"""Runs Ceph's public test suite for S3 against a gateway that this script starts on loopback, and sums it up by feature.

Fetch the suite yourself (the repository ceph/s3-tests), and name its directory. Its requirements are installed from PyPI.
"""
import argparse
import collections
import pathlib
import re
import subprocess
import sys
import tempfile
import xml.etree.ElementTree

from gateway import Gateway, environment, pip_install, python_in

# The first pattern that the name of a test matches gives its feature. The gateway does not have those in LACKING.
LACKING = {
    "ACLs that grant, and accounts": "canned_(public|auth)|grant|access_bucket|raw_get$|raw_get_(bucket|object)|raw_put$"
    "|cors_origin|cors_header|owner_preferred|object_writer|deny_self",
    "storage classes": "transition|restore_|read_through",
    "encryption": "sse_|encrypt|kms|noenc|_enc\\b|_enc_",
    "signatures of version 2": "aws2|_v2$|post_object",
    "logging, notifications and others": "logging|notification|torrent|website|usage|tenant|unordered|append|select",
}
# Some tests of other features set such an ACL first, and end there.
REFUSALS = {"(AccessControlListNotSupported)": "ACLs that grant, and accounts"}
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


def feature_of(name):
    return next(it for it, pattern in (LACKING | FEATURES).items() if re.search(pattern, name))


def quick_cases(tests):
    names = dict.fromkeys(re.findall(r"^def (test_\w+)", tests.read_text(), re.MULTILINE))
    return [f"{tests}::{name}" for name in names if feature_of(name) in FEATURES and not re.search(SLOW, name)]


def sum_up(report):
    """Prints the results, and returns the share of the cases for existing features that have passed."""
    counts, failures = collections.defaultdict(collections.Counter), []
    for case in xml.etree.ElementTree.parse(report).iter("testcase"):
        name = case.get("name")
        feature = feature_of(name)
        problem = next((it for it in case if it.tag in ("failure", "error")), None)
        message = "" if problem is None else problem.get("message") or "?"
        feature = next((it for refusal, it in REFUSALS.items() if refusal in message), feature)
        if case.find("skipped") is None:
            counts[feature][problem is None] += 1
        if problem is not None and feature in FEATURES:
            failures.append(f"{name}: {message.splitlines()[0][:160]}")
    print(*failures, "", sep="\n")
    for feature in FEATURES | LACKING:
        note = "  (the gateway lacks this)" if feature in LACKING else ""
        print(f"{feature:36} {counts[feature][True]:4} of {sum(counts[feature].values()):4}{note}")
    passed, cases = sum(counts[it][True] for it in FEATURES), sum(sum(counts[it].values()) for it in FEATURES)
    print(f"{'features that it has':36} {passed:4} of {cases:4}")
    return passed / max(cases, 1)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("suite", type=pathlib.Path, help="the directory of the suite")
    parser.add_argument("--dfsctl", default="target/release/dfsctl")
    parser.add_argument("-k", default="", help="runs only the tests that match, as in pytest")
    parser.add_argument("--quick", action="store_true", help="leaves out slow cases, and features that the gateway lacks")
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
        # The suite marks the tests that S3 itself fails, because they are about extensions of Ceph. Those of expiry have
        # this mark only because they need short days.
        command = [python, "-m", "pytest", *(quick_cases(tests) if args.quick else [tests])]
        command += ["-q", "--tb=short", "-p", "no:cacheprovider", "--timeout=120"]
        command += ["-m", "(not fails_on_aws or lifecycle_expiration) and not lifecycle_transition"]
        command += ["-k", args.k, f"--junitxml={report}"]
        done = subprocess.run(command, cwd=suite, env=environment(work) | {"S3TEST_CONF": str(config)}, capture_output=True)
        if done.returncode > 1 or not report.exists():
            sys.exit(f"the suite has not run:\n{done.stdout.decode()[-2000:]}{done.stderr.decode()[-2000:]}")
        sys.exit(0 if 100 * sum_up(report) >= args.at_least else 1)


if __name__ == "__main__":
    main()

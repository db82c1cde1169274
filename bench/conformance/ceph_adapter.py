"""A plugin for pytest. It lets the `adapted` cases of `ceph.toml` reach what they test, and leaves all others unchanged.

A form gets a signature of version 4 instead of 2, and a public ACL becomes a policy of the bucket.
"""
import base64
import datetime
import hmac
import json
import re

import botocore.client
import pytest
import requests

from ceph import CASES, name_of

BUCKET_ACLS = {"public-read": ["s3:ListBucket"], "public-read-write": ["s3:ListBucket", "s3:PutObject", "s3:DeleteObject"]}


def signed_again(fields, secret):
    """A signature that was wrong or missing stays so."""
    fields = dict(fields)

    def take(name):
        return next((fields.pop(it) for it in list(fields) if it.lower() == name), None)

    key, signature, policy = take("awsaccesskeyid"), take("signature"), take("policy")
    now = datetime.datetime.now(datetime.timezone.utc).strftime("%Y%m%dT%H%M%SZ")
    scope = [now[:8], "us-east-1", "s3", "aws4_request"]
    new = {"x-amz-algorithm": "AWS4-HMAC-SHA256", "x-amz-credential": "/".join([key, *scope]), "x-amz-date": now}
    document = json.loads(base64.b64decode(policy))
    if document.get("conditions"):
        document["conditions"] += [{name: value} for name, value in new.items()]
    new["policy"] = base64.b64encode(json.dumps(document).encode()).decode()
    if signature:
        is_right = signature == base64.b64encode(hmac.digest(secret.encode(), policy, "sha1"))
        digest = f"AWS4{secret if is_right else 'wrong'}".encode()
        for text in [*scope, new["policy"]]:
            digest = hmac.digest(digest, text.encode(), "sha256")
        new["x-amz-signature"] = digest.hex()
    return new | fields


@pytest.fixture(autouse=True)
def adapt(request, monkeypatch):
    if not re.search(CASES["adapted"], name_of(request.node.name)):
        return
    call, post, statements = botocore.client.BaseClient._make_api_call, requests.post, {}

    def call_with_policy(client, operation, given):
        acl = given.get("ACL")
        if acl not in BUCKET_ACLS:
            return call(client, operation, given)
        answer, bucket = call(client, operation, given | {"ACL": "private"}), given["Bucket"]
        arn = f"arn:aws:s3:::{bucket}"
        actions, resources = (["s3:GetObject"], [f"{arn}/{given['Key']}"]) if "Key" in given else (BUCKET_ACLS[acl], [arn, f"{arn}/*"])
        if "s3:PutObject" in actions:
            actions = [*actions, "s3:PutObjectAcl", "s3:PutObjectTagging"]
        statements.setdefault(bucket, []).append({"Effect": "Allow", "Principal": "*", "Action": actions, "Resource": resources})
        policy = json.dumps({"Version": "2012-10-17", "Statement": statements[bucket]})
        call(client, "PutBucketPolicy", {"Bucket": bucket, "Policy": policy})
        return answer

    def post_with_version_4(url, files=None, **more):
        if files and files.get("acl") in BUCKET_ACLS:
            files = files | {"acl": "private"}
        if files and "AWSAccessKeyId" in files:
            files = signed_again(files, request.module.get_main_aws_secret_key())
        return post(url, files=files, **more)

    monkeypatch.setattr(botocore.client.BaseClient, "_make_api_call", call_with_policy)
    monkeypatch.setattr(requests, "post", post_with_version_4)

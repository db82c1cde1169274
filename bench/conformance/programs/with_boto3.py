"""Carries out one step of `clients.py` with boto3."""
import os
import pathlib
import sys

import boto3
import botocore.config

step, bucket, word, *names = sys.argv[1:]
endpoint = os.environ["AWS_ENDPOINT_URL"]
s3 = boto3.client("s3", endpoint_url=endpoint)


def keys(prefix="", page=1000):
    pages = s3.get_paginator("list_objects_v2").paginate(Bucket=bucket, Prefix=prefix, PaginationConfig={"PageSize": page})
    return [it["Key"] for page in pages for it in page["Contents"]]


if step == "create":
    s3.create_bucket(Bucket=bucket)
elif step == "upload":
    for key in names:
        s3.upload_file(f"{word}/{key}", bucket, key)
elif step == "list":
    print(*keys(), sep="\n")
elif step == "download":
    for key in keys():
        pathlib.Path(word, key).parent.mkdir(parents=True, exist_ok=True)
        s3.download_file(bucket, key, f"{word}/{key}")
elif step == "link":
    # Without this setting, links for the oldest regions have signatures of version 2.
    signer = boto3.client("s3", endpoint_url=endpoint, config=botocore.config.Config(signature_version="s3v4"))
    print(signer.generate_presigned_url("get_object", {"Bucket": bucket, "Key": word}))
elif step == "odd-keys":
    odd = sorted((f"odd/{it}" for it in ["a", "a/b", "a//b", "a-b", "../up", "dir/", "x" * 300, "grüße + &.txt"]), key=str.encode)
    for key in odd:
        s3.put_object(Bucket=bucket, Key=key, Body=b"" if key.endswith("/") else key.encode(), Metadata={"n": "1"})
    assert keys("odd/", page=3) == odd
    assert s3.get_object(Bucket=bucket, Key="odd/a//b")["Body"].read() == b"odd/a//b"
elif step == "copy":
    s3.copy({"Bucket": bucket, "Key": word}, bucket, "copy")
elif step == "restore":
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    for text in [b"old", b"new"]:
        s3.put_object(Bucket=bucket, Key=word, Body=text)
    s3.delete_object(Bucket=bucket, Key=word)
    oldest = s3.list_object_versions(Bucket=bucket, Prefix=word)["Versions"][-1]["VersionId"]
    s3.copy_object(Bucket=bucket, Key=word, CopySource={"Bucket": bucket, "Key": word, "VersionId": oldest})
elif step == "remove":
    boto3.resource("s3", endpoint_url=endpoint).Bucket(bucket).object_versions.delete()
    s3.delete_bucket(Bucket=bucket)
else:
    sys.exit(f"there is no step {step}")

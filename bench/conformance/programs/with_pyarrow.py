"""Carries out one step of `clients.py` with pyarrow."""
import os
import pathlib
import sys

import pyarrow
import pyarrow.dataset
import pyarrow.fs

step, bucket, word, *names = sys.argv[1:]
s3 = pyarrow.fs.S3FileSystem(
    endpoint_override=os.environ["AWS_ENDPOINT_URL"],
    region=os.environ["AWS_REGION"],
    access_key=os.environ["AWS_ACCESS_KEY_ID"],
    secret_key=os.environ["AWS_SECRET_ACCESS_KEY"],
    allow_bucket_creation=True,
    allow_bucket_deletion=True,
)


def keys():
    found = s3.get_file_info(pyarrow.fs.FileSelector(bucket, recursive=True))
    return [it.path.removeprefix(f"{bucket}/") for it in found if it.is_file]


if step == "create":
    s3.create_dir(bucket)
elif step == "upload":
    for key in names:
        pyarrow.fs.copy_files(f"{word}/{key}", f"{bucket}/{key}", destination_filesystem=s3)
elif step == "list":
    print(*keys(), sep="\n")
elif step == "download":
    for key in keys():
        pathlib.Path(word, key).parent.mkdir(parents=True, exist_ok=True)
        pyarrow.fs.copy_files(f"{bucket}/{key}", f"{word}/{key}", source_filesystem=s3)
elif step == "table":
    table = pyarrow.table({"n": range(100000), "part": [n % 4 for n in range(100000)]})
    pyarrow.dataset.write_dataset(table, f"{bucket}/table", filesystem=s3, format="parquet", partitioning=["part"])
    read = pyarrow.dataset.dataset(f"{bucket}/table", filesystem=s3, partitioning=["part"]).to_table()
    assert read.sort_by("n")["n"].equals(table["n"])
elif step == "remove":
    s3.delete_dir(bucket)
else:
    sys.exit(f"there is no step {step}")

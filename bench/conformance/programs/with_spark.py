"""Writes a partitioned table through S3A, replaces it and reads it, for `clients.py`."""
import sys

from pyspark.sql import SparkSession

spark = SparkSession.builder.getOrCreate()
for rows in [1000, 100000]:
    table = spark.range(rows).selectExpr("id", "id % 4 AS part")
    table.write.mode("overwrite").partitionBy("part").parquet(sys.argv[1])
read = spark.read.parquet(sys.argv[1]).selectExpr("count(*)", "sum(id)").first()
assert tuple(read) == (rows, sum(range(rows))), read

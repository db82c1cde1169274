// Carries out one step of `clients.py` with the SDK for JavaScript.
import { createReadStream, createWriteStream, mkdirSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import { pipeline } from "node:stream/promises";
import { GetObjectCommand, S3, paginateListObjectsV2 } from "@aws-sdk/client-s3";
import { Upload } from "@aws-sdk/lib-storage";
import { getSignedUrl } from "@aws-sdk/s3-request-presigner";

const PART_BYTES = 8 << 20;
const { env } = process;
const [step, Bucket, word, ...names] = process.argv.slice(2);
const client = new S3({
  endpoint: env.AWS_ENDPOINT_URL,
  region: env.AWS_REGION,
  credentials: { accessKeyId: env.AWS_ACCESS_KEY_ID, secretAccessKey: env.AWS_SECRET_ACCESS_KEY },
});

async function* keys() {
  for await (const page of paginateListObjectsV2({ client }, { Bucket })) {
    yield* (page.Contents ?? []).map((it) => it.Key);
  }
}

const steps = {
  create: () => client.createBucket({ Bucket }),
  async upload() {
    for (const Key of names) {
      const path = join(word, Key);
      const params = { Bucket, Key, Body: createReadStream(path) };
      await (statSync(path).size > PART_BYTES ? new Upload({ client, params }).done() : client.putObject(params));
    }
  },
  async list() {
    for await (const key of keys()) console.log(key);
  },
  async download() {
    for await (const Key of keys()) {
      const path = join(word, Key);
      mkdirSync(dirname(path), { recursive: true });
      await pipeline((await client.getObject({ Bucket, Key })).Body, createWriteStream(path));
    }
  },
  async link() {
    console.log(await getSignedUrl(client, new GetObjectCommand({ Bucket, Key: word })));
  },
  async restore() {
    await client.putBucketVersioning({ Bucket, VersioningConfiguration: { Status: "Enabled" } });
    for (const Body of ["old", "new"]) await client.putObject({ Bucket, Key: word, Body });
    await client.deleteObject({ Bucket, Key: word });
    const oldest = (await client.listObjectVersions({ Bucket, Prefix: word })).Versions.at(-1);
    await client.copyObject({ Bucket, Key: word, CopySource: `${Bucket}/${word}?versionId=${oldest.VersionId}` });
  },
  async remove() {
    for (;;) {
      const { Versions = [], DeleteMarkers = [] } = await client.listObjectVersions({ Bucket });
      const Objects = [...Versions, ...DeleteMarkers].map(({ Key, VersionId }) => ({ Key, VersionId }));
      if (!Objects.length) return client.deleteBucket({ Bucket });
      const { Errors } = await client.deleteObjects({ Bucket, Delete: { Objects } });
      if (Errors?.length) throw new Error(JSON.stringify(Errors[0]));
    }
  },
};
await steps[step]();

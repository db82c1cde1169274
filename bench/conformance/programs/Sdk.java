// Carries out one step of `clients.py` with version 2 of the SDK for Java.
import java.net.URI;
import java.nio.channels.FileChannel;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import software.amazon.awssdk.auth.credentials.EnvironmentVariableCredentialsProvider;
import software.amazon.awssdk.core.sync.RequestBody;
import software.amazon.awssdk.http.apache5.Apache5HttpClient;
import software.amazon.awssdk.regions.Region;
import software.amazon.awssdk.services.s3.S3Client;
import software.amazon.awssdk.services.s3.model.CompletedPart;
import software.amazon.awssdk.services.s3.model.ObjectIdentifier;
import software.amazon.awssdk.services.s3.presigner.S3Presigner;

public class Sdk {
    static final long PART_BYTES = 8 << 20;
    static final URI ENDPOINT = URI.create(System.getenv("AWS_ENDPOINT_URL"));
    static final Region REGION = Region.of(System.getenv("AWS_REGION"));
    static final EnvironmentVariableCredentialsProvider KEY = EnvironmentVariableCredentialsProvider.create();
    // The jar does not register its default client for HTTP, so it is named here.
    static final S3Client S3 = S3Client.builder().httpClientBuilder(Apache5HttpClient.builder())
        .endpointOverride(ENDPOINT).region(REGION).credentialsProvider(KEY).build();

    static void upload(String bucket, String key, Path path) throws Exception {
        long size = Files.size(path);
        if (size <= PART_BYTES) {
            S3.putObject(it -> it.bucket(bucket).key(key), path);
            return;
        }
        String id = S3.createMultipartUpload(it -> it.bucket(bucket).key(key)).uploadId();
        List<CompletedPart> parts = new ArrayList<>();
        try (FileChannel file = FileChannel.open(path)) {
            for (long at = 0; at < size; at += PART_BYTES) {
                int number = parts.size() + 1;
                var body = RequestBody.fromByteBuffer(file.map(FileChannel.MapMode.READ_ONLY, at, Math.min(PART_BYTES, size - at)));
                String etag = S3.uploadPart(it -> it.bucket(bucket).key(key).uploadId(id).partNumber(number), body).eTag();
                parts.add(CompletedPart.builder().partNumber(number).eTag(etag).build());
            }
        }
        S3.completeMultipartUpload(it -> it.bucket(bucket).key(key).uploadId(id).multipartUpload(all -> all.parts(parts)));
    }

    static List<String> keys(String bucket) {
        return S3.listObjectsV2Paginator(it -> it.bucket(bucket)).contents().stream().map(it -> it.key()).toList();
    }

    static void link(String bucket, String key) {
        var signer = S3Presigner.builder().endpointOverride(ENDPOINT).region(REGION).credentialsProvider(KEY).build();
        var link = signer.presignGetObject(it -> it.signatureDuration(Duration.ofHours(1))
            .getObjectRequest(get -> get.bucket(bucket).key(key)));
        System.out.println(link.url());
    }

    static void restore(String bucket, String key) {
        S3.putBucketVersioning(it -> it.bucket(bucket).versioningConfiguration(set -> set.status("Enabled")));
        for (String text : List.of("old", "new")) {
            S3.putObject(it -> it.bucket(bucket).key(key), RequestBody.fromString(text));
        }
        S3.deleteObject(it -> it.bucket(bucket).key(key));
        var versions = S3.listObjectVersions(it -> it.bucket(bucket).prefix(key)).versions();
        String oldest = versions.get(versions.size() - 1).versionId();
        S3.copyObject(it -> it.sourceBucket(bucket).sourceKey(key).sourceVersionId(oldest).destinationBucket(bucket).destinationKey(key));
    }

    static void remove(String bucket) {
        for (var page : S3.listObjectVersionsPaginator(it -> it.bucket(bucket))) {
            List<ObjectIdentifier> objects = new ArrayList<>();
            page.versions().forEach(it -> objects.add(ObjectIdentifier.builder().key(it.key()).versionId(it.versionId()).build()));
            page.deleteMarkers().forEach(it -> objects.add(ObjectIdentifier.builder().key(it.key()).versionId(it.versionId()).build()));
            S3.deleteObjects(it -> it.bucket(bucket).delete(all -> all.objects(objects)));
        }
        S3.deleteBucket(it -> it.bucket(bucket));
    }

    public static void main(String[] words) throws Exception {
        String bucket = words[1], word = words[2];
        switch (words[0]) {
            case "create" -> S3.createBucket(it -> it.bucket(bucket));
            case "upload" -> {
                for (String key : List.of(words).subList(3, words.length)) upload(bucket, key, Path.of(word, key));
            }
            case "list" -> keys(bucket).forEach(System.out::println);
            case "download" -> {
                for (String key : keys(bucket)) {
                    Files.createDirectories(Path.of(word, key).getParent());
                    S3.getObject(it -> it.bucket(bucket).key(key), Path.of(word, key));
                }
            }
            case "link" -> link(bucket, word);
            case "restore" -> restore(bucket, word);
            case "remove" -> remove(bucket);
            default -> throw new IllegalArgumentException("there is no step " + words[0]);
        }
    }
}

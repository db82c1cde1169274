//! The place of an archive: a local directory, or a prefix in S3, GCS or Azure.
use std::error::Error as _;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path as LocalPath, PathBuf};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dfs_env::{Env, given};
use dfs_wire::{Code, Refusal};
use futures::{StreamExt, TryStreamExt, stream};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{
    ClientConfigKey, Error, GetOptions, ObjectStore, PutMode, PutPayload, RetryConfig,
};

/// No file of an archive is nearly as large. A larger one is not read into memory.
const FILE_BYTES_MAX: u64 = 256 << 20;
/// A request is repeated for at most this time, so that `status` soon shows a store that is away.
const RETRY_WITHIN: Duration = Duration::from_secs(20);
const RETRIES_MAX: usize = 5;
/// The codes with which S3, GCS and Azure refuse credentials.
const DENIALS: [&str; 6] = [
    "AccessDenied",
    "AuthenticationFailed",
    "AuthorizationPermissionMismatch",
    "ExpiredToken",
    "InvalidAccessKeyId",
    "SignatureDoesNotMatch",
];
const CREDENTIALS: &str = "Check the address, and the credentials in AWS_…, GOOGLE_… or AZURE_… of the process; then try again";

/// The address of an archive. It never has credentials, because a schedule writes it into the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    Directory(PathBuf),
    Bucket {
        scheme: String,
        bucket: String,
        prefix: String,
    },
}

impl FromStr for Target {
    type Err = String;

    fn from_str(text: &str) -> Result<Target, String> {
        let Some((scheme, rest)) = text.split_once("://") else {
            let path = std::path::absolute(given::expanded(LocalPath::new(text)));
            let path = path.map_err(|error| error.to_string())?;
            return Ok(Target::Directory(path.components().collect()));
        };
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        if !matches!(scheme, "s3" | "gs" | "az") || bucket.is_empty() {
            return Err(
                "write a directory, s3://BUCKET/PATH, gs://BUCKET/PATH or az://CONTAINER/PATH"
                    .into(),
            );
        }
        if bucket.contains(['@', ':']) || rest.contains('?') {
            return Err("credentials and the endpoint belong into the environment".into());
        }
        let prefix = Path::parse(prefix).map_err(|error| error.to_string())?;
        Ok(Target::Bucket {
            scheme: scheme.to_owned(),
            bucket: bucket.to_owned(),
            prefix: prefix.to_string(),
        })
    }
}

impl std::fmt::Display for Target {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Target::Directory(path) => write!(out, "{}", path.display()),
            Target::Bucket {
                scheme,
                bucket,
                prefix,
            } => {
                let address = format!("{scheme}://{bucket}/{prefix}");
                out.write_str(address.trim_end_matches('/'))
            }
        }
    }
}

/// Says whether a missing archive is made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IfMissing {
    Create,
    Refuse,
}

/// A file in a listing.
pub(crate) struct Listed {
    pub(crate) name: String,
    pub(crate) bytes: u64,
}

/// Files by their names below the target. Clones share the connections.
#[derive(Clone)]
pub(crate) struct Store {
    pub(crate) env: Env,
    pub(crate) target: Arc<Target>,
    objects: Arc<dyn ObjectStore>,
}

impl Store {
    pub(crate) fn new(env: &Env, target: Target, objects: Arc<dyn ObjectStore>) -> Store {
        Store {
            env: env.clone(),
            target: Arc::new(target),
            objects,
        }
    }

    pub(crate) async fn open(
        env: &Env,
        target: &Target,
        if_missing: IfMissing,
    ) -> Result<Store, Refusal> {
        let own = target.clone();
        let opened = env.blocking(move || match &own {
            Target::Directory(path) => directory(path, if_missing),
            Target::Bucket { scheme, .. }
                if scheme == "s3" && forbids_endpoint(&AmazonS3Builder::from_env()) =>
            {
                let why = "the endpoint begins with http://, so it has no TLS";
                let advice =
                    "Use an endpoint with https://, or set AWS_ALLOW_HTTP=true for the process";
                Err(Refusal::new(Code::Invalid, format!("cannot use {own}"), why).advice(advice))
            }
            Target::Bucket {
                scheme,
                bucket,
                prefix,
            } => match connect(scheme, bucket) {
                Ok(whole) => {
                    Ok(Arc::new(PrefixStore::new(whole, prefix.as_str())) as Arc<dyn ObjectStore>)
                }
                Err(error) => Err(failed(format!("cannot use {own}"), &error)),
            },
        });
        Ok(Store::new(env, target.clone(), opened.await?))
    }

    /// Returns the name of a file for messages.
    pub(crate) fn shown(&self, name: &str) -> String {
        format!("{}/{name}", self.target)
    }

    fn failed(&self, verb: &str, name: &str, error: &Error) -> Refusal {
        failed(format!("cannot {verb} {}", self.shown(name)), error)
    }

    /// Returns a file, or a range of it; `None` if there is no such file.
    pub(crate) async fn get(
        &self,
        name: &str,
        range: Option<Range<u64>>,
    ) -> Result<Option<Bytes>, Refusal> {
        let (path, options) = (Path::from(name), GetOptions::new().with_range(range));
        let found = match self.objects.get_opts(&path, options).await {
            Err(Error::NotFound { .. }) => return Ok(None),
            found => found.map_err(|error| self.failed("read", name, &error))?,
        };
        if found.meta.size > FILE_BYTES_MAX {
            return Err(self.damaged(name, "it is too large for a file of an archive"));
        }
        let bytes = found.bytes().await;
        bytes
            .map(Some)
            .map_err(|error| self.failed("read", name, &error))
    }

    /// Returns the size of a file; `None` if there is none.
    pub(crate) async fn size(&self, name: &str) -> Result<Option<u64>, Refusal> {
        let (path, options) = (Path::from(name), GetOptions::new().with_head(true));
        match self.objects.get_opts(&path, options).await {
            Ok(found) => Ok(Some(found.meta.size)),
            Err(Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(self.failed("read", name, &error)),
        }
    }

    /// Creates a file as a whole and durably. Returns false if another file has the name.
    pub(crate) async fn create(&self, name: &str, parts: Vec<Bytes>) -> Result<bool, Refusal> {
        let error = match self.put(name, parts.clone()).await {
            Ok(()) => return Ok(true),
            Err(error @ Error::AlreadyExists { .. }) => error,
            Err(error) => return Err(self.failed("write", name, &error)),
        };
        // A repeated request finds its own file. S3 also refuses while another request writes the name, which may fail.
        match self.get(name, None).await? {
            Some(found) => Ok(found == parts.concat()),
            None => Err(self.failed("write", name, &error)),
        }
    }

    async fn put(&self, name: &str, parts: Vec<Bytes>) -> Result<(), Error> {
        let (path, payload) = (Path::from(name), PutPayload::from_iter(parts));
        let put = self
            .objects
            .put_opts(&path, payload, PutMode::Create.into());
        put.await.map(drop)
    }

    /// Refuses a store that replaces files, as some servers with the protocol of S3 do. It tries to create an existing
    /// file again with the same bytes, so nothing changes in either case.
    pub(crate) async fn check_creates_once(&self, name: &str) -> Result<(), Refusal> {
        let Some(bytes) = self.get(name, None).await? else {
            return Ok(());
        };
        if self.put(name, vec![bytes]).await.is_err() {
            return Ok(());
        }
        let what = format!("cannot write to {}", self.target);
        let why =
            "the store ignores If-None-Match, so two archivers could replace each other's files";
        let advice = "Use a server that supports conditional writes, or a directory";
        Err(Refusal::new(Code::State, what, why).advice(advice))
    }

    /// Returns all files below a directory, sorted by name.
    pub(crate) async fn list(&self, directory: &str) -> Result<Vec<Listed>, Refusal> {
        let (mut found, mut all) = (self.objects.list(Some(&Path::from(directory))), Vec::new());
        while let Some(file) = found.next().await {
            let file = file.map_err(|error| self.failed("list", directory, &error))?;
            all.push(Listed {
                name: file.location.to_string(),
                bytes: file.size,
            });
        }
        all.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        Ok(all)
    }

    /// Returns the name of any file.
    pub(crate) async fn any_file(&self) -> Result<Option<String>, Refusal> {
        let mut found = self.objects.list(None);
        let first = found.try_next().await;
        let first = first.map_err(|error| self.failed("list", "", &error))?;
        Ok(first.map(|file| file.location.to_string()))
    }

    /// Returns the numbers that name the files and directories in a directory, in ascending order.
    pub(crate) async fn numbers(&self, directory: &str) -> Result<Vec<u64>, Refusal> {
        let path = Path::from(directory);
        let found = self.objects.list_with_delimiter(Some(&path)).await;
        let found = found.map_err(|error| self.failed("list", directory, &error))?;
        let files = found.objects.into_iter().map(|file| file.location);
        let names = files.chain(found.common_prefixes);
        let mut numbers: Vec<u64> = names.filter_map(|it| it.filename()?.parse().ok()).collect();
        numbers.sort_unstable();
        numbers.dedup();
        Ok(numbers)
    }

    /// Deletes files. One that is missing is no error.
    pub(crate) async fn delete(&self, names: Vec<String>) -> Result<(), Refusal> {
        let paths: Vec<Result<Path, Error>> =
            names.into_iter().map(|it| Ok(Path::from(it))).collect();
        let mut deleted = self.objects.delete_stream(stream::iter(paths).boxed());
        while let Some(outcome) = deleted.next().await {
            match outcome {
                Ok(_) | Err(Error::NotFound { .. }) => {}
                Err(error) => return Err(self.failed("delete files in", "", &error)),
            }
        }
        Ok(())
    }

    /// Deletes the unfinished files that killed writers have left in a local directory. Listings do not show them.
    pub(crate) async fn delete_unfinished(&self, directory: &str) {
        let Target::Directory(root) = &*self.target else {
            return;
        };
        let path = root.join(directory);
        let deleting = self.env.blocking(move || {
            for entry in fs::read_dir(&path).into_iter().flatten().flatten() {
                if entry.file_name().as_encoded_bytes().contains(&b'#') {
                    let _ = fs::remove_file(entry.path());
                }
            }
            let _ = fs::remove_dir(&path); // only if it is empty
        });
        deleting.await;
    }

    /// Returns the refusal for a file that is missing, or has other bytes than those that were written.
    pub(crate) fn damaged(&self, name: &str, why: impl Into<String>) -> Refusal {
        let advice = "Put the right file there from a copy of the archive, or use another backup or an earlier moment. \
                      dfsctl backup verify names all damage";
        Refusal::new(Code::Corrupt, self.shown(name), why).advice(advice)
    }
}

fn directory(path: &LocalPath, if_missing: IfMissing) -> Result<Arc<dyn ObjectStore>, Refusal> {
    let what = format!("cannot use {}", path.display());
    if if_missing == IfMissing::Create && !path.exists() {
        // Only its owner may read it, because it has the files of all users.
        let made = DirBuilder::new().recursive(true).mode(0o700).create(path);
        let made = made.and_then(|()| File::open(path.join(".."))?.sync_all());
        made.map_err(|error| failed_locally(what.clone(), error.to_string(), &error))?;
    }
    let listed = fs::read_dir(path);
    let mut entries =
        listed.map_err(|error| failed_locally(what.clone(), error.to_string(), &error))?;
    if if_missing == IfMissing::Create
        && entries.next().is_none()
        && let Ok(found) = fs::metadata(path)
    {
        // Its group keeps the access that it was given. Only the owner can change a mode, and not on every disk.
        let closed = fs::Permissions::from_mode(found.permissions().mode() & 0o7770);
        let _ = fs::set_permissions(path, closed);
    }
    let local = LocalFileSystem::new_with_prefix(path).map_err(|error| failed(what, &error))?;
    Ok(Arc::new(local.with_fsync(true)))
}

/// Returns whether the endpoint has no TLS although that is required. The library would only say "builder error".
fn forbids_endpoint(s3: &AmazonS3Builder) -> bool {
    let value = |key: AmazonS3ConfigKey| s3.get_config_value(&key);
    let endpoint = value(AmazonS3ConfigKey::S3Endpoint).or(value(AmazonS3ConfigKey::Endpoint));
    let allows_http = value(AmazonS3ConfigKey::Client(ClientConfigKey::AllowHttp));
    endpoint.is_some_and(|it| it.starts_with("http://"))
        && allows_http.is_some_and(|it| it == "false")
}

fn connect(scheme: &str, bucket: &str) -> Result<Arc<dyn ObjectStore>, Error> {
    let url = format!("{scheme}://{bucket}");
    let retry = RetryConfig {
        max_retries: RETRIES_MAX,
        retry_timeout: RETRY_WITHIN,
        ..RetryConfig::default()
    };
    let store: Arc<dyn ObjectStore> = match scheme {
        "s3" => Arc::new(
            AmazonS3Builder::from_env()
                .with_url(url)
                .with_retry(retry)
                .build()?,
        ),
        "gs" => Arc::new(
            GoogleCloudStorageBuilder::from_env()
                .with_url(url)
                .with_retry(retry)
                .build()?,
        ),
        _ => Arc::new(
            MicrosoftAzureBuilder::from_env()
                .with_url(url)
                .with_retry(retry)
                .build()?,
        ),
    };
    Ok(store)
}

fn failed(what: String, error: &Error) -> Refusal {
    let said = error.to_string();
    let why = without_markup(&said);
    let mut cause = error.source();
    while let Some(next) = cause {
        if let Some(local) = next.downcast_ref::<io::Error>()
            && matches!(
                error,
                Error::Generic {
                    store: "LocalFileSystem",
                    ..
                }
            )
        {
            return failed_locally(what, why, local);
        }
        cause = next.source();
    }
    // The library reports all failed listings alike, so the server's own code is needed.
    let (code, advice) = match (element(&said, "Code"), error) {
        (Some("NoSuchBucket" | "ContainerNotFound"), _) => (
            Code::NotFound,
            "Check the name of the bucket and the endpoint, or create the bucket first",
        ),
        (Some(code), _) if DENIALS.contains(&code) => (Code::Denied, CREDENTIALS),
        (_, Error::PermissionDenied { .. } | Error::Unauthenticated { .. }) => {
            (Code::Denied, CREDENTIALS)
        }
        _ => (Code::Unavailable, CREDENTIALS),
    };
    Refusal::new(code, what, why).advice(advice)
}

/// Replaces the document at the end of an error by its code and its message. The rest of it may repeat the request
/// with its credentials.
fn without_markup(said: &str) -> String {
    let starts = [
        "<?xml",
        "<Error",
        "<Code>",
        "<Message>",
        "<!DOCTYPE",
        "<html",
    ];
    let Some(start) = starts.into_iter().filter_map(|it| said.find(it)).min() else {
        return said.to_owned();
    };
    // Azure begins its documents with a byte order mark.
    let mut parts = vec![said[..start].trim_end_matches([' ', ':', '\n', '\u{feff}'])];
    parts.extend(element(said, "Code"));
    parts.extend(element(said, "Message"));
    parts.join(": ")
}

/// Returns the text of the first XML element with this name.
fn element<'a>(document: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = document.split_once(format!("<{name}>").as_str())?;
    rest.split('<').next()
}

fn failed_locally(what: String, why: String, error: &io::Error) -> Refusal {
    let (code, advice) = match error.kind() {
        _ if dfs_env::is_full(error) => (
            Code::NoSpace,
            "Free some space there, and try again. dfsctl backup prune deletes old backups, and needs a few KiB itself",
        ),
        io::ErrorKind::NotFound => (
            Code::NotFound,
            "Check the path, and that its disk is mounted",
        ),
        io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => {
            (Code::Denied, "Check the permissions of the directory")
        }
        _ => (
            Code::Unavailable,
            "Fix the cause that the operating system reports, and try again",
        ),
    };
    Refusal::new(code, what, why).advice(advice)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_is_read_as_it_is_shown_and_has_no_credentials() {
        for text in [
            "/backups/a",
            "s3://bucket",
            "gs://bucket/a/b",
            "az://container/a",
        ] {
            assert_eq!(text.parse::<Target>().unwrap().to_string(), text);
        }
        assert_eq!("/a/./b/".parse::<Target>().unwrap().to_string(), "/a/b");
        for bad in [
            "",
            "ftp://a/b",
            "s3://",
            "s3://id:secret@a/b",
            "az://a/b?sig=secret",
        ] {
            assert!(bad.parse::<Target>().is_err(), "{bad}");
        }
    }

    #[test]
    fn a_full_disk_and_wrong_credentials_have_their_codes() {
        let full = Error::Generic {
            store: "LocalFileSystem",
            source: Box::new(io::Error::from(io::ErrorKind::StorageFull)),
        };
        assert_eq!(failed(String::new(), &full).code(), Code::NoSpace);
        let denied = Error::PermissionDenied {
            path: String::new(),
            source: "403".into(),
        };
        assert_eq!(failed(String::new(), &denied).code(), Code::Denied);
    }

    #[test]
    fn an_endpoint_without_tls_must_be_allowed() {
        let at = |endpoint: &str| AmazonS3Builder::new().with_endpoint(endpoint);
        assert!(forbids_endpoint(&at("http://127.0.0.1")));
        assert!(!forbids_endpoint(
            &at("http://127.0.0.1").with_allow_http(true)
        ));
        assert!(!forbids_endpoint(&at("https://127.0.0.1")));
        assert!(!forbids_endpoint(&AmazonS3Builder::new()));
    }

    #[test]
    fn credentials_that_a_server_repeats_are_not_shown() {
        let expired = Error::Generic {
            store: "S3",
            source: "<Error><Message>expired</Message><Token-0>secret</Token-0></Error>".into(),
        };
        let shown = failed(String::new(), &expired).to_string();
        assert!(shown.ends_with("expired"), "{shown}");
    }

    #[test]
    fn the_code_of_a_server_decides_and_its_xml_is_not_shown() {
        for (name, code) in [
            ("NoSuchBucket", Code::NotFound),
            ("SignatureDoesNotMatch", Code::Denied),
            ("SlowDown", Code::Unavailable),
        ] {
            let said =
                format!("status: <?xml?><Error><Code>{name}</Code><Message>no</Message></Error>");
            let error = Error::Generic {
                store: "S3",
                source: said.into(),
            };
            let refusal = failed(String::new(), &error);
            assert_eq!(refusal.code(), code);
            let end = format!("status: {name}: no");
            assert!(refusal.get().why.ends_with(&end), "{refusal}");
        }
    }

    #[test]
    fn an_empty_directory_is_closed_to_other_users() {
        let dir = tempfile::tempdir().unwrap();
        fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o755)).unwrap();
        directory(dir.path(), IfMissing::Create).unwrap();
        let mode = fs::metadata(dir.path()).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o750);
    }
}

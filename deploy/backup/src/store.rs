//! The place of an archive: a local directory, or a prefix in S3, GCS or Azure.
mod bucket;
mod credentials;
#[cfg(test)]
mod environment_tests;

use std::fs::{self, DirBuilder, File};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path as LocalPath, PathBuf};
use std::str::FromStr;
use std::sync::Arc;

use bytes::Bytes;
use dfs_env::{Env, Tasks, given};
use dfs_wire::{Code, Refusal};
use futures::future::BoxFuture;
use futures::{StreamExt, stream};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{Error, GetOptions, ListResult, ObjectMeta, ObjectStore, PutMode, PutPayload};

/// No file of an archive is nearly as large. A larger one is not read into memory.
const FILE_BYTES_MAX: u64 = 256 << 20;
/// The root of a disk has this directory, which only root may read.
const LOST_AND_FOUND: &str = "lost+found";
/// The codes with which S3, GCS and Azure refuse credentials.
const DENIALS: [&str; 9] = [
    "AccessDenied",
    "AuthenticationFailed",
    "AuthenticationRequired",
    "AuthorizationFailure",
    "AuthorizationPermissionMismatch",
    "ExpiredToken",
    "InvalidAccessKeyId",
    "InvalidAuthenticationInfo",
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
            Target::Bucket {
                scheme,
                bucket,
                prefix,
            } => bucket::open(&format!("cannot use {own}"), scheme, bucket, prefix),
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

    /// Runs a request in a task that ends when this future is dropped. A request may hold the lock under which the library
    /// renews its credentials, so one that was started ahead and is not polled would block all others.
    ///
    /// Every request must run here, because the task also turns a panic into an error. The library may panic if a value
    /// does not fit into a header or a URL, and it reads some values only when it renews its credentials.
    async fn in_task<T: Send + 'static>(
        &self,
        request: BoxFuture<'static, Result<T, Error>>,
    ) -> Result<T, Error> {
        let tasks = Tasks::new(&self.env, "archive");
        let joined = tasks.env().spawn("request", request).await;
        let is_bucket = matches!(*self.target, Target::Bucket { .. });
        joined.map_err(|end| Error::Generic {
            store: "archive",
            source: match is_bucket && end.is_panic() {
                true => Box::new(credentials::Panicked),
                false => end.to_string().into(),
            },
        })?
    }

    /// Returns a file, or a range of it; `None` if there is no such file.
    pub(crate) async fn get(
        &self,
        name: &str,
        range: Option<Range<u64>>,
    ) -> Result<Option<Bytes>, Refusal> {
        let (path, options) = (path_of(name), GetOptions::new().with_range(range));
        let objects = self.objects.clone();
        let read = async move {
            let found = objects.get_opts(&path, options).await?;
            match found.meta.size > FILE_BYTES_MAX {
                true => Ok(None),
                false => found.bytes().await.map(Some),
            }
        };
        match self.in_task(Box::pin(read)).await {
            Ok(Some(bytes)) => Ok(Some(bytes)),
            Ok(None) => Err(self.damaged(name, "it is too large for a file of an archive")),
            Err(Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(self.failed("read", name, &error)),
        }
    }

    /// Returns the size of a file; `None` if there is none.
    pub(crate) async fn size(&self, name: &str) -> Result<Option<u64>, Refusal> {
        let (path, options) = (path_of(name), GetOptions::new().with_head(true));
        let objects = self.objects.clone();
        let head = async move { objects.get_opts(&path, options).await };
        match self.in_task(Box::pin(head)).await {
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
        let (path, payload) = (path_of(name), PutPayload::from_iter(parts));
        let (objects, mode) = (self.objects.clone(), PutMode::Create);
        let put = async move { objects.put_opts(&path, payload, mode.into()).await };
        self.in_task(Box::pin(put)).await.map(drop)
    }

    /// Refuses a store that replaces files, as some servers with the protocol of S3 do. It tries to create an existing
    /// file again with the same bytes, so nothing changes in either case.
    pub(crate) async fn check_creates_once(&self, name: &str) -> Result<(), Refusal> {
        let Some(bytes) = self.get(name, None).await? else {
            return Ok(());
        };
        if let Err(error) = self.put(name, vec![bytes]).await {
            return match is_refused(&error) {
                true => Ok(()),
                false => Err(self.failed("write", name, &error)),
            };
        }
        let what = format!("cannot write to {}", self.target);
        let why =
            "the store ignores If-None-Match, so two archivers could replace each other's files";
        let advice = "Use a server that supports conditional writes, or a directory";
        Err(Refusal::new(Code::State, what, why).advice(advice))
    }

    /// Returns all files below a directory, sorted by name.
    pub(crate) async fn list(&self, directory: &str) -> Result<Vec<Listed>, Refusal> {
        let mut all = Vec::new();
        for file in self.files(directory, usize::MAX).await? {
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
        let file = self.files("", 1).await?.pop();
        Ok(file.map(|file| file.location.to_string()))
    }

    /// Returns the files below a directory, or a part of them with at least `enough`.
    async fn files(&self, directory: &str, enough: usize) -> Result<Vec<ObjectMeta>, Refusal> {
        let (mut files, mut tops) = (Vec::new(), vec![path_of(directory)]);
        if directory.is_empty() && matches!(*self.target, Target::Directory(_)) {
            let root = self.children(directory).await?;
            (files, tops) = (root.objects, root.common_prefixes);
            tops.retain(|top| top.filename() != Some(LOST_AND_FOUND));
        }
        let objects = self.objects.clone();
        let list = async move {
            for top in tops {
                let mut found = objects.list(Some(&top));
                while files.len() < enough {
                    let Some(file) = found.next().await else {
                        break;
                    };
                    let file = file?;
                    // Consoles and mounts of S3 and GCS store a folder as an empty object, which its own listing has.
                    if file.location != top {
                        files.push(file);
                    }
                }
            }
            Ok::<_, Error>(files)
        };
        let listed = self.in_task(Box::pin(list)).await;
        listed.map_err(|error| self.failed("list", directory, &error))
    }

    /// Returns the files and directories directly in a directory.
    async fn children(&self, directory: &str) -> Result<ListResult, Refusal> {
        let (objects, path) = (self.objects.clone(), path_of(directory));
        let list = async move { objects.list_with_delimiter(Some(&path)).await };
        let listed = self.in_task(Box::pin(list)).await;
        listed.map_err(|error| self.failed("list", directory, &error))
    }

    /// Returns the numbers that name the files and directories in a directory, in ascending order.
    pub(crate) async fn numbers(&self, directory: &str) -> Result<Vec<u64>, Refusal> {
        let path = path_of(directory);
        let found = self.children(directory).await?;
        let files = found.objects.into_iter().map(|file| file.location);
        // The object of the folder `log/00000001` is not the chunk of LSN 1.
        let names = files.filter(|it| *it != path).chain(found.common_prefixes);
        let mut numbers: Vec<u64> = names.filter_map(|it| it.filename()?.parse().ok()).collect();
        numbers.sort_unstable();
        numbers.dedup();
        Ok(numbers)
    }

    /// Deletes files. One that is missing is no error.
    pub(crate) async fn delete(&self, names: Vec<String>) -> Result<(), Refusal> {
        let paths: Vec<Result<Path, Error>> =
            names.into_iter().map(|it| Ok(path_of(&it))).collect();
        let objects = self.objects.clone();
        let delete = async move {
            let mut deleted = objects.delete_stream(stream::iter(paths).boxed());
            while let Some(outcome) = deleted.next().await {
                match outcome {
                    Ok(_) | Err(Error::NotFound { .. }) => {}
                    Err(error) => return Err(error),
                }
            }
            Ok(())
        };
        let deleted = self.in_task(Box::pin(delete)).await;
        deleted.map_err(|error| self.failed("delete files in", "", &error))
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
        && entries.all(|entry| entry.is_ok_and(|it| it.file_name() == LOST_AND_FOUND))
        && let Ok(found) = fs::metadata(path)
    {
        // Its group keeps the access that it was given. Only the owner can change a mode, and not on every disk.
        let closed = fs::Permissions::from_mode(found.permissions().mode() & 0o7770);
        let _ = fs::set_permissions(path, closed);
    }
    let local = LocalFileSystem::new_with_prefix(path).map_err(|error| failed(what, &error))?;
    Ok(Arc::new(local.with_fsync(true)))
}

/// Keeps a name as a listing has returned it. `Path::from` would escape `~` and all but ASCII, and name another file.
fn path_of(name: &str) -> Path {
    Path::parse(name).unwrap_or_else(|_| Path::from(name))
}

/// Returns whether a store has refused to replace a file. Credentials may allow only new files, and a full archive must
/// open so that it can be pruned.
fn is_refused(error: &Error) -> bool {
    let code = failed(String::new(), error).code();
    matches!(error, Error::AlreadyExists { .. }) || matches!(code, Code::Denied | Code::NoSpace)
}

/// Returns an error and all its causes, the outermost first.
fn causes(error: &Error) -> impl Iterator<Item = &(dyn std::error::Error + 'static)> {
    let first: &(dyn std::error::Error + 'static) = error;
    std::iter::successors(Some(first), |&it| it.source())
}

fn failed(what: String, error: &Error) -> Refusal {
    if credentials::do_not_fit(error) {
        return credentials::unusable(what);
    }
    let said = error.to_string();
    let why = without_markup(&said);
    if let Error::Generic {
        store: "LocalFileSystem",
        ..
    } = error
        && let Some(local) = causes(error).find_map(|it| it.downcast_ref::<io::Error>())
    {
        return failed_locally(what, why, local);
    }
    // The library reports all failed listings alike, so the server's own code is needed.
    let (code, advice) = match (element(&said, "Code"), error) {
        (Some("NoSuchBucket" | "ContainerNotFound"), _) => (
            Code::NotFound,
            "Check the name of the bucket and the endpoint, or create the bucket first",
        ),
        (Some("QuotaExceeded" | "XMinioStorageFull"), _) => (
            Code::NoSpace,
            "Free some space there, or raise the quota of the bucket; then try again",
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
    // Azure adds lines with an id and a time.
    parts.extend(element(said, "Message").and_then(|it| it.lines().next()));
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
    use std::time::Duration;

    use object_store::limit::LimitStore;
    use object_store::memory::InMemory;
    use object_store::throttle::{ThrottleConfig, ThrottledStore};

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
            ("AuthorizationFailure", Code::Denied),
            ("QuotaExceeded", Code::NoSpace),
            ("SlowDown", Code::Unavailable),
        ] {
            let said = format!(
                "status: <?xml?><Error><Code>{name}</Code><Message>no\nTime:1</Message></Error>"
            );
            let error = Error::Generic {
                store: "S3",
                source: said.into(),
            };
            let refusal = failed(String::new(), &error);
            assert_eq!(refusal.code(), code);
            let proves_nothing = matches!(name, "NoSuchBucket" | "SlowDown");
            assert_eq!(is_refused(&error), !proves_nothing, "{name}");
            let end = format!("status: {name}: no");
            assert!(refusal.get().why.ends_with(&end), "{refusal}");
        }
    }

    #[tokio::test]
    async fn every_listed_file_can_be_read_and_lost_and_found_is_not_listed() {
        let (env, dir) = (Env::real(), tempfile::tempdir().unwrap());
        let target = Target::Directory(dir.path().into());
        let store = Store::open(&env, &target, IfMissing::Create).await.unwrap();
        for name in [LOST_AND_FOUND, "packs"] {
            fs::create_dir(dir.path().join(name)).unwrap();
        }
        fs::write(dir.path().join("lost+found/12"), "x").unwrap();
        assert_eq!(store.any_file().await.unwrap(), None);

        let names = ["ARCHIVE~", "packs/größe"];
        for name in names {
            fs::write(dir.path().join(name), "x").unwrap();
            assert!(store.get(name, None).await.unwrap().is_some(), "{name}");
        }
        let listed = store.list("").await.unwrap();
        let listed: Vec<String> = listed.into_iter().map(|it| it.name).collect();
        assert_eq!(listed, names);
    }

    #[tokio::test]
    async fn a_request_that_is_not_polled_does_not_block_others() {
        let (env, pause) = (Env::real(), Duration::from_millis(5));
        let slow = ThrottleConfig {
            wait_get_per_call: pause,
            wait_put_per_call: pause,
            ..ThrottleConfig::default()
        };
        // The only permit stands for the lock of the credentials.
        let objects = LimitStore::new(ThrottledStore::new(InMemory::new(), slow), 1);
        let store = Store::new(&env, "s3://bucket".parse().unwrap(), Arc::new(objects));
        let mut ahead = Box::pin(futures::future::join3(
            store.get("a", None),
            store.size("a"),
            store.create("b", Vec::new()),
        ));
        assert!(futures::poll!(&mut ahead).is_pending());
        let other = env.timeout(Duration::from_secs(60), store.size("a")).await;
        assert_eq!(other.unwrap().unwrap(), None);
    }

    #[test]
    fn an_empty_directory_is_closed_to_other_users() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join(LOST_AND_FOUND)).unwrap();
        fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o755)).unwrap();
        directory(dir.path(), IfMissing::Create).unwrap();
        let mode = fs::metadata(dir.path()).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o750);
    }
}

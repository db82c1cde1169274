//! Reads files of this machine (`file:///a/b`) in the same form as files of a cluster.
use super::contents::not_there;
use super::location::Parts;
use super::{Complaint, ShellResult, uri};
use bytes::Bytes;
use dfs_cli::call::Call;
use dfs_cli::glob::{self, Names, Part, Pattern};
use dfs_cli::quote;
use dfs_env::Env;
use dfs_file_commands::local;
use dfs_fs::{Entry, Kind, Usage};
use futures::stream::{self, StreamExt};
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::{self, File, Metadata};
use std::io::{self, Read, Seek, SeekFrom};
use std::ops::Range;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The bytes read at once: enough to make the switch to a blocking thread cheap.
const PART_BYTES: u64 = 1 << 20;

#[derive(Clone)]
pub(super) struct LocalPath {
    /// The path as the user gave it.
    pub(super) shown: String,
    pub(super) path: PathBuf,
    env: Env,
}

/// Returns the files that `word` means, which may be a pattern. `path` is the parsed word.
///
/// # Errors
/// If nothing matches.
pub(super) async fn meant(call: &Call, word: &[u8], path: PathBuf) -> ShellResult<Vec<LocalPath>> {
    let shown = uri::shown(word);
    let here = |shown, path| LocalPath {
        shown,
        path,
        env: call.env.clone(),
    };
    let bytes = path.as_os_str().as_bytes();
    let names: Vec<&[u8]> = bytes
        .split(|b| *b == b'/')
        .filter(|n| !n.is_empty())
        .collect();
    let patterns = match call.options.literal || !glob::is_pattern(bytes) || path.exists() {
        true => None,
        // As in a shell, an invalid pattern is a name, with all its brackets.
        false => Pattern::parse_all(&names.join(&b'/'), glob::Stars::OneLevel).ok(),
    };
    let Some(patterns) = patterns else {
        return Ok(vec![here(shown, path)]);
    };
    let only = patterns.first().filter(|_| patterns.len() == 1);
    let found: BTreeSet<PathBuf> = match only.and_then(Pattern::literal) {
        Some(literal) => [Path::new("/").join(OsStr::from_bytes(&literal))].into(),
        None => {
            call.env
                .blocking(move || patterns.iter().flat_map(matches).collect())
                .await
        }
    };
    if found.is_empty() {
        return Err(Complaint::absent(&shown));
    }
    let found = found.into_iter().map(|path| {
        let below_root = path.as_os_str().as_bytes();
        here(uri::shown_found(word, &below_root[1..]), path)
    });
    Ok(found.collect())
}

/// Returns the matches in the order of their names. A directory that cannot be read has no matches.
fn matches(pattern: &Pattern) -> Vec<PathBuf> {
    let mut found = vec![PathBuf::from("/")];
    for part in &pattern.parts {
        found = match part {
            Part::Name(name) => {
                let below = found
                    .iter()
                    .map(|above| above.join(OsStr::from_bytes(name)));
                below
                    .filter(|path| path.symlink_metadata().is_ok())
                    .collect()
            }
            Part::Pattern(names) => below(&found, Some(names)),
            // In HDFS, `**` matches only one level.
            Part::AnyDepth => below(&found, None),
        };
    }
    found
}

fn below(directories: &[PathBuf], names: Option<&Names>) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for directory in directories {
        let listed = fs::read_dir(directory).into_iter().flatten().flatten();
        let matching = listed
            .filter(|entry| names.is_none_or(|names| names.matches(entry.file_name().as_bytes())));
        let mut matching: Vec<PathBuf> = matching.map(|entry| entry.path()).collect();
        matching.sort();
        found.append(&mut matching);
    }
    found
}

impl LocalPath {
    fn failed(&self) -> impl Fn(io::Error) -> Complaint + use<> {
        let shown = self.shown.clone();
        move |error| not_there(OsStr::new(&shown), &error)
    }

    /// Returns the entry to which a link leads.
    pub(super) async fn stat(&self) -> ShellResult<Entry> {
        let path = self.path.clone();
        let stat = move || -> io::Result<Entry> { Ok(entry_of(&path, &fs::metadata(&path)?)) };
        self.env.blocking(stat).await.map_err(self.failed())
    }

    /// Returns `None` if there is nothing, or if a file is in the place of a directory.
    pub(super) async fn find(&self) -> ShellResult<Option<Entry>> {
        let path = self.path.clone();
        let find = move || match fs::metadata(&path) {
            Ok(metadata) => Ok(Some(entry_of(&path, &metadata))),
            Err(e) => match e.kind() {
                io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => Ok(None),
                _ => Err(e),
            },
        };
        self.env.blocking(find).await.map_err(self.failed())
    }

    /// Returns the entries of a directory. Links in it stay links.
    pub(super) async fn list(&self) -> ShellResult<Vec<Entry>> {
        let path = self.path.clone();
        let list = move || entries(&path);
        self.env.blocking(list).await.map_err(self.failed())
    }

    pub(super) async fn usage(&self) -> ShellResult<Usage> {
        let path = self.path.clone();
        let add_up = move || -> io::Result<Usage> {
            let mut usage = Usage::default();
            let root = entry_of(&path, &fs::metadata(&path)?);
            usage.add(&root);
            let mut todo = Vec::from_iter(root.is_directory().then_some(path));
            while let Some(directory) = todo.pop() {
                for entry in entries(&directory)? {
                    usage.add(&entry);
                    if entry.is_directory() {
                        todo.push(directory.join(OsStr::from_bytes(&entry.name)));
                    }
                }
            }
            Ok(usage)
        };
        self.env.blocking(add_up).await.map_err(self.failed())
    }

    pub(super) fn join(&self, name: &[u8]) -> LocalPath {
        LocalPath {
            shown: uri::shown_below(&self.shown, &quote::shown(name)),
            path: self.path.join(OsStr::from_bytes(name)),
            env: self.env.clone(),
        }
    }

    pub(super) fn name(&self) -> &[u8] {
        self.path.file_name().unwrap_or_default().as_bytes()
    }

    pub(super) async fn read(&self, range: Option<Range<u64>>) -> ShellResult<Parts> {
        let (path, range) = (self.path.clone(), range.unwrap_or(0..u64::MAX));
        let open = move || -> io::Result<io::Take<File>> {
            let mut file = File::open(path)?;
            if range.start > 0 {
                file.seek(SeekFrom::Start(range.start))?; // a pipe can only be read from its start
            }
            Ok(file.take(range.end.saturating_sub(range.start)))
        };
        let file = self.env.blocking(open).await.map_err(self.failed())?;
        let (env, failed) = (self.env.clone(), self.failed());
        let parts = stream::try_unfold((env, file, failed), |(env, mut file, failed)| async move {
            let read = move || {
                let mut part = Vec::new();
                let read = (&mut file).take(PART_BYTES).read_to_end(&mut part);
                read.map(|_| (Bytes::from(part), file))
            };
            let (part, file) = env.blocking(read).await.map_err(&failed)?;
            Ok((!part.is_empty()).then_some((part, (env, file, failed))))
        });
        Ok(parts.boxed())
    }
}

/// Sorted by name.
fn entries(directory: &Path) -> io::Result<Vec<Entry>> {
    let listed = fs::read_dir(directory)?.map(|entry| {
        let path = entry?.path();
        Ok(entry_of(&path, &path.symlink_metadata()?))
    });
    let mut entries = listed.collect::<io::Result<Vec<Entry>>>()?;
    entries.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(entries)
}

fn entry_of(path: &Path, metadata: &Metadata) -> Entry {
    let kind = match metadata.file_type() {
        kind if kind.is_dir() => Kind::Directory,
        kind if kind.is_symlink() => Kind::Symlink,
        _ => Kind::File,
    };
    let name = path.file_name().unwrap_or_default().as_bytes();
    Entry {
        inode: metadata.ino(),
        parent: 0,
        name: Bytes::copy_from_slice(name),
        kind,
        mode: metadata.mode() & 0o7777,
        uid: metadata.uid(),
        gid: metadata.gid(),
        mtime_ns: local::mtime_ns(path, metadata),
        atime_ns: local::mtime_ns(path, metadata),
        size: metadata.len(),
        lsn: 0,
        log_time_us: 0,
        crc32c: 0,
        extents: 0,
        links: metadata.nlink(),
        children: 0,
        subdirectories: None,
        hole_bytes: 0,
        link_target: Bytes::new(),
        content: None,
        capabilities: Vec::new(),
        xattrs: Vec::new(),
        acl: None,
        default_acl: None,
        special: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_files_of_this_machine() {
        let directory = tempfile::tempdir().expect("a directory");
        let at = |name: &str| directory.path().join(name);
        for name in ["one", "two"] {
            fs::create_dir(at(name)).expect("made");
            fs::write(at(name).join("a.txt"), "a").expect("written");
        }
        fs::write(at("b.txt"), "b").expect("written");
        let found = |pattern: &str| {
            let pattern = at(pattern);
            let path = &pattern.as_os_str().as_bytes()[1..];
            matches(&Pattern::parse(path).expect("a pattern"))
        };
        assert_eq!(found("*/a.txt"), [at("one/a.txt"), at("two/a.txt")]);
        assert_eq!(found("{b,one}*"), [at("b.txt"), at("one")]);
        assert!(found("none/*").is_empty());
    }
}

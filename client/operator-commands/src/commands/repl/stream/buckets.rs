//! Warns of what a stream does to buckets of S3. A failed read only omits its warning.
use super::address_in;
use crate::bucket_traces::{is_in_bucket, way_up};
use bytes::Bytes;
use dfs_cli::call::Call;
use dfs_cli::quote::for_shell;
use dfs_fs::{Address, Code, Fs, ObjectAddress, Refusal, StreamEnd, When};
use dfs_wire::objects::names::{Area, HiddenPath, hidden_key_below};
use dfs_wire::objects::{LIFECYCLE, behind};
use dfs_wire::shards::overlap;
use dfs_wire::v1::{self, object_request::Wanted};
use futures::future::join_all;
use std::collections::BTreeSet;

/// A stream's directory may be the root of a gateway. So many of its entries are checked, each with one request.
const ENTRIES_MAX: u32 = 256;
/// The objects that are named as not sent. One line shows all of them.
pub(super) const UNSENT_MAX: usize = 10;

/// A directory with settings of a bucket.
struct Bucket {
    shown: String,
    /// Its name in the directory of the stream; empty if it is that directory, or above it.
    name: Bytes,
    /// The directory of the stream lies inside it.
    is_above: bool,
    has_lifecycle: bool,
    has_lock: bool,
    has_versions: bool,
    owner: u32,
}

pub(super) async fn warn(call: &Call, ends: [&StreamEnd; 2], is_two_way: bool) {
    let mut buckets = [Vec::new(), Vec::new()];
    for (end, found) in ends.into_iter().zip(&mut buckets) {
        *found = Box::pin(buckets_of(end)).await;
        if found.iter().any(|it| it.is_above) || Box::pin(is_in_bucket(&end.fs, &end.top)).await {
            call.messages.note(&format!(
                "warning: {} seems to lie inside a bucket. The stream sends no earlier versions, and only reports keys that are \
                 not paths, such as p//a, or a beside a/b\n  do: if S3 writes there, replicate the whole bucket instead",
                shown(end, &end.top)
            ));
        }
    }
    warn_of_settings(call, ends, &buckets, is_two_way);
    Box::pin(warn_of_owners(call, ends, &buckets)).await;
    let [of_source, of_target] = &buckets;
    for one in of_source.iter().filter(|it| is_two_way && it.has_lifecycle) {
        let is_rival = |it: &&Bucket| it.has_lifecycle && overlap(&one.name, &it.name);
        if let Some(other) = of_target.iter().find(is_rival) {
            call.messages.note(&format!(
                "warning: the buckets {} and {} both have lifecycle rules. A rule can judge by outdated tags, and remove an \
                 object in both clusters\n  do: keep the rules only in the bucket in which objects are tagged",
                one.shown, other.shown
            ));
        }
    }
}

/// Warns of buckets of this end that were made or changed after the stream. `other` is opened only if there are such.
pub(super) async fn warn_again(
    call: &Call,
    own: &StreamEnd,
    other: impl Future<Output = Option<StreamEnd>>,
    is_two_way: bool,
) {
    let mut here = Box::pin(buckets_of(own)).await;
    here.retain(|it| it.has_versions || it.has_lock);
    if here.is_empty() {
        return;
    }
    let Some(other) = other.await else { return };
    let partner = async |mut bucket: Bucket| {
        let at = other.top.join(&bucket.name).ok()?;
        match with_settings(&other, at, bucket.name.clone()).await {
            Err(refusal) if refusal.code() != Code::NotFound => {
                bucket.has_versions = false; // the partner may have versioning too, so only a lock is named
                Some((bucket, None))
            }
            found => Some((bucket, found.ok().flatten())),
        }
    };
    let pairs = join_all(here.into_iter().map(partner)).await;
    let (here, there): (Vec<_>, Vec<_>) = pairs.into_iter().flatten().unzip();
    let there = there.into_iter().flatten().collect();
    warn_of_settings(call, [own, &other], &[here, there], is_two_way);
}

/// Warns of object lock, and of versioning at one end.
fn warn_of_settings(
    call: &Call,
    ends: [&StreamEnd; 2],
    buckets: &[Vec<Bucket>; 2],
    is_two_way: bool,
) {
    for bucket in buckets.iter().flatten().filter(|it| it.has_lock) {
        call.messages.note(&format!(
            "warning: the bucket {} has object lock. Objects arrive without their locks, and a change of a locked object can \
             stop the stream\n  do: use a mirror instead; see dfsctl repl create mirror --help",
            bucket.shown
        ));
    }
    let [of_source, of_target] = buckets;
    for (these, others, other_end) in [
        (of_source, of_target, ends[1]),
        (of_target, of_source, ends[0]),
    ] {
        for bucket in these.iter().filter(|it| !it.is_above) {
            let partner = others
                .iter()
                .find(|it| !it.is_above && it.name == bucket.name);
            if bucket.has_versions && !partner.is_some_and(|it| it.has_versions) {
                warn_of_versioning(call, bucket, other_end, is_two_way);
            }
        }
    }
}

fn warn_of_versioning(call: &Call, bucket: &Bucket, other_end: &StreamEnd, is_two_way: bool) {
    let Ok(other) = other_end.top.join(&bucket.name) else {
        return;
    };
    let result = match is_two_way {
        true => "A put or a deletion there then removes a version in both clusters",
        false => "The two buckets then keep or list different versions",
    };
    call.messages.note(&format!(
        "warning: the bucket {} has versioning, but {} does not, and a stream does not send that setting. {result}\n  \
         do: enable versioning in both buckets before they are used",
        bucket.shown, shown(other_end, &other)
    ));
}

/// Owners are sent as numbers, and the directories of keys have no permissions for other users.
async fn warn_of_owners(call: &Call, ends: [&StreamEnd; 2], buckets: &[Vec<Bucket>; 2]) {
    let mut named = BTreeSet::new();
    for (these, other_end) in buckets.iter().zip([ends[1], ends[0]]) {
        for bucket in these
            .iter()
            .filter(|it| !it.is_above && named.insert(&it.name))
        {
            let Ok(at) = other_end.top.join(&bucket.name) else {
                continue;
            };
            let found = Box::pin(other_end.fs.stat(&at, When::Head)).await;
            if let Some(other) = found
                .ok()
                .map(|it| it.uid)
                .filter(|uid| *uid != bucket.owner)
            {
                call.messages.note(&format!(
                    "warning: the bucket {} belongs to uid {}, and {} to uid {other}. A stream sends owners as numbers, so an \
                     owner may be unable to change the keys below a prefix that has arrived\n  \
                     do: give both buckets to users with the same uid",
                    bucket.shown, bucket.owner, shown(other_end, &at)
                ));
            }
        }
    }
}

fn shown(end: &StreamEnd, at: &Address) -> String {
    for_shell(&address_in(&end.profile, at.path()))
}

/// Returns the first objects below `top` that a bucket above it stores in `.s3`, each as its bucket and its key (FS-F21).
pub(super) async fn unsent_objects(fs: &Fs, top: &Address) -> Vec<String> {
    let mut objects = Vec::new();
    for bucket in way_up(top).skip(1) {
        let keys = Box::pin(hidden_keys(fs, &bucket, top)).await;
        objects.extend(keys.iter().flatten().map(|key| format!("{top}/{key}")));
    }
    objects.truncate(UNSENT_MAX);
    objects
}

/// Returns the first hidden keys of a bucket that are below `top`, each from there on. `NotFound`: it has none at all.
async fn hidden_keys(fs: &Fs, bucket: &Address, top: &Address) -> Result<Vec<String>, Refusal> {
    let prefix = String::from_utf8_lossy(&top.path()[bucket.path().len() + 1..]);
    // The names have the order of the keys, and the dot is the byte before the slash.
    let before = HiddenPath::of(Area::Keys, &format!("{prefix}."));
    let first = HiddenPath::of(Area::Keys, &format!("{prefix}/"));
    let area = bucket.join(first.directories.join(&b'/'))?;
    let (mut due, mut keys) = (vec![(area, behind(&before.stem), first.stem)], Vec::new());
    while keys.len() < UNSENT_MAX
        && let Some((directory, after, stem)) = due.pop()
    {
        let listed = Box::pin(fs.list(&directory, When::Head, &after, UNSENT_MAX as u32)).await?;
        for entry in listed
            .value
            .entries
            .iter()
            .filter(|it| it.name.starts_with(&stem))
        {
            let at = directory.join(&entry.name)?;
            match entry.is_directory() {
                // A long key continues in it.
                true => due.push((at, Vec::new(), Vec::new())),
                false => keys.extend(hidden_key_below(top.path(), at.path())),
            }
        }
    }
    Ok(keys)
}

/// Returns the buckets with settings at the directory of the stream, above it, and directly in it.
async fn buckets_of(end: &StreamEnd) -> Vec<Bucket> {
    let listed = Box::pin(end.fs.list(&end.top, When::Head, b"", ENTRIES_MAX)).await;
    let entries = listed.into_iter().flat_map(|page| page.value.entries);
    let directories = entries.filter(|it| it.is_directory());
    let inside = directories.filter_map(|it| Some((end.top.join(&it.name).ok()?, it.name)));
    let all = way_up(&end.top).map(|at| (at, Bytes::new())).chain(inside);
    let found = join_all(all.map(|(at, name)| with_settings(end, at, name))).await;
    found.into_iter().flatten().flatten().collect()
}

async fn with_settings(
    end: &StreamEnd,
    bucket: Address,
    name: Bytes,
) -> Result<Option<Bucket>, Refusal> {
    let key = String::new();
    let at = ObjectAddress { bucket, key };
    let page = Box::pin(end.fs.objects(&at, When::Head, Wanted::Settings(true))).await;
    let page = page?.value;
    let has_versions = page.versioning() != v1::Versioning::Off;
    let Some(entry) = page.file else {
        return Ok(None);
    };
    let mut ruled = entry.ruled.iter().flat_map(|it| &it.directories);
    let has_lock =
        ruled.any(|it| it.above == 0 && it.rules.unwrap_or_default().object_lock.is_some());
    Ok((has_lock || !entry.xattrs.is_empty()).then(|| Bucket {
        shown: shown(end, &at.bucket),
        name,
        is_above: at.bucket.path().len() < end.top.path().len(),
        has_lifecycle: entry.xattrs.iter().any(|it| it.name == LIFECYCLE),
        has_lock,
        has_versions,
        owner: entry.attr.unwrap_or_default().uid,
    }))
}

//! Answers the requests that read objects, uploads and buckets.
use super::names::{self, Area, KeyPath};
use super::{Bucket, Entries, Spot, Version, listing};
use crate::permit::{Rights, Who};
use crate::read::{At, stat_located};
use crate::state::keys;
use crate::state::rows::Versioned;
use crate::state::values::DirectoryValue;
use crate::state::walk::{Operation, store_failed};
use bytes::Bytes;
use dfs_wire::objects::{self, KEY_BYTES_MAX, PARTS_MAX};
use dfs_wire::v1::object_request::Wanted;
use dfs_wire::v1::request::Op;
use dfs_wire::{Code, Refusal, v1};

/// The answer to a request for objects.
pub(crate) struct ObjectsRead {
    pub(crate) page: v1::ObjectPage,
    /// As in `permit::Looked`.
    pub(crate) is_moved: bool,
}

impl Entries for At<'_> {
    fn names(&self, from: Vec<u8>, to: Vec<u8>, most: usize) -> Result<Vec<Bytes>, Refusal> {
        let mut names = Vec::new();
        for row in self.scan(&from, &to).take(most) {
            let (key, _) = row.map_err(store_failed)?;
            names.push(Bytes::copy_from_slice(keys::name_of(&key)));
        }
        Ok(names)
    }

    fn has_no_entries(&self, tree: u64, directory: u64) -> Result<bool, Refusal> {
        let own = self.row::<DirectoryValue>(Versioned::Namespace, &keys::own(tree, directory));
        let own = own.map_err(store_failed)?;
        Ok(own.is_none_or(|own| own.value.children == 0))
    }
}

/// Returns true if the rows that the request needs are often in memory.
pub(crate) fn reads_few_rows(request: &v1::ObjectRequest) -> bool {
    !matches!(
        request.wanted,
        Some(Wanted::List(_) | Wanted::Ages(_) | Wanted::Parts(_))
    )
}

/// Returns the action and the path that the audit stream shows, if the request reads objects.
pub(crate) fn read_by(op: &Op) -> Option<(&'static str, v1::Path)> {
    match op {
        Op::Objects(request) => {
            let path = objects::shown_path(request.bucket.as_ref(), &request.key);
            Some((verb_of(request), path))
        }
        // The record of a copy does not name its source.
        Op::Mutate(mutate) => {
            let Some(v1::mutate::Op::ChangeObject(op)) = &mutate.op else {
                return None;
            };
            let Some(v1::change_object::Change::Put(put)) = &op.change else {
                return None;
            };
            let Some(v1::put_object::Source::CopyOf(from)) = &put.source else {
                return None;
            };
            let bucket = v1::Path {
                path: from.bucket.clone(),
                ..v1::Path::default()
            };
            Some(("copy", objects::shown_path(Some(&bucket), &from.key)))
        }
        _ => None,
    }
}

fn verb_of(request: &v1::ObjectRequest) -> &'static str {
    match &request.wanted {
        Some(Wanted::Get(get)) if get.content_offset.is_some() => "read",
        Some(Wanted::List(_) | Wanted::Ages(_) | Wanted::Parts(_)) => "list",
        _ => "stat",
    }
}

/// `view` is not used, because `at` is already the requested state.
pub(crate) fn read(
    at: At<'_>,
    who: Option<Who<'_>>,
    request: &v1::ObjectRequest,
) -> Result<ObjectsRead, Refusal> {
    let (verb, key) = (verb_of(request), &request.key[..]);
    let path = &objects::shown_path(request.bucket.as_ref(), key);
    let operation = Operation { verb, path };
    let Some(wanted) = request
        .wanted
        .as_ref()
        .filter(|_| key.len() <= KEY_BYTES_MAX)
    else {
        let why = "the key is too long, or this build does not know the question";
        return Err(Refusal::new(Code::Invalid, "the request is not valid", why));
    };
    // A gateway needs the rules for CORS before it knows the user.
    let who = who.filter(|who| !(who.is_gateway() && matches!(wanted, Wanted::Settings(_))));
    let who = match (who, wanted) {
        (Some(who), Wanted::Ages(_)) => who.need_gateway(operation).map(|()| None)?,
        _ => who,
    };
    let head = At::head(at.snapshot);
    let rights = who.map(|who| match at.lsn < head.lsn {
        true => Rights::new(&at, who, operation).of_the_past(at.lsn, &head),
        false => Rights::new(&at, who, operation),
    });
    let bucket = Bucket::open(&at, rights, operation, request.bucket.as_ref())?;
    let mut read = ObjectsRead {
        page: v1::ObjectPage::default(),
        is_moved: false,
    };
    match wanted {
        Wanted::Get(asked) => get(&bucket, key, asked, &mut read)?,
        Wanted::List(asked) => read.page = listing::page(&bucket, key, asked, false)?,
        Wanted::Ages(asked) => {
            bucket.need_rules()?;
            read.page = listing::page(&bucket, key, asked, true)?;
            read.page.file = Some(settings(&bucket)?);
        }
        Wanted::Parts(asked) => read.page.objects = parts(&bucket, key, asked)?,
        Wanted::Settings(_) => read.page.file = Some(settings(&bucket)?),
        Wanted::Policy(_) => read.page.file = Some(policy(&bucket, key)?),
    }
    read.page.set_versioning(bucket.versioning());
    Ok(read)
}

fn entry(
    bucket: &Bucket<'_, At<'_>>,
    spot: &Spot,
    request: v1::StatRequest,
) -> Result<v1::Entry, Refusal> {
    let request = v1::StatRequest {
        path: Some(bucket.operation.path.clone()),
        ..request
    };
    let located = spot.located(bucket.tree());
    stat_located(*bucket.state, &request, located, spot.row.clone())
}

fn get(
    bucket: &Bucket<'_, At<'_>>,
    key: &str,
    asked: &v1::GetObject,
    read: &mut ObjectsRead,
) -> Result<(), Refusal> {
    let path = KeyPath::of(key);
    let above = bucket.descend(&path)?;
    let mut found = bucket.version(&path, &above, asked.version)?;
    if let Some(number) = asked.version.filter(|_| found.is_none()) {
        let behind = bucket.behind_marker(&path, &above, number)?;
        found = behind.as_ref().map(Version::implied_marker);
    }
    let Some(found) = found else {
        return Ok(());
    };
    if !found.info.is_delete_marker {
        read.is_moved = bucket.need_read(&found.spot)?;
        let part = asked.content_offset.map(|offset| v1::ContentPart {
            offset,
            ..v1::ContentPart::default()
        });
        let request = v1::StatRequest {
            with_content: part.is_some(),
            part,
            reads_patches: true,
            codecs: asked.codecs,
            ..v1::StatRequest::default()
        };
        read.page.file = Some(entry(bucket, &found.spot, request)?);
    }
    let order = found.order();
    read.page.objects = vec![found.describe(key.to_owned(), order)];
    Ok(())
}

fn parts(
    bucket: &Bucket<'_, At<'_>>,
    key: &str,
    asked: &v1::ListParts,
) -> Result<Vec<v1::Object>, Refusal> {
    let Some(upload) = bucket.upload(key, asked.upload)? else {
        return Ok(Vec::new());
    };
    let directory = upload.spot.inode();
    let mut all = vec![upload.describe(key.to_owned(), asked.upload)];
    let first = names::part(asked.after.min(PARTS_MAX) + 1);
    let (from, to) = keys::names_from(bucket.tree(), directory, &first);
    let most = asked.limit.min(PARTS_MAX) as usize;
    for name in bucket.state.names(from, to, most)? {
        let number = std::str::from_utf8(&name).ok();
        let number = number.and_then(|text| text.parse::<u64>().ok());
        if let (Some(number), Some(spot)) = (number, bucket.child(directory, &name)?) {
            let part = Version::new(Vec::new(), spot, Some(Area::Uploads));
            all.push(part.describe(String::new(), number));
        }
    }
    Ok(all)
}

fn settings(bucket: &Bucket<'_, At<'_>>) -> Result<v1::Entry, Refusal> {
    let request = v1::StatRequest {
        with_rules: true,
        ..v1::StatRequest::default()
    };
    let mut entry = entry(bucket, &bucket.root, request)?;
    let xattrs = bucket.root.entry().xattrs.iter();
    let settings = xattrs.filter(|xattr| xattr.name.starts_with(objects::SETTINGS.as_bytes()));
    entry.xattrs = settings.cloned().collect();
    Ok(entry)
}

fn policy(bucket: &Bucket<'_, At<'_>>, key: &str) -> Result<v1::Entry, Refusal> {
    let above = bucket.descend(&KeyPath::of(key))?;
    bucket.need_change(&above, None)?;
    let request = v1::StatRequest {
        with_policy: true,
        ..v1::StatRequest::default()
    };
    entry(bucket, bucket.deepest(&above), request)
}

//! Lists objects, versions and uploads. The materializer sorts them and finds the common prefixes (FOLD-O1).
use crate::details::{etag, id_of, timestamp, version_of};
use crate::errors::{Answer, invalid};
use crate::presign::escaped;
use crate::visit::Visit;
use dfs_env::hex;
use dfs_wire::objects::{self, PAGE_OBJECTS_MAX, id_text, version_text};
use dfs_wire::v1::object_request::Wanted;
use dfs_wire::v1::{self, ObjectSet};
use s3s::{S3Request, S3Result, dto};

const STANDARD: &str = "STANDARD";

/// The parameters of a listing.
pub(super) struct Listing {
    bucket: String,
    set: ObjectSet,
    prefix: String,
    delimiter: String,
    limit: u32,
    is_encoded: bool,
}

#[derive(Default)]
pub(super) struct Listed {
    pub(super) objects: Vec<v1::Object>,
    prefixes: Vec<String>,
    pub(super) is_truncated: bool,
}

/// Takes a [`Listing`] from the input of an operation.
macro_rules! listing {
    ($input:expr, $set:expr, $limit:expr) => {
        Listing {
            prefix: $input.prefix.clone().unwrap_or_default(),
            delimiter: $input.delimiter.clone().unwrap_or_default(),
            is_encoded: is_encoded($input.encoding_type.as_ref())?,
            ..Listing::whole(&$input.bucket, $set, limit_of($limit)?)
        }
    };
}

fn is_encoded(encoding: Option<&dto::EncodingType>) -> S3Result<bool> {
    match encoding.map(dto::EncodingType::as_str) {
        None => Ok(false),
        Some("url") => Ok(true),
        Some(_) => Err(invalid("The only encoding type is url.")),
    }
}

fn limit_of(asked: Option<i32>) -> S3Result<u32> {
    let limit = asked.map_or(Ok(PAGE_OBJECTS_MAX), u32::try_from);
    Ok(limit
        .map_err(|_| invalid("The size of a page cannot be negative."))?
        .min(PAGE_OBJECTS_MAX))
}

impl Listing {
    pub(super) fn whole(bucket: &str, set: ObjectSet, limit: u32) -> Listing {
        Listing {
            bucket: bucket.to_owned(),
            set,
            prefix: String::new(),
            delimiter: String::new(),
            limit,
            is_encoded: false,
        }
    }

    /// Returns the position after a marker. `order` is the last one of its key that is skipped; `None`: all are.
    fn after(&self, marker: Option<&str>, order: Option<u64>) -> Option<v1::ObjectPosition> {
        let marker = marker.filter(|it| !it.is_empty())?.as_bytes();
        let (key, order) = match objects::common_prefix(marker, &self.prefix, &self.delimiter) {
            Some(common) => (objects::behind(common), 0),
            None => (
                marker.to_vec(),
                order.map_or(u64::MAX, |it| it.saturating_add(1)),
            ),
        };
        Some(v1::ObjectPosition {
            key: key.into(),
            order,
        })
    }

    fn shown(&self, key: &str) -> String {
        match self.is_encoded {
            true => escaped(key),
            false => key.to_owned(),
        }
    }

    fn shown_delimiter(&self) -> Option<String> {
        (!self.delimiter.is_empty()).then(|| self.shown(&self.delimiter))
    }

    fn shown_prefixes(&self, listed: &Listed) -> Vec<dto::CommonPrefix> {
        let prefix = |it: &String| dto::CommonPrefix {
            prefix: Some(self.shown(it)),
        };
        listed.prefixes.iter().map(prefix).collect()
    }
}

impl Listed {
    /// Returns the last key or prefix of a page that is not the last.
    fn marker(&self) -> Option<&str> {
        let key = self.objects.last().map(|it| it.key.as_str());
        key.max(self.prefixes.last().map(String::as_str))
            .filter(|_| self.is_truncated)
    }

    /// Returns the object that is this marker.
    fn marked(&self) -> Option<&v1::Object> {
        self.objects
            .last()
            .filter(|it| Some(it.key.as_str()) == self.marker())
    }
}

fn version_id(object: &v1::Object) -> String {
    version_text(object.info.as_ref().map_or(0, |info| info.version))
}

impl Visit {
    /// Fills one page. The materializer returns a short one if it had to skip much.
    pub(super) async fn list(
        &self,
        listing: &Listing,
        mut from: Option<v1::ObjectPosition>,
    ) -> S3Result<Listed> {
        let at = self.address(&listing.bucket, &listing.prefix)?;
        let (mut listed, mut limit) = (Listed::default(), listing.limit);
        loop {
            let asked = v1::ListObjects {
                set: listing.set.into(),
                delimiter: listing.delimiter.clone(),
                from,
                limit,
            };
            let page = self.ask(&at, Wanted::List(asked)).await?.value;
            limit = limit.saturating_sub((page.objects.len() + page.prefixes.len()) as u32);
            listed.objects.extend(page.objects);
            listed.prefixes.extend(page.prefixes);
            from = page.next;
            if from.is_none() || limit == 0 {
                listed.is_truncated = from.is_some() && listing.limit > 0;
                return Ok(listed);
            }
        }
    }

    fn contents(&self, listing: &Listing, listed: &Listed, with_owner: bool) -> Vec<dto::Object> {
        let shown = |object: &v1::Object| dto::Object {
            e_tag: object.info.as_ref().and_then(|info| etag(&info.etag)),
            key: Some(listing.shown(&object.key)),
            last_modified: Some(timestamp(object.mtime_ns)),
            owner: with_owner.then(|| self.owner(object.uid)),
            size: Some(object.size.cast_signed()),
            storage_class: Some(dto::ObjectStorageClass::from_static(STANDARD)),
            ..dto::Object::default()
        };
        listed.objects.iter().map(shown).collect()
    }

    pub(super) async fn list_objects(
        &self,
        request: S3Request<dto::ListObjectsInput>,
    ) -> Answer<dto::ListObjectsOutput> {
        let input = request.input;
        let listing = listing!(input, ObjectSet::Current, input.max_keys);
        let listed = self
            .list(&listing, listing.after(input.marker.as_deref(), None))
            .await?;
        self.xml_answer(dto::ListObjectsOutput {
            name: Some(input.bucket),
            // Clients do not decode the prefix in this version of the listing.
            prefix: Some(listing.prefix.clone()),
            marker: Some(listing.shown(input.marker.as_deref().unwrap_or_default())),
            max_keys: Some(listing.limit.cast_signed()),
            is_truncated: Some(listed.is_truncated),
            contents: Some(self.contents(&listing, &listed, true)),
            common_prefixes: Some(listing.shown_prefixes(&listed)),
            delimiter: listing.shown_delimiter(),
            next_marker: listed.marker().map(|it| listing.shown(it)),
            encoding_type: input.encoding_type,
            ..dto::ListObjectsOutput::default()
        })
    }

    /// A token is the last key or prefix of the page before, so every gateway can continue a listing.
    pub(super) async fn list_objects_v2(
        &self,
        request: S3Request<dto::ListObjectsV2Input>,
    ) -> Answer<dto::ListObjectsV2Output> {
        let input = request.input;
        let listing = listing!(input, ObjectSet::Current, input.max_keys);
        let marker = match input.continuation_token.as_deref() {
            None | Some("") => input.start_after.clone(),
            Some(token) => {
                let marker = hex::decode(token).and_then(|it| String::from_utf8(it).ok());
                Some(marker.ok_or_else(|| invalid("The continuation token is not valid."))?)
            }
        };
        let listed = self
            .list(&listing, listing.after(marker.as_deref(), None))
            .await?;
        self.xml_answer(dto::ListObjectsV2Output {
            name: Some(input.bucket),
            prefix: Some(listing.shown(&listing.prefix)),
            max_keys: Some(listing.limit.cast_signed()),
            key_count: Some((listed.objects.len() + listed.prefixes.len()) as i32),
            continuation_token: input.continuation_token,
            is_truncated: Some(listed.is_truncated),
            next_continuation_token: listed.marker().map(|it| hex::encode(it.as_bytes())),
            contents: Some(self.contents(&listing, &listed, input.fetch_owner == Some(true))),
            common_prefixes: Some(listing.shown_prefixes(&listed)),
            delimiter: listing.shown_delimiter(),
            encoding_type: input.encoding_type,
            start_after: input.start_after.map(|it| listing.shown(&it)),
            ..dto::ListObjectsV2Output::default()
        })
    }

    async fn after_version(
        &self,
        listing: &Listing,
        key: Option<&str>,
        id: Option<&str>,
    ) -> S3Result<Option<v1::ObjectPosition>> {
        let (key, version) = match (key, version_of(id.filter(|id| !id.is_empty()))?) {
            (Some(key), Some(version)) => (key, version),
            (None, Some(_)) => {
                return Err(invalid(
                    "A marker for a version needs a marker for its key.",
                ));
            }
            (key, None) => return Ok(listing.after(key, None)),
        };
        if version != 0 {
            return Ok(listing.after(Some(key), Some(!version)));
        }
        // The client has made the marker from the id "null". If that version is gone, the key is listed from its beginning.
        let get = v1::GetObject {
            version: Some(0),
            ..v1::GetObject::default()
        };
        let page = self
            .ask(&self.address(&listing.bucket, key)?, Wanted::Get(get))
            .await?;
        Ok(listing.after(
            Some(key),
            Some(page.objects.first().map_or(0, |it| it.order)),
        ))
    }

    pub(super) async fn list_object_versions(
        &self,
        request: S3Request<dto::ListObjectVersionsInput>,
    ) -> Answer<dto::ListObjectVersionsOutput> {
        let input = request.input;
        let listing = listing!(input, ObjectSet::Versions, input.max_keys);
        let from = self.after_version(
            &listing,
            input.key_marker.as_deref(),
            input.version_id_marker.as_deref(),
        );
        let listed = self.list(&listing, from.await?).await?;
        let (mut versions, mut are_markers) = (Vec::new(), Vec::new());
        for object in &listed.objects {
            let stored = Some(object.info.clone().unwrap_or_default());
            let stored = stored.as_ref().filter(|it| !it.is_delete_marker);
            are_markers.push(stored.is_none());
            versions.push(dto::ObjectVersion {
                e_tag: stored.and_then(|it| etag(&it.etag)),
                is_latest: Some(object.is_latest),
                key: Some(listing.shown(&object.key)),
                last_modified: Some(timestamp(object.mtime_ns)),
                owner: Some(self.owner(object.uid)),
                size: stored.map(|_| object.size.cast_signed()),
                storage_class: stored
                    .map(|_| dto::ObjectVersionStorageClass::from_static(STANDARD)),
                version_id: Some(version_id(object)),
                ..dto::ObjectVersion::default()
            });
        }
        self.are_markers.get_or_init(|| are_markers);
        self.xml_answer(dto::ListObjectVersionsOutput {
            common_prefixes: Some(listing.shown_prefixes(&listed)),
            delimiter: listing.shown_delimiter(),
            encoding_type: input.encoding_type,
            is_truncated: Some(listed.is_truncated),
            key_marker: Some(listing.shown(input.key_marker.as_deref().unwrap_or_default())),
            max_keys: Some(listing.limit.cast_signed()),
            name: Some(input.bucket),
            next_key_marker: listed.marker().map(|it| listing.shown(it)),
            // This is the id, except for the version "null", whose place must outlast its deletion.
            next_version_id_marker: listed.marked().map(|it| id_text(!it.order)),
            prefix: Some(listing.shown(&listing.prefix)),
            version_id_marker: Some(input.version_id_marker.unwrap_or_default()),
            versions: Some(versions),
            ..dto::ListObjectVersionsOutput::default()
        })
    }

    pub(super) async fn list_multipart_uploads(
        &self,
        request: S3Request<dto::ListMultipartUploadsInput>,
    ) -> Answer<dto::ListMultipartUploadsOutput> {
        let input = request.input;
        let listing = listing!(input, ObjectSet::Uploads, input.max_uploads);
        let order = input.upload_id_marker.as_deref().and_then(id_of);
        let listed = self
            .list(&listing, listing.after(input.key_marker.as_deref(), order))
            .await?;
        let shown = |upload: &v1::Object| dto::MultipartUpload {
            initiated: Some(timestamp(upload.mtime_ns)),
            initiator: Some(self.initiator(upload.uid)),
            key: Some(listing.shown(&upload.key)),
            owner: Some(self.owner(upload.uid)),
            storage_class: Some(dto::StorageClass::from_static(STANDARD)),
            upload_id: Some(id_text(upload.order)),
            ..dto::MultipartUpload::default()
        };
        self.xml_answer(dto::ListMultipartUploadsOutput {
            bucket: Some(input.bucket),
            common_prefixes: Some(listing.shown_prefixes(&listed)),
            delimiter: listing.shown_delimiter(),
            encoding_type: input.encoding_type,
            is_truncated: Some(listed.is_truncated),
            key_marker: Some(listing.shown(input.key_marker.as_deref().unwrap_or_default())),
            max_uploads: Some(listing.limit.cast_signed()),
            next_key_marker: listed.marker().map(|it| listing.shown(it)),
            next_upload_id_marker: listed.marked().map(|it| id_text(it.order)),
            prefix: Some(listing.shown(&listing.prefix)),
            upload_id_marker: Some(input.upload_id_marker.unwrap_or_default()),
            uploads: Some(listed.objects.iter().map(shown).collect()),
            ..dto::ListMultipartUploadsOutput::default()
        })
    }
}

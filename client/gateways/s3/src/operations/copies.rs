//! Copies an object by reference. The bytes pass the gateway only for a new checksum, for a part of an upload, for a
//! source that is replaced again and again, and if source and target are used with the permissions of different users.
use super::locks::lock_headers;
use super::reads::Conditions;
use super::writes::new_version;
use crate::authorize::{Asked, actions, check_owner};
use crate::checksums::{self, Algorithm, with_fields};
use crate::details::{self, etag, said, timestamp, version_of};
use crate::errors::{Answer, error, invalid, lacking, no_such_key, unmet_condition};
use crate::incoming::{Incoming, Purpose};
use crate::visit::{Found, Visit};
use bytes::Bytes;
use dfs_fs::ObjectAddress;
use dfs_wire::objects::version_text;
use dfs_wire::v1;
use dfs_wire::v1::change_object::Change;
use hyper::HeaderMap;
use prost::Message;
use s3s::dto::{self, ETagCondition};
use s3s::{S3ErrorCode, S3Request, S3Response, S3Result};
use std::ops::Range;

/// The source may be replaced between its lookup and the copy. The last attempt reads its bytes, which stay the same.
const ATTEMPTS_MAX: u32 = 4;

struct Source {
    /// Reads the source. Its bucket has its own policy.
    visit: Box<Visit>,
    bucket: String,
    at: ObjectAddress,
    version: Option<u64>,
    conditions: Conditions,
}

impl Source {
    fn is(&self, to: &ObjectAddress) -> bool {
        self.has_key_of(to) && self.version.is_none()
    }

    fn has_key_of(&self, to: &ObjectAddress) -> bool {
        self.at.bucket == to.bucket && self.at.key == to.key
    }

    /// Returns whether the copy takes the place of its source. A version with a number stays beside its copy.
    async fn is_replaced_by_copy(&self, to: &ObjectAddress, found: &Found) -> S3Result<bool> {
        if !self.has_key_of(to) || self.version != Some(0) {
            return Ok(self.is(to));
        }
        match found.page.versioning() {
            v1::Versioning::Off => Ok(true),
            v1::Versioning::Enabled => Ok(false),
            v1::Versioning::Suspended => match self.visit.find(to, None, None).await {
                Err(it) if *it.code() == S3ErrorCode::NoSuchKey => Ok(false),
                current => Ok(current?.info.version == 0),
            },
        }
    }
}

/// A copy onto itself must not bring back the bytes or tags that were replaced since it was found.
fn if_unchanged(found: &Found, asked: Option<v1::ObjectCondition>) -> v1::ObjectCondition {
    let mut condition = asked.unwrap_or_else(|| v1::ObjectCondition {
        if_match: Some(found.info.etag.clone()),
        ..v1::ObjectCondition::default()
    });
    condition.if_order = Some(found.object.order);
    condition.if_tags = Some(found.info.tags.clone());
    condition
}

/// Takes the [`Conditions`] for the source from the input of a copy.
macro_rules! conditions {
    ($input:expr) => {
        Conditions {
            if_match: $input.copy_source_if_match.take(),
            if_none_match: $input.copy_source_if_none_match.take(),
            if_modified_since: $input.copy_source_if_modified_since.take(),
            if_unmodified_since: $input.copy_source_if_unmodified_since.take(),
        }
    };
}

/// How a copy differs from its source.
struct Changes {
    details: Option<v1::ObjectDetails>,
    tags: Option<Bytes>,
    algorithm: Option<Algorithm>,
}

impl Changes {
    fn asked(input: &mut dto::CopyObjectInput) -> S3Result<Changes> {
        let mut changes = Changes {
            details: None,
            tags: None,
            algorithm: Algorithm::asked(input.checksum_algorithm.as_ref())?,
        };
        let directive = input.metadata_directive.as_ref();
        if replaces(directive.map(dto::MetadataDirective::as_str))? {
            changes.details = Some(said!(input).checked()?);
        }
        let directive = input.tagging_directive.as_ref();
        if replaces(directive.map(dto::TaggingDirective::as_str))? {
            changes.tags = Some(details::tags_of_header(input.tagging.as_deref())?);
        }
        Ok(changes)
    }

    fn check_not_same(&self, source: &Source, to: &ObjectAddress) -> S3Result {
        if source.is(to) && self.details.is_none() && self.algorithm.is_none() {
            let message =
                "A copy of an object to itself must replace its metadata or its checksum.";
            return Err(error(S3ErrorCode::InvalidRequest, message));
        }
        Ok(())
    }
}

fn replaces(directive: Option<&str>) -> S3Result<bool> {
    match directive {
        None | Some("COPY") => Ok(false),
        Some("REPLACE") => Ok(true),
        Some(_) => Err(invalid("A directive must be COPY or REPLACE.")),
    }
}

/// Reads the conditions for the target of a copy. `s3s` would ignore one that is empty.
fn condition_of(headers: &HeaderMap) -> S3Result<Option<v1::ObjectCondition>> {
    let parse = |name: &str| {
        let parsed = headers
            .get(name)
            .map(|it| ETagCondition::parse_http_header(it.as_bytes()));
        parsed
            .transpose()
            .map_err(|_| invalid(format!("The header {name} is not valid.")))
    };
    Ok(details::condition(
        parse("if-match")?.as_ref(),
        parse("if-none-match")?.as_ref(),
    ))
}

fn source_range(text: Option<&str>, size: u64) -> S3Result<Range<u64>> {
    match text.map(dto::Range::parse) {
        None => Ok(0..size),
        Some(Ok(dto::Range::Int {
            first,
            last: Some(last),
        })) if first <= last => match last < size {
            true => Ok(first..last + 1),
            false => Err(error(
                S3ErrorCode::InvalidRange,
                "The range is outside of the source.",
            )),
        },
        Some(_) => Err(invalid(
            "The range of the source must have the form bytes=FIRST-LAST.",
        )),
    }
}

impl Visit {
    async fn source(
        &self,
        source: &dto::CopySource,
        owner: Option<&str>,
        conditions: Conditions,
    ) -> S3Result<Source> {
        let dto::CopySource::Bucket {
            bucket,
            key,
            version_id,
        } = source
        else {
            return Err(lacking("access points"));
        };
        let asked = Asked {
            action: actions::GET_OBJECT,
            bucket,
            key,
            version: version_id.as_deref(),
            ..Asked::default()
        };
        let visit = self.authorize_part(asked).await?;
        let rules = self.gateway.rules_of(bucket).await?;
        check_owner(&rules, owner.map(str::as_bytes))?;
        Ok(Source {
            visit,
            bucket: bucket.to_string(),
            at: self.address(bucket, key)?,
            version: version_of(version_id.as_deref())?,
            conditions,
        })
    }

    async fn find_source(&self, source: &Source, offset: Option<u64>) -> S3Result<Found> {
        let found = source
            .visit
            .find(&source.at, source.version, offset)
            .await?;
        match source.conditions.is_wanted(&found)? {
            true => Ok(found),
            false => Err(unmet_condition()),
        }
    }

    /// Tags can decide who may read an object. So a copy that keeps them must be allowed to read them, and to set them.
    /// Returns the visit that writes such a copy.
    async fn authorize_tags(
        &self,
        source: &Source,
        tags: &Bytes,
        bucket: &str,
        key: &str,
    ) -> S3Result<Box<Visit>> {
        let version = source.version.map(version_text);
        let reading = Asked {
            action: actions::GET_TAGS,
            bucket: &source.bucket,
            key: &source.at.key,
            version: version.as_deref(),
            ..Asked::default()
        };
        let reader = self.authorize_part(reading).await?;
        // If no policy allows it, the permissions of files decide.
        if !reader
            .client()?
            .fs
            .is_same_client(&source.visit.client()?.fs)
        {
            reader.find(&source.at, source.version, None).await?;
        }
        let writing = Asked {
            action: actions::PUT_OBJECT,
            bucket,
            key,
            tags: Some(tags),
            ..Asked::default()
        };
        self.authorize_part(writing).await
    }

    /// Returns the change that makes the copy, its content unless it is made by reference, and its details.
    async fn copy_of(
        &self,
        source: &Source,
        found: Found,
        to: &ObjectAddress,
        changes: &Changes,
        is_last_attempt: bool,
    ) -> S3Result<(v1::PutObject, Option<v1::Content>, v1::ObjectDetails)> {
        let said = changes
            .details
            .clone()
            .unwrap_or_else(|| found.details.clone());
        let mut details = v1::ObjectDetails {
            headers: said.headers,
            metadata: said.metadata,
            upload: 0,
            origin: v1::ObjectOrigin::Copy.into(),
            ..found.details
        };
        let mut put = v1::PutObject {
            etag: found.info.etag.clone(),
            tags: changes.tags.clone().unwrap_or(found.info.tags),
            ..v1::PutObject::default()
        };
        let mut content = None;
        let (reader, algorithm) = (source.visit.fs()?, Algorithm::of(details.checksum.as_ref()));
        if reader.is_same_client(&self.client()?.fs)
            && changes.algorithm.is_none_or(|it| Some(it) == algorithm)
            && (!is_last_attempt || source.has_key_of(to))
        {
            put.source = Some(v1::put_object::Source::CopyOf(v1::CopiedObject {
                bucket: Bytes::copy_from_slice(source.at.bucket.path()),
                key: source.at.key.clone(),
                version: Some(found.info.version),
                etag: found.info.etag,
            }));
        } else {
            let size = found.object.size;
            let mut incoming =
                Incoming::copied(reader.object_bytes(&source.at, found.page, 0..size), size);
            incoming.algorithm = changes.algorithm.or(algorithm);
            let stored = Box::pin(incoming.store(self, to, Purpose::Object)).await?;
            (put.etag, details.checksum, content) =
                (stored.etag, stored.checksum, Some(stored.content));
            (details.part_sizes, details.part_checksums) = (Vec::new(), Bytes::new());
        }
        put.details = details.encode_to_vec().into();
        Ok((put, content, details))
    }

    pub(super) async fn copy_object(
        &self,
        request: S3Request<dto::CopyObjectInput>,
    ) -> Answer<dto::CopyObjectOutput> {
        let (mut input, condition) = (request.input, condition_of(&request.headers)?);
        let (to, conditions) = (self.address(&input.bucket, &input.key)?, conditions!(input));
        let owner = input.expected_source_bucket_owner.as_deref();
        let source = Box::pin(self.source(&input.copy_source, owner, conditions)).await?;
        let changes = Changes::asked(&mut input)?;
        let lock = lock_headers!(input);
        let lock = self.new_lock(&input.bucket, lock).await?;
        if input.storage_class.is_none() && lock.is_none() {
            changes.check_not_same(&source, &to)?;
        }
        let mut before = None;
        for attempt in 1..=ATTEMPTS_MAX {
            let found = self.find_source(&source, None).await?;
            let mut needed = condition.clone();
            let now = (found.object.order, found.info.clone());
            if Box::pin(source.is_replaced_by_copy(&to, &found)).await? {
                needed = Some(if_unchanged(&found, needed));
            } else if before.replace(now.clone()) == Some(now) {
                // The source has not changed, so the target is what the last attempt lacked.
                return Err(self.missing(&input.bucket, no_such_key()).await);
            }
            let copy_source_version_id = found.version_id();
            let mut with_tags: Option<Box<Visit>> = None;
            if changes.tags.is_none() && !found.info.tags.is_empty() {
                let (tags, bucket) = (&found.info.tags, &input.bucket);
                with_tags =
                    Some(Box::pin(self.authorize_tags(&source, tags, bucket, &to.key)).await?);
            }
            let writer: &Visit = with_tags.as_deref().unwrap_or(self);
            let copy = writer.copy_of(&source, found, &to, &changes, attempt == ATTEMPTS_MAX);
            let (put, content, details) = Box::pin(copy).await?;
            let put = v1::PutObject { lock, ..put };
            let (e_tag, checksum) = (etag(&put.etag), details.checksum.as_ref());
            let done = match writer.change(&to, Change::Put(put), needed, content).await {
                Err(it) if condition.is_none() && *it.code() == S3ErrorCode::PreconditionFailed => {
                    None
                }
                done => done?,
            };
            let Some(done) = done else { continue };
            self.saw(done.lsn);
            let result = dto::CopyObjectResult {
                checksum_type: checksums::kind(checksum),
                e_tag,
                last_modified: Some(timestamp(done.log_time_us.cast_signed() * 1000)),
                ..dto::CopyObjectResult::default()
            };
            return Ok(S3Response::new(dto::CopyObjectOutput {
                copy_object_result: Some(with_fields!(
                    result,
                    checksums::fields(checksum, details.part_sizes.len())
                )),
                copy_source_version_id,
                version_id: new_version(&done),
                ..dto::CopyObjectOutput::default()
            }));
        }
        Err(error(
            S3ErrorCode::SlowDown,
            "The source is replaced too often to be copied.",
        ))
    }

    pub(super) async fn upload_part_copy(
        &self,
        request: S3Request<dto::UploadPartCopyInput>,
    ) -> Answer<dto::UploadPartCopyOutput> {
        let mut input = request.input;
        let (to, conditions) = (self.address(&input.bucket, &input.key)?, conditions!(input));
        let owner = input.expected_source_bucket_owner.as_deref();
        let source = Box::pin(self.source(&input.copy_source, owner, conditions)).await?;
        let found = self.find_source(&source, Some(0)).await?;
        let range = source_range(input.copy_source_range.as_deref(), found.object.size)?;
        let (copy_source_version_id, length) = (found.version_id(), range.end - range.start);
        let incoming = Incoming::copied(
            source
                .visit
                .fs()?
                .object_bytes(&source.at, found.page, range),
            length,
        );
        let (text, checksum) =
            Box::pin(self.store_part(&to, &input.upload_id, input.part_number, incoming)).await?;
        let result = dto::CopyPartResult {
            e_tag: etag(&text),
            last_modified: Some(timestamp(self.gateway.env.wall_us().cast_signed() * 1000)),
            ..dto::CopyPartResult::default()
        };
        Ok(S3Response::new(dto::UploadPartCopyOutput {
            copy_part_result: Some(with_fields!(
                result,
                checksums::fields(checksum.as_ref(), 0)
            )),
            copy_source_version_id,
            ..dto::UploadPartCopyOutput::default()
        }))
    }
}

//! Puts, deletes and tags objects. Each change of a key is one record.
use super::locks::lock_headers;
use crate::authorize::{Asked, actions};
use crate::checksums::{self, Algorithm, take_fields, with_fields};
use crate::details::{self, OBJECT_TAGS_MAX, etag, said, version_of};
use crate::errors::{Answer, error, lacking, no_such_bucket, no_such_key};
use crate::http::form::FILE_NAME;
use crate::http::screen;
use crate::incoming::{Incoming, Purpose};
use crate::lifecycle::Subject;
use crate::visit::Visit;
use bytes::Bytes;
use dfs_wire::objects::{KEY_BYTES_MAX, ObjectDone, version_text};
use dfs_wire::v1;
use dfs_wire::v1::change_object::Change;
use futures::stream::{self, StreamExt};
use hyper::Method;
use prost::Message;
use s3s::{S3ErrorCode, S3Request, S3Response, S3Result, dto};
use std::sync::atomic::Ordering;

const DELETED_TOGETHER_MAX: usize = 1000;
/// Half of the changes that one session can have in flight.
const DELETED_AT_ONCE: usize = 32;

/// Returns the id of a new version. The version "null" is not reported.
pub(super) fn new_version(done: &ObjectDone) -> Option<String> {
    (done.number != 0).then(|| version_text(done.number))
}

/// The fields of a form get the checks that headers get before `s3s`.
fn check_form(input: &dto::PutObjectInput) -> S3Result {
    let grants = [
        &input.grant_full_control,
        &input.grant_read,
        &input.grant_read_acp,
        &input.grant_write_acp,
    ];
    let is_encrypted =
        input.server_side_encryption.is_some() || input.sse_customer_algorithm.is_some();
    if input.object_lock_mode.is_some() || input.object_lock_legal_hold_status.is_some() {
        return Err(lacking("fields for object lock in a form"));
    }
    let fields = [
        (
            "x-amz-acl",
            input.acl.as_ref().map(dto::ObjectCannedACL::as_str),
        ),
        (
            "x-amz-storage-class",
            input.storage_class.as_ref().map(dto::StorageClass::as_str),
        ),
        (
            "x-amz-grant-",
            grants.into_iter().find_map(Option::as_deref),
        ),
        ("x-amz-server-side-encryption", is_encrypted.then_some("")),
    ];
    let mut given = fields
        .into_iter()
        .filter_map(|(name, value)| Some((name, value?)));
    given.try_for_each(|(name, value)| screen::feature(name, value))?;
    match (1..=KEY_BYTES_MAX).contains(&input.key.len()) {
        true => Ok(()),
        false => Err(error(
            S3ErrorCode::InvalidArgument,
            "The key is empty or too long.",
        )),
    }
}

impl Visit {
    async fn authorize_form(&self, input: &dto::PutObjectInput) -> S3Result {
        let tags = details::tags_of_header(input.tagging.as_deref())?;
        let asked = Asked {
            action: actions::PUT_OBJECT,
            bucket: &input.bucket,
            key: &input.key,
            version: None,
            tags: Some(&tags),
            acl: input.acl.as_ref().map(dto::ObjectCannedACL::as_str),
        };
        self.authorize(asked).await
    }

    /// The client gets this XML only if its form asks for status 201.
    fn write_form_answer(&self, input: &dto::PutObjectInput, etag: &str) -> S3Result {
        let (bucket, key) = (&input.bucket, &input.key);
        let location = &format!("/{bucket}/{key}");
        self.write_xml(&dto::PostResponse {
            location,
            bucket,
            key,
            etag,
        })
    }

    /// Also answers forms.
    pub(super) async fn put_object(
        &self,
        request: S3Request<dto::PutObjectInput>,
    ) -> Answer<dto::PutObjectOutput> {
        let (mut input, mut headers) = (request.input, request.headers);
        if request.method == Method::POST {
            let file_name = self.file_name.get().map_or("", String::as_str);
            input.key = input.key.replace(FILE_NAME, file_name);
            input.tagging = self.form_tags.get().cloned().or(input.tagging.take());
            check_form(&input)?;
            Box::pin(self.authorize_form(&input)).await?;
            // They describe the form, and not its file.
            headers.clear();
        }
        let at = self.address(&input.bucket, &input.key)?;
        let mut details = said!(input).checked()?;
        if request.method == Method::POST {
            details.set_origin(v1::ObjectOrigin::Form);
        }
        let tags = details::tags_of_header(input.tagging.as_deref())?;
        let lock = lock_headers!(input);
        let lock = self.new_lock(&input.bucket, lock).await?;
        let (body, fields) = (input.body.take(), take_fields!(input));
        let md5 = input.content_md5.as_deref();
        let mut incoming = Incoming::sent(body, &headers, request.trailing_headers, md5, fields)?;
        incoming.algorithm = incoming
            .algorithm
            .or(Algorithm::asked(input.checksum_algorithm.as_ref())?);
        let stored = Box::pin(incoming.store(self, &at, Purpose::Object)).await?;
        details.checksum = stored.checksum;
        let subject = Subject {
            key: &input.key,
            size: stored.content.size,
            tags: &tags,
        };
        let put = v1::PutObject {
            etag: stored.etag.clone(),
            tags: tags.clone(),
            details: details.encode_to_vec().into(),
            source: None,
            lock,
        };
        let condition = details::condition(input.if_match.as_ref(), input.if_none_match.as_ref());
        let Some(done) = self
            .change(&at, Change::Put(put), condition, Some(stored.content))
            .await?
        else {
            return Err(self.missing(&input.bucket, no_such_key()).await);
        };
        if request.method == Method::POST {
            self.write_form_answer(&input, &stored.etag)?;
        }
        let expiration = self
            .expiration(&input.bucket, &subject, done.log_time_us)
            .await;
        let output = dto::PutObjectOutput {
            expiration,
            checksum_type: checksums::kind(details.checksum.as_ref()),
            e_tag: etag(&stored.etag),
            version_id: new_version(&done),
            ..dto::PutObjectOutput::default()
        };
        Ok(S3Response::new(with_fields!(
            output,
            checksums::fields(details.checksum.as_ref(), 0)
        )))
    }

    async fn delete(
        &self,
        bucket: &str,
        object: &dto::ObjectIdentifier,
        bypasses_governance: bool,
    ) -> S3Result<dto::DeletedObject> {
        let version = version_of(object.version_id.as_deref())?;
        let condition = v1::ObjectCondition {
            if_match: object.e_tag.as_ref().map(|it| it.value().to_owned()),
            if_size: object.size.map(i64::cast_unsigned),
            if_mtime_s: object.last_modified_time.as_ref().map(details::seconds_of),
            ..v1::ObjectCondition::default()
        };
        let condition = Some(condition).filter(|it| *it != v1::ObjectCondition::default());
        let (at, delete) = (
            self.address(bucket, &object.key)?,
            Change::Delete(v1::DeleteObject {
                version,
                bypasses_governance,
            }),
        );
        let done = self
            .change(&at, delete, condition, None)
            .await?
            .ok_or_else(no_such_bucket)?;
        Ok(dto::DeletedObject {
            delete_marker: done.is_delete_marker.then_some(true),
            delete_marker_version_id: done.is_delete_marker.then(|| version_text(done.number)),
            key: Some(object.key.clone()),
            version_id: object.version_id.clone(),
        })
    }

    pub(super) async fn delete_object(
        &self,
        request: S3Request<dto::DeleteObjectInput>,
    ) -> Answer<dto::DeleteObjectOutput> {
        let input = request.input;
        let object = dto::ObjectIdentifier {
            e_tag: input
                .if_match
                .and_then(|it| etag(&details::condition_text(&it))),
            key: input.key,
            last_modified_time: input.if_match_last_modified_time,
            size: input.if_match_size,
            version_id: input.version_id,
        };
        let bypasses = input.bypass_governance_retention == Some(true);
        let deleted = self.delete(&input.bucket, &object, bypasses).await?;
        Ok(S3Response::new(dto::DeleteObjectOutput {
            delete_marker: deleted.delete_marker,
            version_id: deleted.version_id.or(deleted.delete_marker_version_id),
            ..dto::DeleteObjectOutput::default()
        }))
    }

    /// Policies decide about each key of a request for many.
    async fn delete_if_allowed(
        &self,
        bucket: &str,
        object: &dto::ObjectIdentifier,
        bypasses_governance: bool,
    ) -> S3Result<dto::DeletedObject> {
        let asked = Asked {
            action: actions::DELETE_OBJECT,
            bucket,
            key: &object.key,
            version: object.version_id.as_deref(),
            ..Asked::default()
        };
        let part = self.authorize_part(asked).await?;
        let deleted = part.delete(bucket, object, bypasses_governance).await;
        self.saw(part.lsn.load(Ordering::Relaxed));
        deleted
    }

    pub(super) async fn delete_objects(
        &self,
        request: S3Request<dto::DeleteObjectsInput>,
    ) -> Answer<dto::DeleteObjectsOutput> {
        let (bucket, asked) = (request.input.bucket, request.input.delete);
        let bypasses = request.input.bypass_governance_retention == Some(true);
        if asked.objects.len() > DELETED_TOGETHER_MAX {
            let message = format!("A request can delete {DELETED_TOGETHER_MAX} objects.");
            return Err(error(S3ErrorCode::MalformedXML, message));
        }
        let mut deletions = Vec::new();
        for object in &asked.objects {
            deletions.push(futures::FutureExt::boxed(
                self.delete_if_allowed(&bucket, object, bypasses),
            ));
        }
        let results: Vec<_> = stream::iter(deletions)
            .buffered(DELETED_AT_ONCE)
            .collect()
            .await;
        let (mut deleted, mut errors) = (Vec::new(), Vec::new());
        for (object, result) in asked.objects.iter().zip(results) {
            match result {
                Ok(done) => deleted.push(done),
                Err(error) if *error.code() == S3ErrorCode::NoSuchBucket => return Err(error),
                Err(error) => errors.push(dto::Error {
                    code: Some(error.code().as_str().to_owned()),
                    key: Some(object.key.clone()),
                    message: error.message().map(str::to_owned),
                    version_id: object.version_id.clone(),
                }),
            }
        }
        self.xml_answer(dto::DeleteObjectsOutput {
            deleted: (asked.quiet != Some(true)).then_some(deleted),
            errors: Some(errors),
            ..dto::DeleteObjectsOutput::default()
        })
    }

    /// Returns the id of the version.
    async fn tag(
        &self,
        bucket: &str,
        key: &str,
        version: Option<&str>,
        tags: Bytes,
    ) -> S3Result<Option<String>> {
        let (at, version) = (self.address(bucket, key)?, version_of(version)?);
        // A policy has allowed this only for the tags that it has seen.
        let condition = self.judged_tags.get().map(|judged| v1::ObjectCondition {
            if_tags: Some(judged.clone()),
            ..v1::ObjectCondition::default()
        });
        match self
            .change(
                &at,
                Change::Tag(v1::TagObject { version, tags }),
                condition,
                None,
            )
            .await?
        {
            Some(done) => Ok(done.is_versioned.then(|| version_text(done.number))),
            None => Err(match self.find(&at, version, None).await {
                Err(missing) if *missing.code() != S3ErrorCode::AccessDenied => missing,
                _ if self.judged_tags.get().is_some() => error(
                    S3ErrorCode::SlowDown,
                    "The tags have changed since the policy has seen them.",
                ),
                found => found.err().unwrap_or_else(no_such_key),
            }),
        }
    }

    pub(super) async fn put_object_tagging(
        &self,
        request: S3Request<dto::PutObjectTaggingInput>,
    ) -> Answer<dto::PutObjectTaggingOutput> {
        let input = request.input;
        let tags = details::stored_tags(input.tagging.tag_set, OBJECT_TAGS_MAX)?;
        let asked = Asked {
            action: actions::PUT_TAGS,
            bucket: &input.bucket,
            key: &input.key,
            version: input.version_id.as_deref(),
            tags: Some(&tags),
            acl: None,
        };
        Box::pin(self.authorize(asked)).await?;
        let version_id = self
            .tag(&input.bucket, &input.key, input.version_id.as_deref(), tags)
            .await?;
        Ok(S3Response::new(dto::PutObjectTaggingOutput { version_id }))
    }

    pub(super) async fn delete_object_tagging(
        &self,
        request: S3Request<dto::DeleteObjectTaggingInput>,
    ) -> Answer<dto::DeleteObjectTaggingOutput> {
        let input = request.input;
        let version_id = self
            .tag(
                &input.bucket,
                &input.key,
                input.version_id.as_deref(),
                Bytes::new(),
            )
            .await?;
        Ok(S3Response::new(dto::DeleteObjectTaggingOutput {
            version_id,
        }))
    }
}

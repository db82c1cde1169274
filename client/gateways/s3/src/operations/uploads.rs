//! Uploads in parts. Each part is committed before it is acknowledged, so any gateway can complete the upload.
use super::locks::lock_headers;
use super::writes::new_version;
use crate::checksums::{self, Algorithm, take_fields, with_fields};
use crate::details::{self, etag, id_of, said, timestamp};
use crate::errors::{Answer, error, invalid, lacking, no_such_bucket, no_such_key};
use crate::incoming::{Incoming, Purpose};
use crate::presign::escaped;
use crate::visit::{Visit, details_of};
use dfs_env::hex;
use dfs_fs::{ObjectAddress, Seen};
use dfs_wire::limits::FILE_BYTES_MAX;
use dfs_wire::objects::{ObjectDone, PARTS_MAX, id_text};
use dfs_wire::v1;
use dfs_wire::v1::change_object::Change;
use dfs_wire::v1::object_request::Wanted;
use md5::{Digest, Md5};
use prost::Message;
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result, dto};

/// Every part but the last has at least this size, as in S3.
const PART_BYTES_MIN: u64 = 5 << 20;
/// The checksums of parts are kept with the object up to this length.
const PART_CHECKSUMS_BYTES_MAX: usize = 64 << 10;
const PARTS_LISTED_MAX: i32 = 1000;

/// An upload with some of its parts.
struct Upload {
    number: u64,
    uid: u32,
    info: v1::ObjectInfo,
    details: v1::ObjectDetails,
    parts: Vec<v1::Object>,
}

/// A part that a client wants in the object.
struct Named {
    part: v1::UploadedPart,
    checksum: Option<v1::ObjectChecksum>,
}

fn no_such_upload() -> S3Error {
    error(
        S3ErrorCode::NoSuchUpload,
        "The upload does not exist, or has ended.",
    )
}

fn invalid_part(number: u32) -> S3Error {
    let message = format!("Part {number} does not exist, or has another ETag or checksum.");
    error(S3ErrorCode::InvalidPart, message)
}

/// Returns the checksum that the object will have, without its value.
fn wanted_checksum(
    input: &dto::CreateMultipartUploadInput,
) -> S3Result<Option<v1::ObjectChecksum>> {
    let kind = input.checksum_type.as_ref().map(dto::ChecksumType::as_str);
    let (algorithm, is_composite) =
        match (Algorithm::asked(input.checksum_algorithm.as_ref())?, kind) {
            (None, None) => return Ok(None),
            (Some(Algorithm::Crc64Nvme), None) => (Algorithm::Crc64Nvme, false),
            (Some(it), Some(dto::ChecksumType::FULL_OBJECT)) if it.crc().is_some() => (it, false),
            (Some(it), None | Some(dto::ChecksumType::COMPOSITE)) if it != Algorithm::Crc64Nvme => {
                (it, true)
            }
            _ => {
                return Err(error(
                    S3ErrorCode::InvalidRequest,
                    "The checksum type does not fit the algorithm.",
                ));
            }
        };
    Ok(Some(v1::ObjectChecksum {
        is_composite,
        ..algorithm.checksum(Vec::new())
    }))
}

fn named_parts(list: Option<dto::CompletedMultipartUpload>) -> S3Result<Vec<Named>> {
    let mut named: Vec<Named> = Vec::new();
    for mut part in list.and_then(|it| it.parts).unwrap_or_default() {
        let unknown = [
            &part.checksum_md5,
            &part.checksum_sha512,
            &part.checksum_xxhash3,
            &part.checksum_xxhash64,
            &part.checksum_xxhash128,
        ];
        if unknown.iter().any(|it| it.is_some()) {
            return Err(lacking("this checksum algorithm"));
        }
        let checksum = checksums::of_fields(take_fields!(part))?;
        let number = part.part_number.unwrap_or(0).max(0).cast_unsigned();
        if named.last().is_some_and(|last| last.part.number >= number) {
            return Err(error(
                S3ErrorCode::InvalidPartOrder,
                "The parts must be in the order of their numbers.",
            ));
        }
        let etag = part.e_tag.map(dto::ETag::into_value).unwrap_or_default();
        let part = v1::UploadedPart { number, etag };
        named.push(Named { part, checksum });
    }
    match named.is_empty() {
        true => Err(error(
            S3ErrorCode::MalformedXML,
            "The request names no part.",
        )),
        false => Ok(named),
    }
}

/// Returns the MD5 of the MD5s of the parts, and their number.
fn joined_etag(named: &[Named]) -> String {
    let mut md5 = Md5::new();
    for named in named {
        md5.update(hex::decode(&named.part.etag).unwrap_or_default());
    }
    format!("{}-{}", hex::encode(&md5.finalize()), named.len())
}

/// Compares the parts with those that were uploaded, and returns the details of the object.
fn joined_details(upload: &Upload, named: &[Named]) -> S3Result<v1::ObjectDetails> {
    let (mut details, mut sums) = (upload.details.clone(), Vec::new());
    for Named { part, checksum } in named {
        let at = upload
            .parts
            .binary_search_by_key(&u64::from(part.number), |it| it.order);
        let stored = at.ok().map(|at| &upload.parts[at]);
        let info = stored
            .and_then(|it| it.info.as_ref())
            .filter(|info| info.etag == part.etag);
        let (Some(stored), Some(info)) = (stored, info) else {
            return Err(invalid_part(part.number));
        };
        let computed = details_of(info).checksum;
        checksums::compare(checksum.as_ref(), computed.as_ref())
            .map_err(|_| invalid_part(part.number))?;
        sums.extend_from_slice(&computed.unwrap_or_default().value);
        details.part_sizes.push(stored.size);
    }
    if details
        .part_sizes
        .iter()
        .rev()
        .skip(1)
        .any(|size| *size < PART_BYTES_MIN)
    {
        return Err(error(
            S3ErrorCode::EntityTooSmall,
            "Every part but the last must have at least 5 MiB.",
        ));
    }
    if details.part_sizes.iter().sum::<u64>() > FILE_BYTES_MAX {
        let message = format!("An object has at most {FILE_BYTES_MAX} bytes.");
        return Err(error(S3ErrorCode::EntityTooLarge, message));
    }
    let wanted = details.checksum.take();
    details.checksum =
        wanted.and_then(|wanted| checksums::joined(&wanted, &sums, &details.part_sizes));
    if details.checksum.is_some() && sums.len() <= PART_CHECKSUMS_BYTES_MAX {
        details.part_checksums = sums.into();
    }
    details.upload = upload.number;
    Ok(details)
}

impl Visit {
    async fn find_upload(
        &self,
        at: &ObjectAddress,
        id: &str,
        after: u32,
        limit: u32,
    ) -> S3Result<Upload> {
        let number = id_of(id).unwrap_or(0);
        let asked = v1::ListParts {
            upload: number,
            after,
            limit,
        };
        let mut all = self
            .ask(at, Wanted::Parts(asked))
            .await?
            .value
            .objects
            .into_iter();
        let upload = all.next().ok_or_else(no_such_upload)?;
        let info = upload.info.unwrap_or_default();
        Ok(Upload {
            number,
            uid: upload.uid,
            details: details_of(&info),
            info,
            parts: all.collect(),
        })
    }

    pub(super) async fn create_multipart_upload(
        &self,
        request: S3Request<dto::CreateMultipartUploadInput>,
    ) -> Answer<dto::CreateMultipartUploadOutput> {
        let mut input = request.input;
        let mut details = said!(input).checked()?;
        details.checksum = wanted_checksum(&input)?;
        let lock = lock_headers!(input);
        let lock = self.new_lock(&input.bucket, lock).await?;
        let begin = Change::BeginUpload(v1::BeginUpload {
            tags: details::tags_of_header(input.tagging.as_deref())?,
            lock,
            details: details.encode_to_vec().into(),
        });
        let done = self
            .change(&self.address(&input.bucket, &input.key)?, begin, None, None)
            .await?;
        let mut output = dto::CreateMultipartUploadOutput {
            upload_id: Some(id_text(done.ok_or_else(no_such_bucket)?.number)),
            bucket: Some(input.bucket),
            key: Some(input.key),
            checksum_type: checksums::kind(details.checksum.as_ref()),
            checksum_algorithm: details.checksum.map(|it| it.algorithm.into()),
            ..dto::CreateMultipartUploadOutput::default()
        };
        self.write_xml(&output)?;
        output.key = None;
        Ok(S3Response::new(output))
    }

    /// Returns the ETag and the checksum of the part.
    pub(super) async fn store_part(
        &self,
        at: &ObjectAddress,
        id: &str,
        number: i32,
        mut incoming: Incoming,
    ) -> S3Result<(String, Option<v1::ObjectChecksum>)> {
        let number = u32::try_from(number)
            .ok()
            .filter(|it| (1..=PARTS_MAX).contains(it));
        let number = number
            .ok_or_else(|| invalid(format!("The number of a part is from 1 to {PARTS_MAX}.")))?;
        let upload = self.find_upload(at, id, 0, 0).await?;
        if let Some(wanted) = Algorithm::of(upload.details.checksum.as_ref())
            && *incoming.algorithm.get_or_insert(wanted) != wanted
        {
            let message = format!("The checksums of this upload must be {}.", wanted.name());
            return Err(error(S3ErrorCode::InvalidRequest, message));
        }
        let stored = Box::pin(incoming.store(self, at, Purpose::Part)).await?;
        let details = v1::ObjectDetails {
            checksum: stored.checksum,
            ..v1::ObjectDetails::default()
        };
        let part = Change::PutPart(v1::PutPart {
            upload: upload.number,
            number,
            etag: stored.etag.clone(),
            details: details.encode_to_vec().into(),
        });
        self.change(at, part, None, Some(stored.content))
            .await?
            .ok_or_else(no_such_upload)?;
        Ok((stored.etag, details.checksum))
    }

    pub(super) async fn upload_part(
        &self,
        request: S3Request<dto::UploadPartInput>,
    ) -> Answer<dto::UploadPartOutput> {
        let mut input = request.input;
        let at = self.address(&input.bucket, &input.key)?;
        let (body, fields) = (input.body.take(), take_fields!(input));
        let md5 = input.content_md5.as_deref();
        let incoming = Incoming::sent(
            body,
            &request.headers,
            request.trailing_headers,
            md5,
            fields,
        )?;
        let (text, checksum) =
            Box::pin(self.store_part(&at, &input.upload_id, input.part_number, incoming)).await?;
        let output = dto::UploadPartOutput {
            e_tag: etag(&text),
            ..dto::UploadPartOutput::default()
        };
        Ok(S3Response::new(with_fields!(
            output,
            checksums::fields(checksum.as_ref(), 0)
        )))
    }

    pub(super) async fn list_parts(
        &self,
        request: S3Request<dto::ListPartsInput>,
    ) -> Answer<dto::ListPartsOutput> {
        let input = request.input;
        let after = input.part_number_marker.unwrap_or(0).max(0);
        let most = input
            .max_parts
            .unwrap_or(PARTS_LISTED_MAX)
            .clamp(0, PARTS_LISTED_MAX);
        let (at, limit) = (
            self.address(&input.bucket, &input.key)?,
            most.cast_unsigned() + 1,
        );
        let upload = self
            .find_upload(&at, &input.upload_id, after.cast_unsigned(), limit)
            .await?;
        let mut parts = Vec::new();
        for stored in upload.parts.iter().take(most as usize) {
            let info = stored.info.clone().unwrap_or_default();
            let part = dto::Part {
                e_tag: etag(&info.etag),
                last_modified: Some(timestamp(stored.mtime_ns)),
                part_number: Some(stored.order as i32),
                size: Some(stored.size.cast_signed()),
                ..dto::Part::default()
            };
            parts.push(with_fields!(
                part,
                checksums::fields(details_of(&info).checksum.as_ref(), 0)
            ));
        }
        self.xml_answer(dto::ListPartsOutput {
            bucket: Some(input.bucket),
            key: Some(input.key),
            upload_id: Some(input.upload_id),
            checksum_type: checksums::kind(upload.details.checksum.as_ref()),
            checksum_algorithm: upload.details.checksum.map(|it| it.algorithm.into()),
            initiator: Some(self.initiator(upload.uid)),
            owner: Some(self.owner(upload.uid)),
            is_truncated: Some(upload.parts.len() > parts.len()),
            max_parts: Some(most),
            part_number_marker: Some(after),
            next_part_number_marker: Some(
                parts.last().and_then(|it| it.part_number).unwrap_or(after),
            ),
            parts: Some(parts),
            storage_class: Some(dto::StorageClass::from_static(dto::StorageClass::STANDARD)),
            ..dto::ListPartsOutput::default()
        })
    }

    pub(super) fn initiator(&self, uid: u32) -> dto::Initiator {
        let dto::Owner { display_name, id } = self.owner(uid);
        dto::Initiator { display_name, id }
    }

    /// Returns the details and the version of the object, or `None` if something that it needs does not exist.
    async fn join(
        &self,
        at: &ObjectAddress,
        input: &mut dto::CompleteMultipartUploadInput,
        named: Vec<Named>,
    ) -> S3Result<Option<(v1::ObjectDetails, Option<String>)>> {
        let upload = match self.find_upload(at, &input.upload_id, 0, PARTS_MAX).await {
            Err(error) if *error.code() == S3ErrorCode::NoSuchUpload => return Ok(None),
            upload => upload?,
        };
        let (number, tags, etag) = (upload.number, upload.info.tags.clone(), joined_etag(&named));
        let parts = named.iter().map(|it| it.part.clone()).collect();
        let details = self
            .gateway
            .env
            .blocking(move || joined_details(&upload, &named))
            .await?;
        checksums::compare(
            checksums::of_fields(take_fields!(input))?.as_ref(),
            details.checksum.as_ref(),
        )?;
        let size: u64 = details.part_sizes.iter().sum();
        if input
            .mpu_object_size
            .is_some_and(|said| said != size.cast_signed())
        {
            return Err(error(
                S3ErrorCode::InvalidRequest,
                format!("The parts have {size} bytes."),
            ));
        }
        let put = Change::Put(v1::PutObject {
            etag,
            tags,
            details: details.encode_to_vec().into(),
            source: Some(v1::put_object::Source::PartsOf(v1::UploadedParts {
                upload: number,
                parts,
                may_take_steps: true,
            })),
            // The lock of the upload applies.
            lock: None,
        });
        let condition = details::condition(input.if_match.as_ref(), input.if_none_match.as_ref());
        let done = Box::pin(self.put_in_steps(at, put, condition)).await?;
        Ok(done.map(|done| (details, new_version(&done))))
    }

    /// Repeats the request until the cluster has joined all parts. A later completion continues one that was cut off.
    async fn put_in_steps(
        &self,
        at: &ObjectAddress,
        put: Change,
        condition: Option<v1::ObjectCondition>,
    ) -> S3Result<Option<Seen<ObjectDone>>> {
        let mut joined_bytes = 0;
        loop {
            let done = self
                .change(at, put.clone(), condition.clone(), None)
                .await?;
            let Some(step) = done.as_ref().filter(|done| done.value.is_unfinished) else {
                return Ok(done);
            };
            if step.value.number <= joined_bytes {
                let message = "Another request has replaced a part, or completes the upload with other parts.";
                return Err(error(S3ErrorCode::SlowDown, message));
            }
            joined_bytes = step.value.number;
        }
    }

    /// A client that has lost the answer asks again, and then finds the object that the upload has made.
    /// `unmet`: the refusal of a condition, which that object may have caused.
    async fn joined_before(
        &self,
        at: &ObjectAddress,
        input: &dto::CompleteMultipartUploadInput,
        etag: &str,
        unmet: Option<S3Error>,
    ) -> S3Result<(v1::ObjectDetails, Option<String>)> {
        let id = &input.upload_id;
        let found = match self.find(at, None, None).await {
            Err(failure) if failure.status_code().is_some_and(|it| it.is_server_error()) => {
                return Err(failure);
            }
            found => found,
        };
        if let Ok(found) = &found
            && Some(found.details.upload) == id_of(id)
            && found.info.etag == etag
        {
            return Ok((found.details.clone(), found.version_id()));
        }
        if let Some(unmet) = unmet {
            return Err(unmet);
        }
        self.find_upload(at, id, 0, 0).await?;
        Err(match found {
            Err(_) if input.if_match.is_some() => no_such_key(),
            _ => error(
                S3ErrorCode::InvalidPart,
                "A part was replaced while the upload was completed.",
            ),
        })
    }

    pub(super) async fn complete_multipart_upload(
        &self,
        request: S3Request<dto::CompleteMultipartUploadInput>,
    ) -> Answer<dto::CompleteMultipartUploadOutput> {
        let mut input = request.input;
        let at = self.address(&input.bucket, &input.key)?;
        let named = named_parts(input.multipart_upload.take())?;
        let text = joined_etag(&named);
        let (details, version_id) = match Box::pin(self.join(&at, &mut input, named)).await {
            Ok(Some(joined)) => joined,
            Err(it) if *it.code() != S3ErrorCode::PreconditionFailed => return Err(it),
            other => Box::pin(self.joined_before(&at, &input, &text, other.err())).await?,
        };
        let checksum = details.checksum.as_ref();
        let output = dto::CompleteMultipartUploadOutput {
            location: Some(format!("/{}/{}", input.bucket, escaped(&input.key))),
            bucket: Some(input.bucket),
            key: Some(input.key),
            checksum_type: checksums::kind(checksum),
            e_tag: etag(&text),
            version_id,
            ..dto::CompleteMultipartUploadOutput::default()
        };
        let mut output = with_fields!(
            output,
            checksums::fields(checksum, details.part_sizes.len())
        );
        self.write_xml(&output)?;
        output.key = None;
        Ok(S3Response::new(output))
    }

    pub(super) async fn abort_multipart_upload(
        &self,
        request: S3Request<dto::AbortMultipartUploadInput>,
    ) -> Answer<dto::AbortMultipartUploadOutput> {
        let input = request.input;
        let (at, upload) = (
            self.address(&input.bucket, &input.key)?,
            id_of(&input.upload_id).unwrap_or(0),
        );
        match self
            .change(
                &at,
                Change::AbortUpload(v1::AbortUpload { upload }),
                None,
                None,
            )
            .await?
        {
            Some(_) => Ok(S3Response::new(dto::AbortMultipartUploadOutput::default())),
            None => Err(self.missing(&input.bucket, no_such_upload()).await),
        }
    }
}

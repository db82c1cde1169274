//! Converts between the forms of S3 and those that are stored: ids, times, ETags, conditions, metadata and tags.
use crate::errors::{error, invalid};
use bytes::Bytes;
use dfs_wire::objects::{NULL_ID, id_text};
use dfs_wire::quotas::RETAINED_UNTIL_US_MAX;
use dfs_wire::v1;
use hyper::header::{HeaderName, HeaderValue};
use prost::Message;
use s3s::dto::{self, ETag, ETagCondition, Timestamp, TimestampFormat};
use s3s::{S3ErrorCode, S3Result, xml};
use std::time::{Duration, UNIX_EPOCH};

/// The names and values of the metadata and headers of an object. S3 allows 2 KiB of metadata.
const METADATA_BYTES_MAX: usize = 8 << 10;
pub(crate) const OBJECT_TAGS_MAX: usize = 10;
pub(crate) const BUCKET_TAGS_MAX: usize = 50;
const TAG_NAME_CHARACTERS_MAX: usize = 128;
const TAG_VALUE_CHARACTERS_MAX: usize = 256;

/// Reads the id of a version or an upload.
pub(crate) fn id_of(text: &str) -> Option<u64> {
    let number = u64::from_str_radix(text, 16).ok()?;
    (number != 0 && id_text(number) == text).then_some(number)
}

pub(crate) fn version_of(text: Option<&str>) -> S3Result<Option<u64>> {
    match text {
        None => Ok(None),
        Some(NULL_ID) => Ok(Some(0)),
        Some(text) => id_of(text)
            .map(Some)
            .ok_or_else(|| invalid("The version id is not valid.")),
    }
}

/// S3 has no times before 1970.
pub(crate) fn timestamp(time_ns: i64) -> Timestamp {
    (UNIX_EPOCH + Duration::from_nanos(time_ns.max(0).cast_unsigned())).into()
}

/// Headers have only whole seconds.
pub(crate) fn whole_seconds(time_ns: i64) -> Timestamp {
    timestamp(time_ns - time_ns.max(0) % 1_000_000_000)
}

fn formatted(time: &Timestamp, format: TimestampFormat) -> String {
    let mut text = Vec::new();
    let _ = time.format(format, &mut text);
    String::from_utf8_lossy(&text).into_owned()
}

pub(crate) fn http_date(time: &Timestamp) -> String {
    formatted(time, TimestampFormat::HttpDate)
}

pub(crate) fn seconds_of(time: &Timestamp) -> i64 {
    let seconds = formatted(time, TimestampFormat::EpochSeconds).parse::<f64>();
    seconds.map_or(-1, |seconds| seconds.floor() as i64)
}

pub(crate) fn iso_date(time: &Timestamp) -> String {
    formatted(time, TimestampFormat::DateTime)
}

/// Rounds to whole milliseconds, because answers show no more.
pub(crate) fn microseconds_of(time: &Timestamp) -> u64 {
    let seconds = formatted(time, TimestampFormat::EpochSeconds).parse::<f64>();
    seconds.map_or(0, |seconds| (seconds * 1000.0).round() as u64 * 1000)
}

pub(crate) fn time_of_microseconds(time_us: u64) -> Timestamp {
    (UNIX_EPOCH + Duration::from_micros(time_us.min(RETAINED_UNTIL_US_MAX))).into()
}

/// A listing has no ETag for an object that the user may not read.
pub(crate) fn etag(text: &str) -> Option<ETag> {
    (!text.is_empty()).then(|| ETag::Strong(text.to_owned()))
}

pub(crate) fn condition_text(condition: &ETagCondition) -> String {
    condition.as_etag().map_or("*", ETag::value).to_owned()
}

/// Returns `None` if the request has no condition.
pub(crate) fn condition(
    if_match: Option<&ETagCondition>,
    if_none_match: Option<&ETagCondition>,
) -> Option<v1::ObjectCondition> {
    if_match.or(if_none_match).map(|_| v1::ObjectCondition {
        if_match: if_match.map(condition_text),
        if_none_match: if_none_match.map(condition_text),
        ..v1::ObjectCondition::default()
    })
}

/// The headers and the metadata that a request gives to a new object.
pub(crate) struct Said {
    pub(crate) headers: [(&'static str, Option<String>); 7],
    pub(crate) metadata: dto::Metadata,
}

/// Takes a [`Said`] from the input of an operation. `s3s` has no trait for the fields that inputs share.
macro_rules! said {
    ($input:expr) => {
        $crate::details::Said {
            headers: [
                ("cache-control", $input.cache_control.take()),
                ("content-disposition", $input.content_disposition.take()),
                (
                    "content-encoding",
                    $input
                        .content_encoding
                        .take()
                        .and_then($crate::details::stored_encoding),
                ),
                ("content-language", $input.content_language.take()),
                ("content-type", $input.content_type.take()),
                (
                    "expires",
                    $input
                        .expires
                        .as_deref()
                        .map($crate::details::stored_expiry)
                        .transpose()?,
                ),
                (
                    "x-amz-website-redirect-location",
                    $input.website_redirect_location.take(),
                ),
            ],
            metadata: $input.metadata.take().unwrap_or_default(),
        }
    };
}
pub(crate) use said;

pub(crate) fn stored_expiry(text: &str) -> S3Result<String> {
    let time = Timestamp::parse(TimestampFormat::HttpDate, text);
    Ok(http_date(
        &time.map_err(|_| invalid("Expires is not a date of HTTP."))?,
    ))
}

/// `aws-chunked` describes the request, and not the object.
pub(crate) fn stored_encoding(encoding: String) -> Option<String> {
    const CHUNKED: &str = "aws-chunked";
    if !encoding.contains(CHUNKED) {
        return Some(encoding);
    }
    let others: Vec<&str> = encoding
        .split(',')
        .map(str::trim)
        .filter(|it| *it != CHUNKED)
        .collect();
    (!others.is_empty()).then(|| others.join(", "))
}

impl Said {
    pub(crate) fn checked(self) -> S3Result<v1::ObjectDetails> {
        let field = |name: &str, value| v1::ObjectField {
            name: name.to_owned(),
            value,
        };
        let headers = self.headers.into_iter();
        let headers: Vec<_> = headers
            .filter_map(|(name, value)| Some(field(name, value?)))
            .collect();
        let mut metadata: Vec<_> = self
            .metadata
            .into_iter()
            .map(|(name, value)| field(&name, value))
            .collect();
        metadata.sort_by(|one, other| one.name.cmp(&other.name));
        // The fields of a form can have any characters, but they are read as headers.
        if headers
            .iter()
            .any(|it| HeaderValue::from_bytes(it.value.as_bytes()).is_err())
            || metadata
                .iter()
                .any(|it| HeaderName::from_bytes(it.name.as_bytes()).is_err())
        {
            return Err(invalid(
                "The metadata has characters that a header cannot have.",
            ));
        }
        let all = headers.iter().chain(&metadata);
        if all.map(|it| it.name.len() + it.value.len()).sum::<usize>() > METADATA_BYTES_MAX {
            let message = format!("The metadata has more than {METADATA_BYTES_MAX} bytes.");
            return Err(error(S3ErrorCode::MetadataTooLarge, message));
        }
        Ok(v1::ObjectDetails {
            headers,
            metadata,
            ..v1::ObjectDetails::default()
        })
    }
}

/// Checks tags, and returns them as they are stored.
pub(crate) fn stored_tags(tags: Vec<dto::Tag>, most: usize) -> S3Result<Bytes> {
    let field = |tag: dto::Tag| v1::ObjectField {
        name: tag.key.unwrap_or_default(),
        value: tag.value.unwrap_or_default(),
    };
    let mut tags: Vec<_> = tags.into_iter().map(field).collect();
    tags.sort_by(|one, other| one.name.cmp(&other.name));
    let is_valid = |tag: &v1::ObjectField| {
        (1..=TAG_NAME_CHARACTERS_MAX).contains(&tag.name.chars().count())
            && tag.value.chars().count() <= TAG_VALUE_CHARACTERS_MAX
            && !tag.name.contains(char::is_control)
            && !tag.value.contains(char::is_control)
    };
    let is_repeated = tags.windows(2).any(|pair| pair[0].name == pair[1].name);
    if tags.len() <= most && tags.iter().all(is_valid) && !is_repeated {
        return Ok(v1::ObjectTags { tags }.encode_to_vec().into());
    }
    let message = format!(
        "There can be {most} tags with different keys. A key has 1 to {TAG_NAME_CHARACTERS_MAX} characters, and a value \
         up to {TAG_VALUE_CHARACTERS_MAX}."
    );
    Err(error(S3ErrorCode::InvalidTag, message))
}

/// Does the same for the header `x-amz-tagging`, or for the XML in a form.
pub(crate) fn tags_of_header(text: Option<&str>) -> S3Result<Bytes> {
    let text = text.unwrap_or_default();
    if text.starts_with('<') {
        let tagging: dto::Tagging = from_xml(text.as_bytes()).ok_or(S3ErrorCode::MalformedXML)?;
        return stored_tags(tagging.tag_set, OBJECT_TAGS_MAX);
    }
    let tags = form_urlencoded::parse(text.as_bytes()).map(|(key, value)| dto::Tag {
        key: Some(key.into_owned()),
        value: Some(value.into_owned()),
    });
    stored_tags(tags.collect(), OBJECT_TAGS_MAX)
}

pub(crate) fn tags_of(stored: &Bytes) -> Vec<dto::Tag> {
    let tags = v1::ObjectTags::decode(stored.clone())
        .unwrap_or_default()
        .tags;
    let tag = |tag: v1::ObjectField| dto::Tag {
        key: Some(tag.name),
        value: Some(tag.value),
    };
    tags.into_iter().map(tag).collect()
}

pub(crate) fn from_xml<'x, T: xml::Deserialize<'x>>(text: &'x [u8]) -> Option<T> {
    T::deserialize(&mut xml::Deserializer::new(text)).ok()
}

//! Reads a form, and writes it again for `s3s`. So both see the same fields, and a policy binds those that the gateway uses.
//!
//! `s3s` would also refuse forms that browsers and apps send: with fields after the file, or with a boundary such as `*****`.
use super::screen;
use crate::errors::error;
use crate::sessions::TOKEN;
use bytes::{Bytes, BytesMut};
use hyper::{HeaderMap, StatusCode};
use memchr::memmem;
use s3s::{S3Error, S3ErrorCode, S3Result};
use std::collections::{BTreeMap, VecDeque};

/// A key can have this in the place of the name of the file.
pub(crate) const FILE_NAME: &str = "${filename}";
const TAGS: &str = "tagging";
const STATUS: &str = "success_action_status";
/// Each piece of a file costs time and memory for this length. The standard allows 70.
const BOUNDARY_BYTES_MAX: usize = 256;

/// The part of a form before the bytes of its file.
#[derive(Debug)]
pub(super) struct Head {
    /// The last value of each field, by its name in lower case. `s3s` would take the last value of most fields too, but
    /// refuse a second one for the signature.
    fields: BTreeMap<String, String>,
    /// It lacks the directories that some browsers send.
    pub(super) file_name: String,
}

/// Finds the end of the file. Everything after it is ignored.
pub(super) struct File {
    /// The line break and the boundary of the client.
    end: Vec<u8>,
    /// The boundary for `s3s`.
    own: String,
    /// The bytes that are not passed on yet.
    held: BytesMut,
    pub(super) has_ended: bool,
}

pub(super) fn malformed(message: &str) -> S3Error {
    error(S3ErrorCode::MalformedPOSTRequest, message)
}

pub(super) fn boundary_in(headers: &HeaderMap) -> S3Result<&str> {
    let kind = headers.get("content-type").and_then(|it| it.to_str().ok());
    let parameters = kind.unwrap_or_default().split(';');
    let mut parameters = parameters.filter_map(|it| it.trim().split_once('='));
    let boundary = parameters.find(|it| it.0.eq_ignore_ascii_case("boundary"));
    let boundary = boundary.map(|it| it.1.trim_matches('"'));
    boundary
        .filter(|it| (1..=BOUNDARY_BYTES_MAX).contains(&it.len()))
        .ok_or_else(|| {
            let message = format!(
                "The Content-Type of a form needs a boundary of at most {BOUNDARY_BYTES_MAX} bytes."
            );
            error(S3ErrorCode::InvalidRequest, message)
        })
}

fn split<'a>(bytes: &'a [u8], separator: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    let at = memmem::find(bytes, separator)?;
    Some((&bytes[..at], &bytes[at + separator.len()..]))
}

/// Returns the name of a part, and that of its file.
fn names_in(headers: &[u8]) -> Option<(&str, &str)> {
    let lines = str::from_utf8(headers).ok()?.rsplit("\r\n");
    let mut headers = lines.filter_map(|line| line.split_once(':'));
    let (_, value) = headers.find(|it| it.0.eq_ignore_ascii_case("content-disposition"))?;
    let value = value.trim().strip_prefix("form-data; name=\"")?;
    let (name, rest) = value.split_once('"')?;
    // Another parser could read these characters in another way.
    if name.is_empty() || name.contains(|it: char| it.is_control() || it == '\\') {
        return None;
    }
    if rest.is_empty() {
        return Some((name, ""));
    }
    // A browser sends an empty name if no file was chosen.
    let file = rest.strip_prefix("; filename=\"")?.strip_suffix('"')?;
    (!file.is_empty()).then_some((name, file))
}

impl Head {
    /// Also returns the bytes after the head. `None`: the file does not begin within `form`.
    pub(super) fn parse<'a>(form: &'a [u8], boundary: &str) -> S3Result<Option<(Head, &'a [u8])>> {
        let separator = format!("\r\n--{boundary}\r\n").into_bytes();
        let first = form.strip_prefix(&separator[..]);
        let first = first.or_else(|| form.strip_prefix(&separator[2..]));
        let mut rest =
            first.ok_or_else(|| malformed("The form does not begin with its boundary."))?;
        let mut fields = BTreeMap::new();
        while let Some((headers, after)) = split(rest, b"\r\n\r\n") {
            let (name, file) = names_in(headers)
                .ok_or_else(|| malformed("A part of the form has no valid Content-Disposition."))?;
            if name.eq_ignore_ascii_case("file") {
                let file_name = file.rsplit(['/', '\\']).next().unwrap_or(file).to_owned();
                return Ok(Some((Head { fields, file_name }, after)));
            }
            // A part without a body has only one line break before the next boundary.
            let empty = after
                .strip_prefix(&separator[2..])
                .map(|next| (&[][..], next));
            let Some((value, next)) = empty.or_else(|| split(after, &separator)) else {
                break;
            };
            let value = str::from_utf8(value).map_err(|_| malformed("A field is not in UTF-8."))?;
            let earlier = fields.insert(name.to_ascii_lowercase(), value.to_owned());
            if earlier.is_some() && name.eq_ignore_ascii_case(TAGS) {
                return Err(malformed("A form can have only one field tagging."));
            }
            rest = next;
        }
        Ok(None)
    }

    fn value(&self, name: &str) -> Option<&str> {
        self.fields.get(name).map(String::as_str)
    }

    pub(super) fn check(&self) -> S3Result {
        if self.value("signature").is_some() && self.value("x-amz-signature").is_none() {
            return Err(screen::old_signature());
        }
        Ok(())
    }

    /// Returns the session token. `s3s` asks for the secret without it.
    pub(super) fn token(&self) -> Option<&str> {
        self.value(TOKEN)
    }

    /// Returns the status for a stored file, unless the form is redirected.
    pub(super) fn status(&self) -> StatusCode {
        let asked = self.value(STATUS);
        match asked.and_then(|it| it.parse().ok()) {
            Some(200) => StatusCode::OK,
            Some(201) => StatusCode::CREATED,
            _ => StatusCode::NO_CONTENT,
        }
    }

    /// Returns the field `tagging`, which `s3s` compares with the policy of the form and then drops.
    pub(super) fn tags(&self) -> S3Result<Option<&str>> {
        let tags = self.value(TAGS);
        screen::xml(tags.unwrap_or_default().as_bytes())?;
        Ok(tags)
    }

    /// Writes it with the boundary `own`. `s3s` gets no name of the file, so that it compares the key with the policy as it
    /// was signed.
    pub(super) fn written(&self, own: &str) -> S3Result<Bytes> {
        let begin = format!("--{own}\r\nContent-Disposition: form-data; name=");
        let mut text = String::new();
        for (name, value) in &self.fields {
            if value.contains(own) {
                return Err(malformed("A field contains a boundary."));
            }
            // S3 ignores a status that is not a number, but `s3s` would refuse it.
            if name == STATUS && value.parse::<i32>().is_err() {
                continue;
            }
            text += &format!("{begin}\"{name}\"\r\n\r\n{value}\r\n");
        }
        Ok(format!("{text}{begin}\"file\"; filename=\"{FILE_NAME}\"\r\n\r\n").into())
    }
}

impl File {
    pub(super) fn new(boundary: &str, own: String) -> File {
        File {
            end: format!("\r\n--{boundary}").into_bytes(),
            own,
            held: BytesMut::new(),
            has_ended: false,
        }
    }

    /// Takes the next bytes of the body, and adds those that `s3s` is to see.
    pub(super) fn take(&mut self, bytes: &[u8], ready: &mut VecDeque<Bytes>) {
        self.held.extend_from_slice(bytes);
        let end = memmem::find(&self.held, &self.end);
        // The last bytes may be the beginning of the boundary.
        let certain = end.unwrap_or(self.held.len().saturating_sub(self.end.len()));
        if certain > 0 {
            ready.push_back(self.held.split_to(certain).freeze());
        }
        if end.is_some() {
            ready.push_back(format!("\r\n--{}--\r\n", self.own).into());
            self.has_ended = true;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn field(name: &str, value: &str) -> String {
        format!("--B\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n")
    }

    fn tags_in(form: &str) -> S3Result<Option<String>> {
        let (head, _) = Head::parse(form.as_bytes(), "B")?.unwrap();
        Ok(head.tags()?.map(str::to_owned))
    }

    #[test]
    fn only_a_real_field_gives_tags() {
        let (key, tags) = (field("key", "k"), field("tagging", "<Tagging/>"));
        let (file, decoy) = (
            field("file", "bytes"),
            field("x-ignore-this", "name=\"file\""),
        );
        for fields in [format!("{key}{tags}"), format!("\r\n{decoy}{tags}{key}")] {
            assert_eq!(tags_in(&(fields + &file)).unwrap().unwrap(), "<Tagging/>");
        }
        let other = tags.replace("--B", "--C");
        let hidden = field("x-ignore-this", &other);
        assert_eq!(tags_in(&format!("{hidden}{file}{tags}")).unwrap(), None);
        for wrong in [other, tags.repeat(2), tags.replace('"', "")] {
            assert!(tags_in(&format!("{wrong}{key}{file}")).is_err(), "{wrong}");
        }
    }

    #[test]
    fn an_empty_field_leaves_the_next_one_alone() {
        let short = field("b", "");
        let form = [
            &field("a", ""),
            &short[..short.len() - 2],
            &field("key", "k"),
            &field("file", ""),
        ]
        .concat();
        let (head, _) = Head::parse(form.as_bytes(), "B").unwrap().unwrap();
        assert_eq!([head.value("a"), head.value("b")], [Some(""); 2]);
        assert_eq!(head.value("key"), Some("k"));
    }

    #[test]
    fn the_end_of_the_file_is_found_across_pieces() {
        let rest = format!("a\r\n--\r\nb\r\n{}--B--", field("submit", "Upload"));
        for size in 1..rest.len() {
            let (mut file, mut ready) = (File::new("B", "own".into()), VecDeque::new());
            let mut pieces = rest.as_bytes().chunks(size);
            while !file.has_ended {
                file.take(pieces.next().unwrap(), &mut ready);
            }
            assert_eq!(Vec::from(ready).concat(), b"a\r\n--\r\nb\r\n--own--\r\n");
        }
    }
}

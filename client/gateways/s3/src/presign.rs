//! Makes links that are signed with version 4 of the signatures of S3.
use aws_lc_rs::{digest, hmac};
use dfs_env::hex;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use std::time::{Duration, UNIX_EPOCH};

/// The longest life of a link, as in S3.
pub(crate) const LIFETIME_MAX: Duration = Duration::from_secs(7 * 24 * 3600);
/// A gateway accepts every region, and reports this one.
pub(crate) const REGION: &str = "us-east-1";
const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'~')
    .remove(b'/');

/// Encodes a key for a URL.
pub(crate) fn escaped(key: &str) -> String {
    utf8_percent_encode(key, ESCAPED).to_string()
}

pub(crate) struct Link<'a> {
    pub(crate) method: &'a str,
    /// With the port, unless it is the usual one.
    pub(crate) host: &'a str,
    /// Not encoded yet.
    pub(crate) path: &'a str,
    pub(crate) now_s: u64,
    pub(crate) lifetime_s: u64,
}

impl Link<'_> {
    /// Returns the path and the query.
    pub(crate) fn signed(&self, key_id: &str, secret: &str) -> String {
        let now = humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(self.now_s));
        let now = now.to_string().replace(['-', ':'], "");
        let scope = format!("{}/{REGION}/s3/aws4_request", &now[..8]);
        let credential = escaped(&format!("{key_id}/{scope}")).replace('/', "%2F");
        let Link {
            method,
            host,
            lifetime_s,
            ..
        } = self;
        let query = format!(
            "X-Amz-Algorithm={ALGORITHM}&X-Amz-Credential={credential}&X-Amz-Date={now}\
             &X-Amz-Expires={lifetime_s}&X-Amz-SignedHeaders=host"
        );
        let path = escaped(self.path);
        let request = format!("{method}\n{path}\n{query}\nhost:{host}\n\nhost\nUNSIGNED-PAYLOAD");
        let hash = hex::encode(digest::digest(&digest::SHA256, request.as_bytes()).as_ref());
        let text = format!("{ALGORITHM}\n{now}\n{scope}\n{hash}");
        let mut key = format!("AWS4{secret}").into_bytes();
        for step in scope.split('/').chain([text.as_str()]) {
            let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), step.as_bytes());
            key = signature.as_ref().to_vec();
        }
        format!("{path}?{query}&X-Amz-Signature={}", hex::encode(&key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_has_the_signature_of_the_example_in_the_manual_of_s3() {
        let link = Link {
            method: "GET",
            host: "examplebucket.s3.amazonaws.com",
            path: "/test.txt",
            now_s: 1_369_353_600,
            lifetime_s: 86_400,
        };
        let signed = link.signed(
            "AKIAIOSFODNN7EXAMPLE",
            "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY",
        );
        let signature = "aeeed9bbccd4d02ee5c0109b86d86835f995330da4c265957d157751f604d404";
        assert!(signed.ends_with(signature), "{signed}");
    }
}

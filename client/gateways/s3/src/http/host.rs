//! Finds the bucket in the name of a host, for clients that do not put it into the path.
use s3s::S3Result;
use s3s::host::{S3Host, VirtualHost};
use std::sync::Arc;

/// `BUCKET.DOMAIN` names a bucket, for each of these domains. With any other host, the path does.
#[derive(Clone)]
pub(crate) struct Domains(pub(crate) Arc<[String]>);

impl Domains {
    pub(crate) fn bucket_in<'a>(&self, host: &'a str) -> Option<&'a str> {
        let name = host.split(':').next()?;
        if self.0.iter().any(|domain| domain == name) {
            return None;
        }
        let buckets = self
            .0
            .iter()
            .filter_map(|domain| name.strip_suffix(domain.as_str())?.strip_suffix('.'));
        buckets.min_by_key(|bucket| bucket.len())
    }
}

impl S3Host for Domains {
    fn parse_host_header<'a>(&'a self, host: &'a str) -> S3Result<VirtualHost<'a>> {
        Ok(match self.bucket_in(host) {
            Some(bucket) => VirtualHost::new(host).with_bucket(bucket),
            None => VirtualHost::new(host),
        })
    }
}

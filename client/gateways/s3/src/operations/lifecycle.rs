//! Stores the lifecycle rules of a bucket, and names the expiry of an object in answers.
use super::settings::absent;
use crate::details::{from_xml, http_date, seconds_of, timestamp};
use crate::errors::{Answer, error, refused};
use crate::lifecycle::{Rules, Subject};
use crate::presign::escaped;
use crate::visit::{Found, Visit};
use bytes::Bytes;
use dfs_fs::When;
use dfs_wire::Code;
use dfs_wire::objects::{LIFECYCLE, id_text};
use s3s::xml::{Serialize, Serializer};
use s3s::{S3Error, S3ErrorCode, S3Request, S3Result, dto};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

/// The last midnight of the year 9999. `s3s` cannot hold a later day.
const LAST_DATE_S: u64 = 253_402_214_400;

impl Visit {
    pub(super) async fn get_bucket_lifecycle_configuration(
        &self,
        request: S3Request<dto::GetBucketLifecycleConfigurationInput>,
    ) -> Answer<dto::GetBucketLifecycleConfigurationOutput> {
        let stored = self.setting(&request.input.bucket, LIFECYCLE).await?;
        let stored = stored.and_then(|it| from_xml::<dto::BucketLifecycleConfiguration>(&it));
        let stored = stored.ok_or_else(|| absent("NoSuchLifecycleConfiguration"))?;
        self.xml_answer(dto::GetBucketLifecycleConfigurationOutput {
            rules: Some(stored.rules),
            ..dto::GetBucketLifecycleConfigurationOutput::default()
        })
    }

    /// Refuses rules that this gateway would never find.
    async fn check_root_is_listed(&self) -> S3Result {
        let (own, root) = (self.gateway.users.own().await?, &self.gateway.root);
        match Box::pin(own.fs.list(root, When::Head, &[], 1)).await {
            Err(refusal) if refusal.code() == Code::Denied => {
                let message = format!(
                    "The gateway cannot apply rules, because its user {} may not list {root}. \
                     Ask an administrator to allow that.",
                    own.name
                );
                Err(error(S3ErrorCode::InvalidRequest, message))
            }
            listed => listed.map(drop).map_err(refused),
        }
    }

    pub(super) async fn put_bucket_lifecycle_configuration(
        &self,
        request: S3Request<dto::PutBucketLifecycleConfigurationInput>,
    ) -> Answer<dto::PutBucketLifecycleConfigurationOutput> {
        let (bucket, asked) = (request.input.bucket, request.input.lifecycle_configuration);
        let (mut asked, mut text) = (asked.ok_or(S3ErrorCode::MalformedXML)?, Vec::new());
        for rule in &mut asked.rules {
            if rule.id.as_ref().is_none_or(String::is_empty) {
                rule.id = Some(id_text(self.gateway.env.random_u64()));
            }
            // `s3s` writes every time as if it were in UTC.
            if let Some(date) = rule.expiration.as_mut().and_then(|it| it.date.as_mut())
                && let Ok(seconds @ ..=LAST_DATE_S) = u64::try_from(seconds_of(date))
            {
                *date = (UNIX_EPOCH + Duration::from_secs(seconds)).into();
            }
        }
        asked
            .serialize(&mut Serializer::new(&mut text))
            .map_err(|_| S3Error::new(S3ErrorCode::MalformedXML))?;
        let stored = Bytes::from(text);
        let rules = Arc::new(Rules::of(stored.clone())?);
        self.check_root_is_listed().await?;
        let answer = self.set(&bucket, LIFECYCLE, Some(stored)).await?;
        self.gateway.note_rules(&bucket, Some(rules));
        Ok(answer)
    }

    pub(super) async fn delete_bucket_lifecycle(
        &self,
        request: S3Request<dto::DeleteBucketLifecycleInput>,
    ) -> Answer<dto::DeleteBucketLifecycleOutput> {
        let answer = self.set(&request.input.bucket, LIFECYCLE, None).await?;
        self.gateway.note_rules(&request.input.bucket, None);
        Ok(answer)
    }

    /// Returns the header `x-amz-expiration` for a current version.
    pub(super) async fn expiration(
        &self,
        bucket: &str,
        subject: &Subject<'_>,
        created_us: u64,
    ) -> Option<String> {
        let rules = self.gateway.rules(bucket).await?;
        let (due_us, id) = rules.expiry(subject, created_us)?;
        let due = timestamp(i64::try_from(due_us).ok()?.checked_mul(1000)?);
        let (date, id) = (http_date(&due), escaped(id));
        Some(format!("expiry-date=\"{date}\", rule-id=\"{id}\""))
    }

    /// Does the same for an object that was looked up with this version id.
    pub(super) async fn expiration_of(
        &self,
        bucket: &str,
        found: &Found,
        version: Option<u64>,
    ) -> Option<String> {
        if version.is_some() || self.when() != When::Head {
            return None;
        }
        let mtime_us = found.object.mtime_ns.max(0).cast_unsigned() / 1000;
        let mut created_us = mtime_us.max(found.info.put_us);
        // A file that S3 did not write has such an ETag, and ages from its last change.
        if found.is_plain_file() {
            created_us = created_us.max(found.page.file.as_ref()?.log_time_us);
        }
        let subject = Subject {
            key: &found.object.key,
            size: found.object.size,
            tags: &found.info.tags,
        };
        self.expiration(bucket, &subject, created_us).await
    }
}

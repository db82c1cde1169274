//! Lists, makes and deletes buckets. A bucket is a directory whose name S3 allows.
use super::access::{ENFORCED, OWNERSHIP};
use super::listings::Listing;
use crate::details::timestamp;
use crate::errors::{Answer, error, refused};
use crate::presign::REGION;
use crate::visit::{BUCKET_MODE, Visit};
use dfs_rpc::trace::carried;
use dfs_wire::objects::{HIDDEN, UPLOADS};
use dfs_wire::v1::change_object::Change;
use dfs_wire::{Code, v1};
use futures::TryStreamExt;
use s3s::path::check_bucket_name;
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result, dto};
use std::sync::Arc;

/// The buckets in one answer, as in S3.
const BUCKETS_MAX: i32 = 10_000;

/// A bucket that is changed during so many attempts to remove it counts as not empty.
const REMOVALS_MAX: u32 = 4;

fn not_empty() -> S3Error {
    let message = "The bucket has objects or versions, or entries that only `dfsctl ls` shows.";
    error(S3ErrorCode::BucketNotEmpty, message)
}

fn shown(name: String, mtime_ns: i64) -> dto::Bucket {
    dto::Bucket {
        bucket_arn: None,
        bucket_region: Some(REGION.to_owned()),
        creation_date: Some(timestamp(mtime_ns)),
        name: Some(name),
    }
}

impl Visit {
    pub(super) async fn list_buckets(
        &self,
        request: S3Request<dto::ListBucketsInput>,
    ) -> Answer<dto::ListBucketsOutput> {
        let (input, fs, uid) = (request.input, self.fs()?, self.client()?.uid);
        let (prefix, after) = (
            input.prefix.clone().unwrap_or_default(),
            input.continuation_token.unwrap_or_default(),
        );
        let is_asked = |name: &str| name.starts_with(&prefix) && name > after.as_str();
        let most = input
            .max_buckets
            .unwrap_or(BUCKETS_MAX)
            .clamp(1, BUCKETS_MAX) as usize;
        let (mut entries, mut buckets) = (fs.list_all(&self.gateway.root, self.when()), Vec::new());
        while buckets.len() <= most {
            let Some(entry) = entries.try_next().await.map_err(refused)? else {
                break;
            };
            self.saw(entry.lsn);
            let name = String::from_utf8_lossy(&entry.name).into_owned();
            if !(entry.is_directory() && check_bucket_name(&name) && is_asked(&name)) {
                continue;
            }
            if fs.is_restricted() && entry.uid != uid {
                match self.bucket(&name).await {
                    Ok(_) => {}
                    Err(error)
                        if matches!(
                            error.code(),
                            S3ErrorCode::AccessDenied | S3ErrorCode::NoSuchBucket
                        ) =>
                    {
                        continue;
                    }
                    Err(error) => return Err(error),
                }
            }
            buckets.push(shown(name, entry.mtime_ns));
        }
        // A user may be unable to make the promised bucket, or to read it if it exists.
        let promised = self.gateway.promised.lock().clone();
        if let Some(name) = promised.filter(|name| !fs.is_restricted() && is_asked(name))
            && let Err(at) = buckets.binary_search_by(|it| it.name.as_ref().cmp(&Some(&name)))
        {
            buckets.insert(at, shown(name, 0));
        }
        let is_truncated = buckets.len() > most;
        buckets.truncate(most);
        self.xml_answer(dto::ListBucketsOutput {
            continuation_token: buckets
                .last()
                .filter(|_| is_truncated)
                .and_then(|it| it.name.clone()),
            buckets: Some(buckets),
            owner: Some(self.owner(uid)),
            prefix: input.prefix,
        })
    }

    /// Runs in a task, because a client that disconnects must not leave a bucket without its object lock.
    pub(super) async fn create_bucket(
        self: &Arc<Self>,
        request: S3Request<dto::CreateBucketInput>,
    ) -> Answer<dto::CreateBucketOutput> {
        let own = self.clone();
        let creating = carried(async move { Box::pin(own.create_with_settings(request)).await });
        let created = self.gateway.env.spawn("s3 bucket", creating).await;
        created.map_err(|_| S3Error::new(S3ErrorCode::InternalError))?
    }

    /// As in the oldest region of S3, the owner may create a bucket again.
    async fn create_with_settings(
        &self,
        request: S3Request<dto::CreateBucketInput>,
    ) -> Answer<dto::CreateBucketOutput> {
        let (name, fs) = (request.input.bucket, self.fs()?);
        let at = self.address(&name, "")?.bucket;
        match Box::pin(fs.mkdir(&at, Some(BUCKET_MODE), false)).await {
            Ok(made) => self.saw(made.lsn),
            Err(refusal) if refusal.code() == Code::Exists => {
                let uid = self.client()?.uid;
                let is_own = |bucket: v1::Entry| {
                    !fs.is_restricted() || bucket.attr.is_some_and(|it| it.uid == uid)
                };
                if !self.bucket(&name).await.is_ok_and(is_own) {
                    let message = "The name belongs to a bucket of another user, or to a file.";
                    return Err(error(S3ErrorCode::BucketAlreadyExists, message));
                }
            }
            Err(refusal) => return Err(refused(refusal)),
        }
        self.gateway.known_rules.forget(&name);
        let ownership = request.input.object_ownership;
        if ownership.is_some_and(|it| it.as_str() == ENFORCED) {
            self.set::<()>(&name, OWNERSHIP, Some(ENFORCED.into()))
                .await?;
        }
        if request.input.object_lock_enabled_for_bucket == Some(true) {
            Box::pin(self.enable_lock(&name)).await?;
        }
        let location = Some(format!("/{name}"));
        Ok(S3Response::new(dto::CreateBucketOutput {
            location,
            bucket_arn: None,
        }))
    }

    pub(super) async fn head_bucket(
        &self,
        request: S3Request<dto::HeadBucketInput>,
    ) -> Answer<dto::HeadBucketOutput> {
        self.bucket(&request.input.bucket).await?;
        Ok(S3Response::new(dto::HeadBucketOutput {
            bucket_region: Some(REGION.to_owned()),
            ..dto::HeadBucketOutput::default()
        }))
    }

    /// Refuses if the bucket would stay even without its uploads.
    async fn check_removable(&self, name: &str) -> S3Result {
        let (fs, at) = (
            self.fs()?.with_dry_run(true),
            self.address(name, "")?.bucket,
        );
        match fs.remove(&at, false).await {
            Err(refusal) if refusal.code() != Code::NotEmpty => return Err(refused(refusal)),
            _ => {}
        }
        let page = fs.list(&at, self.when(), b"", 2).await.map_err(refused)?;
        if page.entries.iter().any(|it| it.name != HIDDEN) {
            return Err(not_empty());
        }
        let hidden = at.join(HIDDEN).map_err(refused)?;
        let is_empty = match fs.list(&hidden, self.when(), b"", 2).await {
            Ok(page) => page.entries.iter().all(|it| it.name == UPLOADS),
            // Only the owner of the bucket may list it, and it ends with the last upload.
            Err(refusal) if refusal.denies_object() || refusal.code() == Code::NotFound => true,
            Err(refusal) => return Err(refused(refusal)),
        };
        is_empty.then_some(()).ok_or_else(not_empty)
    }

    /// Uploads end with their bucket.
    pub(super) async fn delete_bucket(
        &self,
        request: S3Request<dto::DeleteBucketInput>,
    ) -> Answer<dto::DeleteBucketOutput> {
        let name = &request.input.bucket;
        let versions = Listing::whole(name, v1::ObjectSet::Versions, 1);
        if !self.list(&versions, None).await?.objects.is_empty() {
            return Err(not_empty());
        }
        let uploads = Listing::whole(name, v1::ObjectSet::Uploads, 1000);
        let mut is_truncated = true;
        while is_truncated {
            let listed = self.list(&uploads, None).await?;
            is_truncated = listed.is_truncated;
            for upload in listed.objects {
                Box::pin(self.check_removable(name)).await?;
                let abort = Change::AbortUpload(v1::AbortUpload {
                    upload: upload.order,
                });
                self.change(&self.address(name, &upload.key)?, abort, None, None)
                    .await?;
            }
        }
        Box::pin(self.remove_directory(name)).await?;
        self.gateway.known_rules.forget(name);
        Ok(S3Response::new(dto::DeleteBucketOutput::default()))
    }

    async fn remove_directory(&self, name: &str) -> S3Result<()> {
        let at = self.address(name, "")?.bucket;
        for _ in 0..REMOVALS_MAX {
            // If a file has replaced the directory, the condition prevents its removal.
            let fs = self.fs()?.with_if_lsn(Some(self.bucket(name).await?.lsn));
            match Box::pin(fs.remove(&at, false)).await {
                Ok(removed) => {
                    self.saw(removed.lsn);
                    return Ok(());
                }
                Err(refusal) if refusal.code() == Code::Conflict => {}
                Err(refusal) if refusal.code() == Code::NotEmpty => break,
                Err(refusal) => return Err(refused(refusal)),
            }
        }
        Err(self.missing(name, not_empty()).await)
    }
}

//! The settings of a bucket, which are attributes of its directory, and the answers about ACLs.
use super::locks::wrong_state;
use crate::details::{BUCKET_TAGS_MAX, from_xml, stored_tags, tags_of, version_of};
use crate::errors::{Answer, error, lacking, named, refused};
use crate::http::{cors, screen};
use crate::visit::Visit;
use bytes::Bytes;
use dfs_wire::objects::{ENABLED, SUSPENDED, VERSIONING};
use dfs_wire::v1;
use hyper::StatusCode;
use s3s::xml::{Serialize, Serializer};
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result, dto};

const TAGS: &str = "dfs.bucket.tags";
const CORS_RULES_MAX: usize = 100;

pub(super) fn absent(code: &'static str) -> S3Error {
    named(
        StatusCode::NOT_FOUND,
        code,
        "The bucket has no such configuration.",
    )
}

fn is_valid(rule: &dto::CORSRule) -> bool {
    let is_method = |it: &String| ["GET", "HEAD", "PUT", "POST", "DELETE"].contains(&it.as_str());
    let mut patterns = rule
        .allowed_origins
        .iter()
        .chain(rule.allowed_headers.iter().flatten());
    rule.allowed_methods.iter().all(is_method) && patterns.all(|it| it.matches('*').count() <= 1)
}

/// Accepts only the ACL that everything has.
fn check_acl(policy: Option<dto::AccessControlPolicy>, uid: u32) -> S3Result {
    let is_of_owner = |grant: &dto::Grant| {
        let id = grant.grantee.as_ref().and_then(|it| it.id.clone());
        let permission = grant.permission.as_ref().map(dto::Permission::as_str);
        id == Some(uid.to_string()) && permission == Some(dto::Permission::FULL_CONTROL)
    };
    match policy
        .and_then(|it| it.grants)
        .iter()
        .flatten()
        .all(is_of_owner)
    {
        true => Ok(()),
        false => Err(screen::no_acls()),
    }
}

impl Visit {
    pub(super) async fn setting(
        &self,
        bucket: &str,
        name: &'static str,
    ) -> S3Result<Option<Bytes>> {
        let mut settings = self.bucket(bucket).await?.xattrs.into_iter();
        Ok(settings.find(|it| it.name == name).map(|it| it.value))
    }

    /// `None` removes the setting.
    pub(super) async fn set<T: Default>(
        &self,
        bucket: &str,
        name: &'static str,
        value: Option<Bytes>,
    ) -> Answer<T> {
        let (before, name) = (self.setting(bucket, name).await?, Bytes::from(name));
        let is_removal = value.is_none();
        let (set, remove) = match value {
            Some(value) => (vec![v1::Xattr { name, value }], Vec::new()),
            None if before.is_some() => (Vec::new(), vec![name]),
            None => return Ok(S3Response::new(T::default())),
        };
        let (fs, at) = (self.fs()?, self.address(bucket, "")?.bucket);
        let changed = Box::pin(fs.set_xattrs(&at, set, remove)).await;
        self.gateway.known_rules.forget(bucket);
        match changed {
            // Another request has removed the setting, or the bucket.
            Err(refusal) if is_removal && refusal.code() == dfs_wire::Code::NotFound => {
                drop(self.bucket(bucket).await?)
            }
            changed => self.saw(changed.map_err(refused)?.lsn),
        }
        Ok(S3Response::new(T::default()))
    }

    pub(super) async fn get_bucket_versioning(
        &self,
        request: S3Request<dto::GetBucketVersioningInput>,
    ) -> Answer<dto::GetBucketVersioningOutput> {
        let status = self.setting(&request.input.bucket, VERSIONING).await?;
        Ok(S3Response::new(dto::GetBucketVersioningOutput {
            status: status.map(|it| String::from_utf8_lossy(&it).into_owned().into()),
            ..dto::GetBucketVersioningOutput::default()
        }))
    }

    pub(super) async fn put_bucket_versioning(
        &self,
        request: S3Request<dto::PutBucketVersioningInput>,
    ) -> Answer<dto::PutBucketVersioningOutput> {
        let asked = request.input.versioning_configuration;
        if asked.mfa_delete.is_some_and(|it| it.as_str() == ENABLED) {
            return Err(lacking("deletion with a second factor"));
        }
        let status = asked
            .status
            .as_ref()
            .map(dto::BucketVersioningStatus::as_str);
        let Some(status) = [ENABLED, SUSPENDED]
            .into_iter()
            .find(|it| Some(*it) == status)
        else {
            return Err(error(
                S3ErrorCode::MalformedXML,
                "The status must be Enabled or Suspended.",
            ));
        };
        if status == SUSPENDED && self.lock_rule(&request.input.bucket).await?.is_some() {
            return Err(wrong_state(
                "A bucket with object lock always keeps versions.",
            ));
        }
        self.set(&request.input.bucket, VERSIONING, Some(status.into()))
            .await
    }

    pub(super) async fn get_bucket_cors(
        &self,
        request: S3Request<dto::GetBucketCorsInput>,
    ) -> Answer<dto::GetBucketCorsOutput> {
        let stored = self.setting(&request.input.bucket, cors::SETTING).await?;
        let rules = stored.and_then(|it| from_xml::<dto::CORSConfiguration>(&it));
        let cors_rules = Some(
            rules
                .ok_or_else(|| absent("NoSuchCORSConfiguration"))?
                .cors_rules,
        );
        self.xml_answer(dto::GetBucketCorsOutput { cors_rules })
    }

    pub(super) async fn put_bucket_cors(
        &self,
        request: S3Request<dto::PutBucketCorsInput>,
    ) -> Answer<dto::PutBucketCorsOutput> {
        let (asked, mut text) = (&request.input.cors_configuration, Vec::new());
        if asked.cors_rules.len() > CORS_RULES_MAX || !asked.cors_rules.iter().all(is_valid) {
            let message = format!(
                "There can be {CORS_RULES_MAX} rules, with methods of S3 and one * in each pattern."
            );
            return Err(error(S3ErrorCode::InvalidRequest, message));
        }
        asked
            .serialize(&mut Serializer::new(&mut text))
            .map_err(S3Error::internal_error)?;
        self.set(&request.input.bucket, cors::SETTING, Some(text.into()))
            .await
    }

    pub(super) async fn delete_bucket_cors(
        &self,
        request: S3Request<dto::DeleteBucketCorsInput>,
    ) -> Answer<dto::DeleteBucketCorsOutput> {
        self.set(&request.input.bucket, cors::SETTING, None).await
    }

    pub(super) async fn get_bucket_tagging(
        &self,
        request: S3Request<dto::GetBucketTaggingInput>,
    ) -> Answer<dto::GetBucketTaggingOutput> {
        let stored = self.setting(&request.input.bucket, TAGS).await?;
        let tag_set = tags_of(&stored.ok_or_else(|| absent("NoSuchTagSet"))?);
        Ok(S3Response::new(dto::GetBucketTaggingOutput { tag_set }))
    }

    pub(super) async fn put_bucket_tagging(
        &self,
        request: S3Request<dto::PutBucketTaggingInput>,
    ) -> Answer<dto::PutBucketTaggingOutput> {
        let tags = stored_tags(request.input.tagging.tag_set, BUCKET_TAGS_MAX)?;
        self.set(&request.input.bucket, TAGS, Some(tags)).await
    }

    pub(super) async fn delete_bucket_tagging(
        &self,
        request: S3Request<dto::DeleteBucketTaggingInput>,
    ) -> Answer<dto::DeleteBucketTaggingOutput> {
        self.set(&request.input.bucket, TAGS, None).await
    }

    pub(super) async fn get_bucket_request_payment(
        &self,
        request: S3Request<dto::GetBucketRequestPaymentInput>,
    ) -> Answer<dto::GetBucketRequestPaymentOutput> {
        self.bucket(&request.input.bucket).await?;
        let payer = Some(dto::Payer::from_static(dto::Payer::BUCKET_OWNER));
        Ok(S3Response::new(dto::GetBucketRequestPaymentOutput {
            payer,
        }))
    }

    /// S3 gives nobody but the owner anything. Modes and ACLs of files may, but its ACLs cannot express them.
    fn grants(&self, uid: u32) -> Vec<dto::Grant> {
        let dto::Owner { display_name, id } = self.owner(uid);
        let grantee = dto::Grantee {
            display_name,
            email_address: None,
            id,
            type_: dto::Type::from_static(dto::Type::CANONICAL_USER),
            uri: None,
        };
        vec![dto::Grant {
            grantee: Some(grantee),
            permission: Some(dto::Permission::from_static(dto::Permission::FULL_CONTROL)),
        }]
    }

    async fn owner_of_bucket(&self, bucket: &str) -> S3Result<u32> {
        let own = self.client()?.uid;
        Ok(self.bucket(bucket).await?.attr.map_or(own, |attr| attr.uid))
    }

    pub(super) async fn get_bucket_acl(
        &self,
        request: S3Request<dto::GetBucketAclInput>,
    ) -> Answer<dto::GetBucketAclOutput> {
        let uid = self.owner_of_bucket(&request.input.bucket).await?;
        Ok(S3Response::new(dto::GetBucketAclOutput {
            grants: Some(self.grants(uid)),
            owner: Some(self.owner(uid)),
        }))
    }

    pub(super) async fn put_bucket_acl(
        &self,
        request: S3Request<dto::PutBucketAclInput>,
    ) -> Answer<dto::PutBucketAclOutput> {
        let uid = self.owner_of_bucket(&request.input.bucket).await?;
        check_acl(request.input.access_control_policy, uid)?;
        Ok(S3Response::new(dto::PutBucketAclOutput::default()))
    }

    pub(super) async fn get_object_acl(
        &self,
        request: S3Request<dto::GetObjectAclInput>,
    ) -> Answer<dto::GetObjectAclOutput> {
        let input = request.input;
        let (at, version) = (
            self.address(&input.bucket, &input.key)?,
            version_of(input.version_id.as_deref())?,
        );
        let uid = self.find(&at, version, None).await?.object.uid;
        Ok(S3Response::new(dto::GetObjectAclOutput {
            grants: Some(self.grants(uid)),
            owner: Some(self.owner(uid)),
            ..dto::GetObjectAclOutput::default()
        }))
    }

    pub(super) async fn put_object_acl(
        &self,
        request: S3Request<dto::PutObjectAclInput>,
    ) -> Answer<dto::PutObjectAclOutput> {
        let input = request.input;
        let (at, version) = (
            self.address(&input.bucket, &input.key)?,
            version_of(input.version_id.as_deref())?,
        );
        let uid = self.find(&at, version, None).await?.object.uid;
        check_acl(input.access_control_policy, uid)?;
        Ok(S3Response::new(dto::PutObjectAclOutput::default()))
    }
}

//! Shows and changes the settings of a bucket about access: its policy, its block of public access, and its ownership.
use super::settings::absent;
use crate::errors::{Answer, error, lacking};
use crate::visit::Visit;
use dfs_policy::{BucketRules, Holder, PUBLIC_BLOCK, Policy, PublicBlock};
use dfs_wire::objects::POLICY;
use s3s::{S3ErrorCode, S3Request, S3Response, dto};

pub(super) const OWNERSHIP: &str = "dfs.bucket.ownership";
/// The only ownership without ACLs. A gateway behaves in this way with or without the setting.
pub(super) const ENFORCED: &str = dto::ObjectOwnership::BUCKET_OWNER_ENFORCED;

impl Visit {
    pub(super) async fn get_bucket_policy(
        &self,
        request: S3Request<dto::GetBucketPolicyInput>,
    ) -> Answer<dto::GetBucketPolicyOutput> {
        let stored = self.setting(&request.input.bucket, POLICY).await?;
        let stored = stored.ok_or_else(|| absent("NoSuchBucketPolicy"))?;
        let policy = Some(String::from_utf8_lossy(&stored).into_owned());
        Ok(S3Response::new(dto::GetBucketPolicyOutput { policy }))
    }

    pub(super) async fn put_bucket_policy(
        &self,
        request: S3Request<dto::PutBucketPolicyInput>,
    ) -> Answer<dto::PutBucketPolicyOutput> {
        let input = request.input;
        if input.confirm_remove_self_bucket_access == Some(true) {
            return Err(lacking("policies that their owner cannot change"));
        }
        let malformed = |why: String| {
            let message = format!("The policy is not valid: {why}.");
            error(S3ErrorCode::MalformedPolicy, message)
        };
        let policy = Policy::parse(input.policy.as_bytes(), Holder::Bucket).map_err(malformed)?;
        if let Some(other) = policy.other_bucket(&input.bucket) {
            return Err(malformed(format!("it names the other bucket `{other}`")));
        }
        let rules = BucketRules::of(&self.bucket(&input.bucket).await?);
        if rules.block.blocks_policy && policy.is_public() {
            let message = "The policy is public, and the bucket has BlockPublicPolicy.";
            return Err(error(S3ErrorCode::AccessDenied, message));
        }
        self.set(&input.bucket, POLICY, Some(input.policy.into()))
            .await
    }

    pub(super) async fn delete_bucket_policy(
        &self,
        request: S3Request<dto::DeleteBucketPolicyInput>,
    ) -> Answer<dto::DeleteBucketPolicyOutput> {
        self.set(&request.input.bucket, POLICY, None).await
    }

    pub(super) async fn get_bucket_policy_status(
        &self,
        request: S3Request<dto::GetBucketPolicyStatusInput>,
    ) -> Answer<dto::GetBucketPolicyStatusOutput> {
        let rules = BucketRules::of(&self.bucket(&request.input.bucket).await?);
        let is_public = Some(rules.policy.is_some_and(|policy| policy.is_public()));
        Ok(S3Response::new(dto::GetBucketPolicyStatusOutput {
            policy_status: Some(dto::PolicyStatus { is_public }),
        }))
    }

    pub(super) async fn get_public_access_block(
        &self,
        request: S3Request<dto::GetPublicAccessBlockInput>,
    ) -> Answer<dto::GetPublicAccessBlockOutput> {
        let stored = self.setting(&request.input.bucket, PUBLIC_BLOCK).await?;
        let stored = stored.ok_or_else(|| absent("NoSuchPublicAccessBlockConfiguration"))?;
        let block = PublicBlock::parse(&stored);
        Ok(S3Response::new(dto::GetPublicAccessBlockOutput {
            public_access_block_configuration: Some(dto::PublicAccessBlockConfiguration {
                block_public_acls: Some(block.blocks_acls),
                block_public_policy: Some(block.blocks_policy),
                ignore_public_acls: Some(block.ignores_acls),
                restrict_public_buckets: Some(block.restricts_policy),
            }),
        }))
    }

    pub(super) async fn put_public_access_block(
        &self,
        request: S3Request<dto::PutPublicAccessBlockInput>,
    ) -> Answer<dto::PutPublicAccessBlockOutput> {
        let asked = &request.input.public_access_block_configuration;
        let block = PublicBlock {
            blocks_acls: asked.block_public_acls == Some(true),
            ignores_acls: asked.ignore_public_acls == Some(true),
            blocks_policy: asked.block_public_policy == Some(true),
            restricts_policy: asked.restrict_public_buckets == Some(true),
        };
        self.set(
            &request.input.bucket,
            PUBLIC_BLOCK,
            Some(block.stored().into()),
        )
        .await
    }

    pub(super) async fn delete_public_access_block(
        &self,
        request: S3Request<dto::DeletePublicAccessBlockInput>,
    ) -> Answer<dto::DeletePublicAccessBlockOutput> {
        self.set(&request.input.bucket, PUBLIC_BLOCK, None).await
    }

    pub(super) async fn get_bucket_ownership_controls(
        &self,
        request: S3Request<dto::GetBucketOwnershipControlsInput>,
    ) -> Answer<dto::GetBucketOwnershipControlsOutput> {
        let stored = self.setting(&request.input.bucket, OWNERSHIP).await?;
        stored.ok_or_else(|| absent("OwnershipControlsNotFoundError"))?;
        let object_ownership = dto::ObjectOwnership::from_static(ENFORCED);
        let rules = vec![dto::OwnershipControlsRule { object_ownership }];
        Ok(S3Response::new(dto::GetBucketOwnershipControlsOutput {
            ownership_controls: Some(dto::OwnershipControls { rules }),
        }))
    }

    pub(super) async fn put_bucket_ownership_controls(
        &self,
        request: S3Request<dto::PutBucketOwnershipControlsInput>,
    ) -> Answer<dto::PutBucketOwnershipControlsOutput> {
        let rules = &request.input.ownership_controls.rules;
        if !matches!(rules.as_slice(), [rule] if rule.object_ownership.as_str() == ENFORCED) {
            let message =
                format!("The only ownership is {ENFORCED}, because ACLs of S3 are not supported.");
            return Err(error(S3ErrorCode::AccessControlListNotSupported, message));
        }
        self.set(&request.input.bucket, OWNERSHIP, Some(ENFORCED.into()))
            .await
    }

    pub(super) async fn delete_bucket_ownership_controls(
        &self,
        request: S3Request<dto::DeleteBucketOwnershipControlsInput>,
    ) -> Answer<dto::DeleteBucketOwnershipControlsOutput> {
        self.set(&request.input.bucket, OWNERSHIP, None).await
    }
}

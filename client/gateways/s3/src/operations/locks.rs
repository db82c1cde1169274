//! Object lock: the default retention of a bucket, and the retention and the legal hold of a version. The cluster enforces
//! them for every interface (FOLD-Q7).
use super::settings::absent;
use crate::details::{iso_date, microseconds_of, time_of_microseconds, version_of};
use crate::errors::{Answer, error, invalid, named, no_such_key, refused};
use crate::visit::{Visit, set_header};
use dfs_wire::objects::{ENABLED, VERSIONING};
use dfs_wire::quotas::{RETENTION_DAYS_MAX, RETENTION_YEARS_MAX};
use dfs_wire::v1::change_object::Change;
use dfs_wire::v1::{RetentionMode, lock_object};
use dfs_wire::{Code, v1};
use hyper::{HeaderMap, StatusCode};
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result, dto};

const GOVERNANCE: &str = "GOVERNANCE";
const COMPLIANCE: &str = "COMPLIANCE";
const ON: &str = "ON";
const OFF: &str = "OFF";

/// The headers with which a request locks a new object.
pub(super) struct LockHeaders {
    pub(super) mode: Option<dto::ObjectLockMode>,
    pub(super) until: Option<dto::Timestamp>,
    pub(super) legal_hold: Option<dto::ObjectLockLegalHoldStatus>,
}

/// Takes the [`LockHeaders`] from the input of an operation.
macro_rules! lock_headers {
    ($input:expr) => {
        $crate::operations::locks::LockHeaders {
            mode: $input.object_lock_mode.take(),
            until: $input.object_lock_retain_until_date.take(),
            legal_hold: $input.object_lock_legal_hold_status.take(),
        }
    };
}
pub(super) use lock_headers;

fn malformed(message: &str) -> S3Error {
    error(S3ErrorCode::MalformedXML, message)
}

fn mode_of(text: &str) -> Option<RetentionMode> {
    match text {
        GOVERNANCE => Some(RetentionMode::Governance),
        COMPLIANCE => Some(RetentionMode::Compliance),
        _ => None,
    }
}

fn mode_text(mode: RetentionMode) -> Option<&'static str> {
    match mode {
        RetentionMode::Governance => Some(GOVERNANCE),
        RetentionMode::Compliance => Some(COMPLIANCE),
        RetentionMode::None => None,
    }
}

fn hold_of(status: &dto::ObjectLockLegalHoldStatus) -> Option<bool> {
    [ON, OFF]
        .contains(&status.as_str())
        .then(|| status.as_str() == ON)
}

fn hold_text(lock: v1::ObjectLock) -> &'static str {
    if lock.has_legal_hold { ON } else { OFF }
}

/// Returns `None` unless it has a known mode and a date, or neither.
fn retention_of(mode: Option<&str>, until: Option<&dto::Timestamp>) -> Option<v1::ObjectLock> {
    match (mode, until) {
        (None, None) => Some(v1::ObjectLock::default()),
        (Some(mode), Some(until)) => Some(v1::ObjectLock {
            mode: mode_of(mode)?.into(),
            until_us: microseconds_of(until),
            has_legal_hold: false,
        }),
        _ => None,
    }
}

fn rule_of(asked: dto::ObjectLockConfiguration) -> S3Result<v1::LockRule> {
    if asked
        .object_lock_enabled
        .is_none_or(|it| it.as_str() != ENABLED)
    {
        return Err(malformed(
            "ObjectLockEnabled must be Enabled. Object lock cannot be turned off.",
        ));
    }
    let Some(default) = asked.rule.and_then(|rule| rule.default_retention) else {
        return Ok(v1::LockRule::default());
    };
    let mode = default.mode.and_then(|it| mode_of(it.as_str()));
    let Some(mode) = mode.filter(|_| default.days.is_some() != default.years.is_some()) else {
        return Err(malformed(
            "A default retention has the mode GOVERNANCE or COMPLIANCE, and either days or years.",
        ));
    };
    let count = |given: Option<i32>| given.unwrap_or(0).max(0).cast_unsigned();
    let rule = v1::LockRule {
        mode: mode.into(),
        days: count(default.days),
        years: count(default.years),
    };
    let message = format!(
        "A default retention has 1 to {RETENTION_DAYS_MAX} days, or 1 to {RETENTION_YEARS_MAX} years."
    );
    match rule.is_valid() {
        true => Ok(rule),
        false => Err(named(
            StatusCode::BAD_REQUEST,
            "InvalidRetentionPeriod",
            &message,
        )),
    }
}

pub(super) fn wrong_state(message: &str) -> S3Error {
    named(StatusCode::CONFLICT, "InvalidBucketState", message)
}

fn not_locked() -> S3Error {
    let message = "The object has no such lock.";
    named(
        StatusCode::NOT_FOUND,
        "NoSuchObjectLockConfiguration",
        message,
    )
}

/// Adds the lock of an object to the answer of GET or HEAD.
pub(super) fn add_headers(lock: v1::ObjectLock, headers: &mut HeaderMap) {
    if let Some(mode) = mode_text(lock.mode()) {
        let until = iso_date(&time_of_microseconds(lock.until_us));
        set_header(headers, "x-amz-object-lock-mode", mode);
        set_header(headers, "x-amz-object-lock-retain-until-date", &until);
    }
    set_header(headers, "x-amz-object-lock-legal-hold", hold_text(lock));
}

impl Visit {
    /// Returns `None` if the bucket has no object lock.
    pub(super) async fn lock_rule(&self, bucket: &str) -> S3Result<Option<v1::LockRule>> {
        let ruled = self.bucket(bucket).await?.ruled.unwrap_or_default();
        let own = ruled.directories.first().filter(|it| it.above == 0);
        Ok(own.and_then(|own| own.rules?.object_lock))
    }

    async fn need_lock_rule(&self, bucket: &str) -> S3Result {
        let message = "The bucket has no object lock.";
        match self.lock_rule(bucket).await? {
            Some(_) => Ok(()),
            None => Err(error(S3ErrorCode::InvalidRequest, message)),
        }
    }

    fn check_future(&self, lock: v1::ObjectLock) -> S3Result {
        match lock.mode_at(self.gateway.env.wall_us()) == lock.mode() {
            true => Ok(()),
            false => Err(invalid("The date of a retention must be in the future.")),
        }
    }

    /// Returns the lock that a request names for a new object. The bucket is checked here, before any byte is stored, and
    /// because an older primary would ignore the lock.
    pub(super) async fn new_lock(
        &self,
        bucket: &str,
        asked: LockHeaders,
    ) -> S3Result<Option<v1::ObjectLock>> {
        if asked.mode.is_none() && asked.until.is_none() && asked.legal_hold.is_none() {
            return Ok(None);
        }
        let mode = asked.mode.as_ref().map(dto::ObjectLockMode::as_str);
        let retention = retention_of(mode, asked.until.as_ref());
        let hold = asked.legal_hold.as_ref().map_or(Some(false), hold_of);
        let (Some(retention), Some(has_legal_hold)) = (retention, hold) else {
            return Err(invalid(
                "A retention needs the mode GOVERNANCE or COMPLIANCE, and a date. A legal hold is ON or OFF.",
            ));
        };
        self.check_future(retention)?;
        Box::pin(self.need_lock_rule(bucket)).await?;
        Ok(Some(v1::ObjectLock {
            has_legal_hold,
            ..retention
        }))
    }

    async fn set_lock_rule(&self, bucket: &str, rule: v1::LockRule) -> S3Result {
        let (fs, at) = (self.fs()?, self.address(bucket, "")?.bucket);
        match Box::pin(fs.set_lock_rule(&at, rule)).await {
            Ok(done) => self.saw(done.lsn),
            Err(refusal) if refusal.code() == Code::Conflict => {
                return Err(wrong_state(
                    "Object lock needs a bucket whose versioning is enabled.",
                ));
            }
            Err(refusal) => return Err(refused(refusal)),
        }
        Ok(())
    }

    /// Completes a new bucket with object lock. A request that is repeated does what the first one has left.
    pub(super) async fn enable_lock(&self, bucket: &str) -> S3Result {
        if self.lock_rule(bucket).await?.is_some() {
            return Ok(());
        }
        self.set::<()>(bucket, VERSIONING, Some(ENABLED.into()))
            .await?;
        self.set_lock_rule(bucket, v1::LockRule::default()).await
    }

    pub(super) async fn put_object_lock_configuration(
        &self,
        request: S3Request<dto::PutObjectLockConfigurationInput>,
    ) -> Answer<dto::PutObjectLockConfigurationOutput> {
        let input = request.input;
        let rule = rule_of(input.object_lock_configuration.unwrap_or_default())?;
        self.set_lock_rule(&input.bucket, rule).await?;
        Ok(S3Response::new(
            dto::PutObjectLockConfigurationOutput::default(),
        ))
    }

    pub(super) async fn get_object_lock_configuration(
        &self,
        request: S3Request<dto::GetObjectLockConfigurationInput>,
    ) -> Answer<dto::GetObjectLockConfigurationOutput> {
        let rule = self.lock_rule(&request.input.bucket).await?;
        let rule = rule.ok_or_else(|| absent("ObjectLockConfigurationNotFoundError"))?;
        let count = |count: u32| (count > 0).then_some(count.cast_signed());
        let default = mode_text(rule.mode()).map(|mode| dto::ObjectLockRule {
            default_retention: Some(dto::DefaultRetention {
                days: count(rule.days),
                mode: Some(dto::ObjectLockRetentionMode::from_static(mode)),
                years: count(rule.years),
            }),
        });
        let object_lock_configuration = Some(dto::ObjectLockConfiguration {
            object_lock_enabled: Some(dto::ObjectLockEnabled::from_static(ENABLED)),
            rule: default,
        });
        Ok(S3Response::new(dto::GetObjectLockConfigurationOutput {
            object_lock_configuration,
        }))
    }

    async fn lock_of(
        &self,
        bucket: &str,
        key: &str,
        version: Option<&str>,
    ) -> S3Result<v1::ObjectLock> {
        let (at, version) = (self.address(bucket, key)?, version_of(version)?);
        let lock = self.find(&at, version, None).await?.info.lock;
        if lock.is_none() {
            self.need_lock_rule(bucket).await?;
        }
        lock.ok_or_else(not_locked)
    }

    async fn change_lock(&self, bucket: &str, key: &str, lock: v1::LockObject) -> S3Result {
        self.need_lock_rule(bucket).await?;
        let (at, version) = (self.address(bucket, key)?, lock.version);
        if self
            .change(&at, Change::Lock(lock), None, None)
            .await?
            .is_some()
        {
            return Ok(());
        }
        self.find(&at, version, None).await?;
        Err(no_such_key())
    }

    pub(super) async fn get_object_retention(
        &self,
        request: S3Request<dto::GetObjectRetentionInput>,
    ) -> Answer<dto::GetObjectRetentionOutput> {
        let (input, version) = (&request.input, request.input.version_id.as_deref());
        let lock = self.lock_of(&input.bucket, &input.key, version).await?;
        let mode = mode_text(lock.mode()).ok_or_else(not_locked)?;
        let retention = Some(dto::ObjectLockRetention {
            mode: Some(dto::ObjectLockRetentionMode::from_static(mode)),
            retain_until_date: Some(time_of_microseconds(lock.until_us)),
        });
        Ok(S3Response::new(dto::GetObjectRetentionOutput { retention }))
    }

    pub(super) async fn put_object_retention(
        &self,
        request: S3Request<dto::PutObjectRetentionInput>,
    ) -> Answer<dto::PutObjectRetentionOutput> {
        let input = request.input;
        let asked = input.retention.unwrap_or_default();
        let mode = asked
            .mode
            .as_ref()
            .map(dto::ObjectLockRetentionMode::as_str);
        let Some(retention) = retention_of(mode, asked.retain_until_date.as_ref()) else {
            return Err(malformed(
                "A retention has the mode GOVERNANCE or COMPLIANCE, and a date.",
            ));
        };
        self.check_future(retention)?;
        let lock = v1::LockObject {
            version: version_of(input.version_id.as_deref())?,
            change: Some(lock_object::Change::Retention(retention)),
            bypasses_governance: input.bypass_governance_retention == Some(true),
        };
        self.change_lock(&input.bucket, &input.key, lock).await?;
        Ok(S3Response::new(dto::PutObjectRetentionOutput::default()))
    }

    pub(super) async fn get_object_legal_hold(
        &self,
        request: S3Request<dto::GetObjectLegalHoldInput>,
    ) -> Answer<dto::GetObjectLegalHoldOutput> {
        let (input, version) = (&request.input, request.input.version_id.as_deref());
        let lock = self.lock_of(&input.bucket, &input.key, version).await?;
        let status = Some(dto::ObjectLockLegalHoldStatus::from_static(hold_text(lock)));
        let legal_hold = Some(dto::ObjectLockLegalHold { status });
        Ok(S3Response::new(dto::GetObjectLegalHoldOutput {
            legal_hold,
        }))
    }

    pub(super) async fn put_object_legal_hold(
        &self,
        request: S3Request<dto::PutObjectLegalHoldInput>,
    ) -> Answer<dto::PutObjectLegalHoldOutput> {
        let input = request.input;
        let hold = input.legal_hold.and_then(|it| hold_of(&it.status?));
        let hold = hold.ok_or_else(|| malformed("The status of a legal hold is ON or OFF."))?;
        let lock = v1::LockObject {
            version: version_of(input.version_id.as_deref())?,
            change: Some(lock_object::Change::LegalHold(hold)),
            bypasses_governance: false,
        };
        self.change_lock(&input.bucket, &input.key, lock).await?;
        Ok(S3Response::new(dto::PutObjectLegalHoldOutput::default()))
    }
}

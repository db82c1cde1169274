//! Checks the lifecycle rules of a bucket, and says when they end an object, a version or an upload.
use crate::details::{OBJECT_TAGS_MAX, from_xml, seconds_of, stored_tags, tags_of};
use crate::errors::{error, invalid};
use bytes::Bytes;
use dfs_wire::objects::{KEY_BYTES_MAX, NEWER_VERSIONS_MAX};
use s3s::{S3ErrorCode, S3Result, dto};
use std::collections::BTreeSet;

pub(crate) const DAY_US: u64 = 86_400_000_000;
/// These two are as in S3.
const RULES_MAX: usize = 1000;
const ID_BYTES_MAX: usize = 255;

/// The way in which rules count days.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum Calendar {
    /// As in S3, the last day ends at the next midnight in UTC.
    #[default]
    Real,
    /// For tests: a day has this many µs.
    Short(u64),
}

impl Calendar {
    pub(super) fn after(self, since_us: u64, days: u64) -> u64 {
        let with = |day_us: u64| since_us.saturating_add(days.saturating_mul(day_us));
        match self {
            Calendar::Real => with(DAY_US).div_ceil(DAY_US).saturating_mul(DAY_US),
            Calendar::Short(day_us) => with(day_us),
        }
    }
}

/// The facts about a version that filters look at.
pub(crate) struct Subject<'a> {
    pub(crate) key: &'a str,
    pub(crate) size: u64,
    /// As they are stored.
    pub(crate) tags: &'a Bytes,
}

#[derive(Debug, Default)]
pub(super) struct Rule {
    id: String,
    prefix: String,
    tags: Vec<dto::Tag>,
    larger_than: Option<u64>,
    smaller_than: Option<u64>,
    days: Option<u64>,
    date_us: Option<u64>,
    pub(super) removes_markers: bool,
    pub(super) earlier_days: Option<u64>,
    /// The number of earlier versions that stay at any age.
    pub(super) earlier_kept: usize,
    pub(super) upload_days: Option<u64>,
}

/// The rules of a bucket.
#[derive(Debug)]
pub(crate) struct Rules {
    pub(super) stored: Bytes,
    enabled: Vec<Rule>,
}

fn days(given: Option<i32>) -> S3Result<u64> {
    let days = given.and_then(|days| u64::try_from(days).ok());
    days.filter(|days| *days > 0)
        .ok_or_else(|| invalid("The days of an action must be a positive number."))
}

fn date_us(date: &dto::Timestamp) -> S3Result<u64> {
    let date_us = u64::try_from(seconds_of(date)).map(|seconds| seconds * 1_000_000);
    let date_us = date_us.ok().filter(|it| it.is_multiple_of(DAY_US));
    date_us.ok_or_else(|| invalid("The date must be a midnight in UTC, from 1970 on."))
}

fn size(given: Option<i64>) -> S3Result<Option<u64>> {
    let size = given.map(u64::try_from).transpose();
    size.map_err(|_| invalid("A size in a filter cannot be negative."))
}

impl Rule {
    /// S3 wants several conditions inside `And`. Some clients put them beside it, so all of them apply.
    fn with_filter(given: &dto::LifecycleRule) -> S3Result<Rule> {
        let filter = given.filter.clone().unwrap_or_default();
        let and = filter.and.unwrap_or_default();
        let prefixes = [&given.prefix, &filter.prefix, &and.prefix];
        let prefixes = || prefixes.into_iter().flatten();
        let prefix = prefixes().max().cloned().unwrap_or_default();
        if prefix.len() > KEY_BYTES_MAX || !prefixes().all(|it| prefix.starts_with(it.as_str())) {
            return Err(invalid("No key can have the prefix of a rule."));
        }
        let tags = and.tags.into_iter().flatten().chain(filter.tag);
        let larger_than = [
            filter.object_size_greater_than,
            and.object_size_greater_than,
        ];
        let smaller_than = [filter.object_size_less_than, and.object_size_less_than];
        let larger_than = size(larger_than.into_iter().flatten().max())?;
        let smaller_than = size(smaller_than.into_iter().flatten().min())?;
        if smaller_than.is_some() && larger_than >= smaller_than {
            return Err(invalid("No object can have the sizes of a rule."));
        }
        Ok(Rule {
            id: given.id.clone().unwrap_or_default(),
            prefix,
            tags: tags_of(&stored_tags(tags.collect(), OBJECT_TAGS_MAX)?),
            larger_than,
            smaller_than,
            ..Rule::default()
        })
    }

    fn of(given: &dto::LifecycleRule) -> S3Result<Rule> {
        if given.transitions.is_some() || given.noncurrent_version_transitions.is_some() {
            let message = "The only storage class is STANDARD, so a rule cannot have transitions.";
            return Err(error(S3ErrorCode::InvalidStorageClass, message));
        }
        let mut rule = Rule::with_filter(given)?;
        if let Some(expiration) = &given.expiration {
            let marker = expiration.expired_object_delete_marker;
            match (expiration.days, &expiration.date, marker) {
                (Some(given), None, None | Some(false)) => rule.days = Some(days(Some(given))?),
                (None, Some(date), None | Some(false)) => rule.date_us = Some(date_us(date)?),
                (None, None, Some(removes)) => rule.removes_markers = removes,
                _ => {
                    let message =
                        "An expiration has one of Days, Date and ExpiredObjectDeleteMarker.";
                    return Err(error(S3ErrorCode::MalformedXML, message));
                }
            }
        }
        if let Some(earlier) = &given.noncurrent_version_expiration {
            rule.earlier_days = Some(days(earlier.noncurrent_days)?);
            let kept = usize::try_from(earlier.newer_noncurrent_versions.unwrap_or(0));
            let kept = kept.ok().filter(|kept| *kept <= NEWER_VERSIONS_MAX);
            let message = format!("A rule can keep up to {NEWER_VERSIONS_MAX} newer versions.");
            rule.earlier_kept = kept.ok_or_else(|| invalid(message))?;
        }
        if let Some(abort) = &given.abort_incomplete_multipart_upload {
            rule.upload_days = Some(days(abort.days_after_initiation)?);
        }
        let (has_tags, ends_uploads) = (!rule.tags.is_empty(), rule.upload_days.is_some());
        let has_sizes = rule.larger_than.or(rule.smaller_than).is_some();
        let message = if given.expiration.is_none() && rule.earlier_days.is_none() && !ends_uploads
        {
            "A rule needs an action."
        } else if ends_uploads && (has_tags || has_sizes) {
            "A rule for uploads can filter only by prefix."
        } else if rule.removes_markers && has_tags {
            "Delete markers have no tags, so a rule for them cannot filter by tags."
        } else {
            return Ok(rule);
        };
        Err(error(S3ErrorCode::InvalidRequest, message))
    }

    /// Returns when a current version of this age expires.
    pub(super) fn due_us(&self, calendar: Calendar, created_us: u64) -> Option<u64> {
        let after_days = self.days.map(|days| calendar.after(created_us, days));
        after_days.or(self.date_us)
    }

    pub(super) fn is_for_versions(&self) -> bool {
        self.removes_markers || self.days.or(self.date_us).or(self.earlier_days).is_some()
    }
}

/// Checks all rules, and returns those that are enabled.
fn enabled(given: &[dto::LifecycleRule]) -> S3Result<Vec<Rule>> {
    if given.len() > RULES_MAX {
        return Err(invalid(format!("A bucket can have {RULES_MAX} rules.")));
    }
    let (mut ids, mut enabled) = (BTreeSet::new(), Vec::new());
    for given in given {
        let rule = Rule::of(given)?;
        if rule.id.len() > ID_BYTES_MAX || !ids.insert(rule.id.clone()) {
            let message = format!("Each rule needs its own id of up to {ID_BYTES_MAX} bytes.");
            return Err(invalid(message));
        }
        match given.status.as_str() {
            "Enabled" => enabled.push(rule),
            "Disabled" => {}
            _ => {
                let message = "The status must be Enabled or Disabled.";
                return Err(error(S3ErrorCode::MalformedXML, message));
            }
        }
    }
    Ok(enabled)
}

impl Rules {
    /// The owner of a bucket can store any bytes. If one rule is not valid, none applies.
    pub(crate) fn of(stored: Bytes) -> S3Result<Rules> {
        let given = from_xml::<dto::BucketLifecycleConfiguration>(&stored);
        let enabled = enabled(&given.ok_or(S3ErrorCode::MalformedXML)?.rules)?;
        Ok(Rules { stored, enabled })
    }

    /// Returns the rules whose filters select a version.
    pub(super) fn selecting(&self, subject: &Subject<'_>) -> Vec<&Rule> {
        let (tags, size) = (tags_of(subject.tags), subject.size);
        let selects = |rule: &&Rule| {
            subject.key.starts_with(&rule.prefix)
                && rule.larger_than.is_none_or(|bound| size > bound)
                && rule.smaller_than.is_none_or(|bound| size < bound)
                && rule.tags.iter().all(|tag| tags.contains(tag))
        };
        self.enabled.iter().filter(selects).collect()
    }

    /// Returns when a current version expires, and the id of the rule.
    pub(crate) fn expiry(&self, subject: &Subject<'_>, created_us: u64) -> Option<(u64, &str)> {
        let rules = self.selecting(subject).into_iter();
        rules
            .filter_map(|rule| Some((rule.due_us(Calendar::Real, created_us)?, rule.id.as_str())))
            .min()
    }

    /// Returns prefixes that cover the keys of some rules, and do not overlap.
    pub(super) fn prefixes(&self, is_wanted: fn(&Rule) -> bool) -> Vec<String> {
        let rules = self.enabled.iter().filter(|rule| is_wanted(rule));
        let mut prefixes: Vec<String> = rules.map(|rule| rule.prefix.clone()).collect();
        prefixes.sort();
        prefixes.dedup_by(|later, earlier| later.starts_with(earlier.as_str()));
        prefixes
    }
}

//! Limits the history of a path to what stats and listings of the past would show (FOLD-M5, FOLD-R7).
use super::reads::{list, stat};
use super::who::Who;
use crate::read::{At, Sight};
use dfs_wire::{Code, Refusal, v1};

/// `None` is a caller whom permissions do not limit.
impl Sight for Option<Who<'_>> {
    fn check_stat(&self, at: At<'_>, path: &v1::Path) -> Result<(), Refusal> {
        let Some(who) = *self else {
            return Ok(());
        };
        let request = v1::StatRequest {
            path: Some(path.clone()),
            ..v1::StatRequest::default()
        };
        allow_absent(stat(at, who, &request).map(drop))
    }

    fn check_list(&self, at: At<'_>, path: &v1::Path) -> Result<(), Refusal> {
        let Some(who) = *self else {
            return Ok(());
        };
        let request = v1::ListRequest {
            path: Some(path.clone()),
            limit: 1,
            ..v1::ListRequest::default()
        };
        allow_absent(list(at, who, &request).map(drop))
    }
}

/// A user who gets one of these refusals may know that the path names nothing.
fn allow_absent(read: Result<(), Refusal>) -> Result<(), Refusal> {
    match read {
        Err(refusal) if matches!(refusal.code(), Code::NotFound | Code::WrongKind) => Ok(()),
        read => read,
    }
}

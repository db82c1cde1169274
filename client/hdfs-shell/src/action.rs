//! Carries out every change, in the cluster or on this machine. With `--dry-run`, it only describes the change.
use super::{ShellResult, print};
use dfs_cli::ResolvedAddress;
use dfs_cli::call::Call;
use std::cell::Cell;

/// `done` describes the change of `place`, such as `removed /a`. With `--dry-run`, `action` never runs, and `would have
/// removed /a` is printed.
pub(super) async fn carry_out<T: Default>(
    call: &Call,
    place: &ResolvedAddress,
    done: String,
    action: impl Future<Output = ShellResult<T>>,
) -> ShellResult<T> {
    if call.options.dry_run {
        call.warn_if_in_mirror(place);
    }
    carry_out_locally(call, done, Box::pin(action)).await
}

/// Like [`carry_out`], for an action that only sends changes to the cluster. In a dry run, that plans them, and refuses what it
/// would refuse.
pub(super) async fn plan_or_carry_out(
    call: &Call,
    place: &ResolvedAddress,
    done: String,
    action: impl Future<Output = ShellResult>,
) -> ShellResult {
    if call.options.dry_run && !place.fs.was_mirror() {
        Box::pin(action).await?;
        return print(call, &format!("would have {done}"));
    }
    carry_out(call, place, done, action).await
}

/// Like [`plan_or_carry_out`], but a dry run plans only the first of these actions. The others may need its result, as in
/// `-mkdir /a /a/b`.
pub(super) async fn plan_first_or_carry_out(
    call: &Call,
    is_first: &Cell<bool>,
    place: &ResolvedAddress,
    done: String,
    action: impl Future<Output = ShellResult>,
) -> ShellResult {
    match is_first.replace(false) {
        true => plan_or_carry_out(call, place, done, action).await,
        false => carry_out(call, place, done, action).await,
    }
}

/// Prints the line with which HDFS confirms a change.
pub(super) fn confirm(call: &Call, line: &str) -> ShellResult {
    match call.options.dry_run {
        true => Ok(()),
        false => print(call, line),
    }
}

/// Like [`carry_out`], for a change of this machine.
pub(super) async fn carry_out_locally<T: Default>(
    call: &Call,
    done: String,
    action: impl Future<Output = ShellResult<T>>,
) -> ShellResult<T> {
    if !call.options.dry_run {
        return action.await;
    }
    print(call, &format!("would have {done}"))?;
    Ok(T::default())
}

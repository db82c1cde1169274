//! Carries out every change, in the cluster or on this machine. With `--dry-run`, it only describes the change.
use super::{ShellResult, print};
use dfs_cli::ResolvedAddress;
use dfs_cli::call::Call;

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

/// Does the same for a change of this machine.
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

//! Finds the history that a shorter retention would delete. It cannot be read again, even if the retention is made
//! longer later.
use crate::commands::pin::note_in_the_way;
use crate::status::gather::{Seen, gather};
use dfs_cli::calendar;
use dfs_cli::call::Call;
use dfs_cli::failure::Outcome;
use dfs_cli::figures;
use dfs_cli::remote::Cluster;
use dfs_env::Env;
use dfs_fs::settings::Setting;
use dfs_fs::{Code, Fs, When, v1};

const SECOND_US: u64 = 1_000_000;
const MIB: u64 = 1 << 20;

/// Describes the history that these changes would delete now. Returns `None` if it is not longer than the new limits.
/// Also names the pins that keep a part of it.
pub(super) async fn cut_off(
    call: &Call,
    cluster: &Cluster,
    changes: &[(&'static Setting, Option<u64>)],
) -> Outcome<Option<String>> {
    let states = cluster.fs.settings(When::Head).await?.value;
    let (mut parts, mut until_lsn) = (Vec::new(), 0_u64);
    for (setting, value) in changes {
        let state = states
            .iter()
            .find(|state| state.setting == setting.number as u32);
        let (now, default) = state.map_or((0, 0), |state| (state.value, state.default_value));
        let next = value.unwrap_or(default);
        if !is_shorter(next, now) {
            continue;
        }
        let cut = match setting.number {
            v1::Setting::RetentionSeconds => before(&cluster.fs, next).await?,
            // The LSN is not known, so every pin may be in the way.
            v1::Setting::RetentionMib => beyond(&call.env, cluster, next)
                .await?
                .map(|it| (it, u64::MAX)),
            _ => None,
        };
        if let Some((part, lsn)) = cut {
            parts.push(part);
            until_lsn = until_lsn.max(lsn);
        }
    }
    if until_lsn > 0 {
        note_in_the_way(call, &cluster.fs, until_lsn).await?;
    }
    Ok((!parts.is_empty()).then(|| parts.join(", and ")))
}

/// 0 means that there is no limit.
fn is_shorter(next: u64, now: u64) -> bool {
    next != 0 && (now == 0 || next < now)
}

/// Also returns the LSN at which the history would begin.
async fn before(fs: &Fs, seconds: u64) -> Outcome<Option<(String, u64)>> {
    match fs
        .resolve(When::AgoUs(seconds.saturating_mul(SECOND_US)))
        .await
    {
        Ok(moment) if moment.lsn > 1 => {
            let since = calendar::format(moment.log_time_us);
            Ok(Some((format!("everything before {since}"), moment.lsn)))
        }
        Ok(_) => Ok(None),
        // This history cannot be read now either, or the cluster did not exist yet.
        Err(refusal) if matches!(refusal.code(), Code::Trimmed | Code::NotFound) => Ok(None),
        Err(refusal) => Err(refusal.into()),
    }
}

async fn beyond(env: &Env, cluster: &Cluster, mib: u64) -> Outcome<Option<String>> {
    let seen = gather(env, &cluster.connector).await?;
    let exact = seen.primary().and_then(|(_, it)| it.history_log_bytes);
    let kept = mib.saturating_mul(MIB);
    let may_be_more = exact
        .or_else(|| estimate(&seen))
        .is_none_or(|held| held > kept);
    Ok(may_be_more.then(|| format!("all but the last {} of log", figures::bytes(kept))))
}

/// Estimates the size of the log for an older primary, if all units answer. Each record is stored as often as its stripe has
/// units.
fn estimate(seen: &Seen) -> Option<u64> {
    let status = &seen.status;
    let units = status.units.iter();
    let held = units.filter_map(|(_, answer)| Some(answer.as_ref().ok()?.log_bytes));
    let copies = status.sequencer.stripes.iter();
    let copies = copies.map(|stripe| stripe.units.len() as u64).min();
    let held = held.sum::<u64>() / copies.unwrap_or(1).max(1);
    seen.silent_units().next().is_none().then_some(held)
}

#[cfg(test)]
mod tests {
    use super::is_shorter;

    #[test]
    fn without_end_is_the_longest() {
        let shorter = [(5, 0), (5, 6)].map(|(next, now)| is_shorter(next, now));
        let longer = [(0, 5), (0, 0), (5, 5), (6, 5)].map(|(next, now)| is_shorter(next, now));
        assert_eq!((shorter, longer), ([true; 2], [false; 4]));
    }
}

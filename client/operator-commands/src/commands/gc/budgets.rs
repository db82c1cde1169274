//! Finds the pins that would exceed their budgets if history were deleted (FOLD-K5).
use dfs_cli::call::Call;
use dfs_cli::failure::Outcome;
use dfs_cli::figures;
use dfs_fs::{Code, Fs, Seen, Space, When};
use dfs_wire::v1::{self, NamedPinKind, PinPolicy};
use std::time::Duration;

/// A consumer or a stream that has nothing to do moves its pin within 10 s.
const MOVES_WITHIN: Duration = Duration::from_secs(12);
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// A range pin that would keep more than its budget.
struct Excess {
    pin: v1::NamedPin,
    report: v1::PinReport,
}

/// Returns the use of space without the history before `floor_lsn`, and warns of the pins that would then exceed their budgets.
/// First waits for those of them that are about to move.
pub(super) async fn space_without(call: &Call, fs: &Fs, floor_lsn: u64) -> Outcome<Seen<Space>> {
    let mut space = fs.space_of_all(floor_lsn).await?;
    let mut all = excesses(fs, &space.value, floor_lsn).await?;
    if !all.is_empty() && wait_for_moves(call, fs, &all).await? {
        space = fs.space_of_all(floor_lsn).await?;
        all = excesses(fs, &space.value, floor_lsn).await?;
    }
    for it in all {
        call.messages.warning(&it.warning());
    }
    Ok(space)
}

async fn excesses(fs: &Fs, space: &Space, floor_lsn: u64) -> Outcome<Vec<Excess>> {
    if floor_lsn == 0 || space.pin_costs.is_empty() {
        return Ok(Vec::new());
    }
    let reports = fs.pins(NamedPinKind::Unspecified).await?.value;
    let all = reports.into_iter().filter_map(|mut report| {
        let pin = report.pin.take().filter(|it| it.cursor().is_some())?;
        report.file_bytes = *space.pin_costs.get(&pin.id().to_string())?;
        (report.used_bytes() > report.budget_bytes).then_some(Excess { pin, report })
    });
    Ok(all.collect())
}

/// Returns false if no program seems to follow the log with one of these pins.
async fn wait_for_moves(call: &Call, fs: &Fs, all: &[Excess]) -> Outcome<bool> {
    let head_us = fs.resolve(When::Head).await?.log_time_us;
    let recent_us = head_us.saturating_sub(MOVES_WITHIN.as_micros() as u64);
    let follows =
        |it: &&Excess| it.pin.version > it.pin.created_lsn && it.report.log_time_us >= recent_us;
    let (deadline, mut has_waited) = (call.env.now() + MOVES_WITHIN, false);
    for Excess { pin, .. } in all.iter().filter(follows) {
        has_waited = true;
        call.messages
            .note(&format!("waiting a moment for {} to move", pin.id()));
        while call.env.now() < deadline && is_unmoved(fs, pin).await? {
            call.env.sleep(LOOK_EVERY).await;
        }
    }
    Ok(has_waited)
}

async fn is_unmoved(fs: &Fs, pin: &v1::NamedPin) -> Outcome<bool> {
    match fs.pin(&pin.id()).await {
        Err(refusal) if refusal.code() == Code::NotFound => Ok(false),
        now => Ok(now?.value.pin.is_some_and(|it| it.lsn == pin.lsn)),
    }
}

impl Excess {
    fn warning(&self) -> String {
        let (id, used_bytes) = (self.pin.id(), self.report.used_bytes());
        let then = match (self.pin.policy(), self.pin.kind()) {
            (PinPolicy::Block, _) => "changes of files are refused",
            (_, NamedPinKind::Stream) => "the stream ends permanently",
            (_, NamedPinKind::Mirror) => "the mirror has to catch up from a snapshot",
            _ => "it loses changes",
        };
        format!(
            "warning: without this history, {id} keeps {} with a budget of {}, so {then}\n  \
             do: let it catch up first, or raise its budget: dfsctl pin set {id} --budget {}MiB",
            figures::bytes(used_bytes),
            figures::bytes(self.report.budget_bytes),
            (2 * used_bytes).div_ceil(1 << 20)
        )
    }
}

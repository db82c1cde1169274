//! Lists named pins with their lag and the log that they keep (FOLD-K1, FOLD-K5).
use super::{At, moment_of};
use crate::permit::visible_pin;
use crate::plan::pins::budget_of;
use crate::state;
use crate::state::walk::store_failed;
use crate::view::{Snapshot, ViewError};
use dfs_rpc::caller::Caller;
use dfs_wire::pins::check_name;
use dfs_wire::v1::NamedPinKind;
use dfs_wire::{Code, Refusal, v1};

/// The most pins in one page. Each has at most 10 KiB, so that the answer fits into a message.
const PAGE_PINS_MAX: usize = 128;

/// The facts that the reports of all pins share.
struct Reporter<'a> {
    snapshot: &'a Snapshot,
    settings: v1::Settings,
    /// Without range pins, the log or the states before this LSN would not be kept.
    usual_lsn: u64,
}

impl<'a> Reporter<'a> {
    fn new(snapshot: &'a Snapshot) -> Result<Reporter<'a>, ViewError> {
        let log_lsn = state::log_kept_from(snapshot)?.by_snapshots;
        Ok(Reporter {
            snapshot,
            settings: state::settings(snapshot)?,
            usual_lsn: log_lsn.max(state::retention_lsn(snapshot)?),
        })
    }

    fn report(&self, pin: v1::NamedPin) -> Result<v1::PinReport, Refusal> {
        let (snapshot, stamp) = (self.snapshot, self.snapshot.stamp);
        let time_of = |lsn| moment_of(snapshot, lsn).map(|moment| moment.log_time_us);
        let bytes_before = |lsn| state::log_bytes_before(snapshot, lsn).map_err(store_failed);
        let mut report = v1::PinReport::default();
        if let Some(lsn) = pin.point().or(pin.cursor()) {
            report.log_time_us = time_of(lsn)?;
        }
        if let Some(cursor) = pin.cursor() {
            report.lag_records = stamp.lsn.saturating_sub(cursor);
            let waits_since_us = time_of(stamp.lsn.min(cursor + 1))?;
            report.lag_us = stamp.log_time_us.saturating_sub(waits_since_us);
            report.budget_bytes = budget_of(&pin, &self.settings);
            if cursor < self.usual_lsn {
                report.log_bytes =
                    bytes_before(self.usual_lsn)?.saturating_sub(bytes_before(cursor)?);
            }
        }
        report.pin = Some(pin);
        Ok(report)
    }
}

/// Answers a client. `user` is `None` if the caller is not a verified user.
pub(crate) fn pins(
    snapshot: &Snapshot,
    user: Option<&Caller>,
    request: &v1::PinsRequest,
) -> Result<v1::Pins, Refusal> {
    let asked = v1::PinId::new(request.kind(), &request.name);
    let first = request.from.as_ref().unwrap_or(&asked);
    let is_named = !request.name.is_empty();
    if !first.name.is_empty() {
        check_name(&first.name).map_err(|why| Refusal::new(Code::Invalid, "the pin", why))?;
    }
    let mut page = v1::Pins::default();
    if let Some(key) = request.stream_row {
        if let Some(user) = user {
            user.require(v1::UserRole::Administer, "read the rows of a stream")?;
        }
        check_name(&request.name).map_err(|why| Refusal::new(Code::Invalid, "the pin", why))?;
        let row = state::stream_rows::get(snapshot, &request.name, key);
        page.stream_row = row.map_err(store_failed)?.map(Box::new);
        return Ok(page);
    }
    let reporter = Reporter::new(snapshot).map_err(store_failed)?;
    for pin in state::pins::from(snapshot, first) {
        let pin = pin.map_err(store_failed)?;
        if request.kind != 0 && pin.kind != request.kind || is_named && pin.name != request.name {
            break;
        }
        let Some(pin) = visible_pin(At::head(snapshot), user, pin, is_named) else {
            continue;
        };
        if page.pins.len() == PAGE_PINS_MAX {
            page.next = Some(pin.id());
            break;
        }
        page.pins.push(reporter.report(pin)?);
    }
    Ok(page)
}

/// Returns the range pins for a status, without their large fields.
pub(crate) fn range_pins(snapshot: &Snapshot) -> Result<Vec<v1::PinReport>, Refusal> {
    let pins = state::pins::of_kinds(snapshot, NamedPinKind::is_range).map_err(store_failed)?;
    if pins.is_empty() {
        return Ok(Vec::new());
    }
    let reporter = Reporter::new(snapshot).map_err(store_failed)?;
    let reports = pins.into_iter().map(|pin| {
        reporter.report(v1::NamedPin {
            path: Default::default(),
            settings: Default::default(),
            position: Default::default(),
            ..pin
        })
    });
    reports.collect()
}

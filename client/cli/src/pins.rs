//! Shows and deletes named pins, for the commands on snapshots and on other pins.
use crate::call::Call;
use crate::failure::Outcome;
use crate::json::put_bytes;
use crate::place::ResolvedAddress;
use crate::{address, ask, figures, quote};
use dfs_fs::v1::{self, NamedPinKind, PinId};
use dfs_fs::{Code, Fs};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The pins of the streams that a command has read, by the profile of their cluster.
pub(crate) type KnownStreams = tokio::sync::Mutex<BTreeMap<Option<String>, Vec<v1::NamedPin>>>;

/// Returns the streams that this user may see in the cluster of a place. A command asks each cluster only once, and gets none
/// if that read has failed or was dropped.
pub async fn streams(call: &Call, place: &ResolvedAddress) -> Vec<v1::NamedPin> {
    let mut known = call.known_streams.lock().await;
    let is_first = !known.contains_key(&place.profile);
    let streams = known.entry(place.profile.clone()).or_default();
    if is_first && let Ok(seen) = Box::pin(place.fs.pins(NamedPinKind::Stream)).await {
        streams.extend(seen.value.into_iter().filter_map(|report| report.pin));
    }
    streams.clone()
}

const WITHIN_RETENTION: &str = "then kept only within the retention";

/// The bytes of files that pins keep, by `KIND/NAME`. `None`: the user may not ask for them, or buckets of the block map are away.
pub struct Costs(Option<BTreeMap<String, u64>>);

impl Costs {
    /// Reads the whole block map, unless there are no pins.
    pub async fn of(fs: &Fs, reports: &[v1::PinReport]) -> Outcome<Costs> {
        if reports.is_empty() || fs.lacks_role(v1::UserRole::Observe) {
            return Ok(Costs(None));
        }
        match Box::pin(fs.space_of_all(0)).await {
            Err(refusal) if refusal.code() == Code::Denied => Ok(Costs(None)),
            Err(refusal) if refusal.state_cause() == v1::StateCause::SliceAway => Ok(Costs(None)),
            space => Ok(Costs(Some(space?.value.pin_costs))),
        }
    }

    /// Returns the bytes of files and of the log together.
    pub fn bytes(&self, report: &v1::PinReport) -> Option<u64> {
        let files = self.0.as_ref()?.get(&report.pin.as_ref()?.id().to_string());
        Some(report.log_bytes + files.copied().unwrap_or(0))
    }

    pub fn shown(&self, report: &v1::PinReport) -> String {
        self.bytes(report)
            .map_or_else(|| "-".to_owned(), figures::bytes)
    }
}

/// Returns the client for the cluster in use, with `--dry-run` and `--if-lsn`.
pub async fn client(call: &Call) -> Outcome<Fs> {
    let fs = call.connections.cluster().await?.fs;
    Ok(fs
        .with_if_lsn(call.options.if_lsn)
        .with_dry_run(call.options.dry_run))
}

/// Returns the path of a pin as an address.
pub fn path(pin: &v1::NamedPin) -> String {
    quote::shown(&address::escape(&pin.path))
}

/// Says which changes a pin has lost, and why.
pub fn loss(pin: &v1::NamedPin) -> Option<String> {
    let (lost, loss) = (pin.lost_range()?, pin.loss?);
    if loss.budget_bytes == 0 {
        return Some(format!(
            "{lost}, because the cluster was restored or promoted"
        ));
    }
    let (used, budget) = (
        figures::bytes(loss.used_bytes),
        figures::bytes(loss.budget_bytes),
    );
    Some(format!(
        "{lost}, because it kept {used} with a budget of {budget}"
    ))
}

/// Returns the fields of a pin, with the bytes that it keeps.
pub fn to_json(report: &v1::PinReport, costs: &Costs) -> Value {
    let pin = report.pin.clone().unwrap_or_default();
    let mut fields = figures_json(report);
    put_bytes(&mut fields, "path", &[b"/", &pin.path[..]].concat());
    fields["kept_bytes"] = costs.bytes(report).into();
    fields
}

/// Returns the fields that a status has of a pin.
pub fn figures_json(report: &v1::PinReport) -> Value {
    let pin = report.pin.clone().unwrap_or_default();
    let mut fields = json!({
        "pin": pin.id().to_string(), "name": pin.name, "type": pin.kind().word(), "owner": pin.owner,
        "pinned_lsn": pin.lsn, "pinned_log_time_us": report.log_time_us, "version": pin.version,
        "created_lsn": pin.created_lsn, "created_us": pin.created_us, "state": pin.state_word(),
    });
    if pin.kind().is_range() {
        fields["lag_records"] = report.lag_records.into();
        fields["lag_us"] = report.lag_us.into();
        fields["log_bytes"] = report.log_bytes.into();
        fields["budget_bytes"] = report.budget_bytes.into();
        fields["policy"] = pin.policy().word().into();
        fields["loss"] = pin.loss.map_or(Value::Null, |loss| {
            json!({
                "from_lsn": loss.from_lsn, "until_lsn": (loss.until_lsn > 0).then_some(loss.until_lsn),
                "used_bytes": loss.used_bytes, "budget_bytes": loss.budget_bytes,
            })
        });
    }
    match pin.kind() {
        NamedPinKind::Archive => {
            fields["target"] = pin.target.into();
            fields["first_lsn"] = pin.first_lsn.into();
        }
        NamedPinKind::Branch => {
            fields["tree"] = pin.created_lsn.into();
            fields["shared"] = pin.is_shared.into();
            if pin.is_restoring() {
                fields["restoring"] = true.into();
            }
        }
        NamedPinKind::Schedule => {
            fields["every_seconds"] = pin.every_seconds.into();
            fields["keep"] = pin.keep.into();
        }
        NamedPinKind::Snapshot if !pin.schedule.is_empty() => {
            fields["schedule"] = pin.schedule.into()
        }
        _ => {}
    }
    fields
}

/// Prints the result of a change, or of a dry run: `deleted snapshot/monday  lsn 12`.
pub fn changed(
    call: &Call,
    kind: &str,
    did: &str,
    id: &PinId,
    mut fields: Value,
    lsn: u64,
) -> Outcome {
    let dry_run = call.options.dry_run;
    fields["pin"] = id.to_string().into();
    fields["name"] = id.name.as_str().into();
    fields["dry_run"] = dry_run.into();
    let line = match dry_run {
        true => format!("would have {did} {id}"),
        false => format!("{did} {id}  lsn {lsn}"),
    };
    call.output
        .result(kind, lsn, fields, id.name.as_bytes(), &line)
}

/// Deletes a pin, and asks first if it keeps anything.
pub async fn delete(call: &Call, fs: &Fs, id: &PinId) -> Outcome {
    let pin = fs.pin(id).await?.value.pin.unwrap_or_default();
    let lost = match (pin.point(), pin.cursor()) {
        _ if id.kind() == NamedPinKind::Branch => {
            Some("Its changes that are not merged are lost, and cannot be undone".to_owned())
        }
        _ if id.kind() == NamedPinKind::Stream => Some(
            "The stream can then never continue. All files stay, and so does its end in the other cluster; \
             dfsctl repl delete deletes both ends"
                .to_owned(),
        ),
        (Some(lsn), _) => Some(format!("The state of lsn {lsn} is {WITHIN_RETENTION}")),
        (_, Some(lsn)) => Some(format!(
            "The changes after lsn {lsn} are {WITHIN_RETENTION}"
        )),
        _ => None,
    };
    if let Some(lost) = lost.filter(|_| !call.options.dry_run) {
        let question = format!("delete {id}? {lost}");
        ask::confirm(&question, call.options.yes)?;
    }
    let lsn = fs.remove_pin(id).await?.lsn;
    changed(call, "PinDeleted", "deleted", id, json!({}), lsn)
}

//! VerifyLog: reads the files of the log from the device, and says what is damaged and what each frame contains (LOG-U7).
//!
//! Frames in a damaged place are marked like those that the scrub finds, so they are fetched from other units.

use std::io;

use bytes::Bytes;
use dfs_env::{Disk, OpenMode};
use dfs_keys::{KEY_FILES, sha256};
use dfs_segment::{DeviceReader, Flaw, Position, ReadError, Verified};
use dfs_wire::frame::Frame;
use dfs_wire::v1::verify_log_request::Wanted;
use dfs_wire::{Code, Refusal, v1};

use crate::config::UnitConfig;
use crate::identity::{self, Identity};
use crate::log::ledger::Ledger;
use crate::log::read::{is_held, mark_damaged};
use crate::log::{scrub, stream};
use crate::order_copy;
use crate::unit::places::Placed;

/// The number of damaged places that a unit remembers having reported.
const REPORTED_MAX: usize = 4096;
const LANES_MAX: usize = 16;

pub(crate) async fn verify(
    ledger: &Ledger,
    wanted: Option<Wanted>,
) -> Result<v1::VerifyLogAnswer, Refusal> {
    let what = format!("the log of unit {}", ledger.config.unit_id);
    let answer = match wanted {
        None => return Err(Refusal::new(Code::Invalid, what, "no part of it is named")),
        _ if !ledger.state.lock().is_based() => {
            let why = "the unit has received nothing from the sequencer yet";
            return Err(Refusal::new(Code::Unavailable, what, why));
        }
        Some(Wanted::FileAt(position)) => file(ledger, position).await,
        Some(Wanted::Frames(request)) => frames(ledger, request).await,
    };
    answer.map_err(|e| Refusal::new(Code::Unavailable, what, e.to_string()))
}

fn path_of(config: &UnitConfig, name: &str) -> String {
    match config.log_directory.as_str() {
        "" => name.to_owned(),
        directory => format!("{directory}/{name}"),
    }
}

async fn file(ledger: &Ledger, position: u64) -> io::Result<v1::VerifyLogAnswer> {
    let config = &ledger.config;
    let mut answer = v1::VerifyLogAnswer::default();
    if position == 0 {
        answer.damage = small_files(config).await?;
    }
    let verified = ledger.reader.verify(&*config.log, Position(position));
    if let Some(verified) = verified.await? {
        let Verified { positions, .. } = &verified;
        answer.bytes = positions.end.0 - positions.start.0;
        answer.next_file_at = if verified.is_last { 0 } else { positions.end.0 };
        for flaw in &verified.flaws {
            answer.damage.push(report(ledger, &verified, flaw));
        }
    }
    Ok(answer)
}

/// Describes a flaw, and marks the frames in it as damaged.
fn report(ledger: &Ledger, segment: &Verified, flaw: &Flaw) -> v1::LogDamage {
    let mut lanes = Vec::new();
    if let Some(lost) = &flaw.lost {
        let positions = lost.start.0..lost.end.0;
        lanes = ledger.state.lock().lsns_at(&positions);
        lanes.truncate(LANES_MAX);
        scrub::found(ledger, positions);
    }
    // The unit still has the file open, and reads its frames from there.
    let is_removed = flaw.offsets.is_empty() && flaw.lost.is_none();
    let is_known = !is_removed && !is_new(ledger, segment, flaw) && lanes.is_empty();
    let name = match segment.file.as_str() {
        "" => stream::DIR,
        name => name,
    };
    let advice = match is_removed {
        true => {
            "Put the file back. If other units have the same log, a restart of this process fetches it from them"
        }
        false => "",
    };
    v1::LogDamage {
        file: path_of(&ledger.config, name),
        offset: flaw.offsets.start,
        length: flaw.offsets.end.saturating_sub(flaw.offsets.start),
        why: flaw.why.to_owned(),
        lanes,
        is_known,
        advice: advice.to_owned(),
    }
}

/// Remembers a flaw. Its bytes stay in the file until the log is trimmed, although its frames are written again elsewhere.
fn is_new(ledger: &Ledger, segment: &Verified, flaw: &Flaw) -> bool {
    let start = ledger.reader.start().0;
    let place = [
        segment.positions.start.0,
        flaw.offsets.start,
        flaw.offsets.end,
    ];
    let mut reported = ledger.reported_flaws.lock();
    reported.retain(|place| place[0] >= start);
    match reported.len() < REPORTED_MAX {
        true => reported.insert(place),
        false => !reported.contains(&place),
    }
}

async fn small_files(config: &UnitConfig) -> io::Result<Vec<v1::LogDamage>> {
    let mut damage = Vec::new();
    let mut found = |name: &str, why: &str, advice: String| {
        damage.push(v1::LogDamage {
            file: path_of(config, name),
            why: why.to_owned(),
            advice,
            ..v1::LogDamage::default()
        });
    };
    let order = read_small(&*config.log, order_copy::NAME).await?;
    if order.is_some_and(|bytes| !order_copy::is_intact(&bytes)) {
        let advice = "Restart this process: it then writes the file again".to_owned();
        found(order_copy::NAME, "its checksum does not match", advice);
    }
    // The file has no checksum, but the directory for extents has the same one.
    let own = read_small(&*config.log, identity::FILE).await?;
    let other = read_small(&*config.extents, identity::FILE).await?;
    if own != other && other.is_some_and(|bytes| is_identity_of(config, &bytes)) {
        let advice = format!(
            "Copy {}/{} over it before this process starts again",
            config.extents_directory,
            identity::FILE
        );
        found(identity::FILE, "it does not name this unit", advice);
    }
    let [keys, copy] = KEY_FILES;
    let stored = read_small(&*config.log, keys).await?;
    let is_missing = stored.is_none() && config.log_keys.is_some();
    if is_missing || stored != read_small(&*config.log, copy).await? {
        let why = format!("it or {copy} is missing or damaged");
        // The process may have the last copy of the keys.
        let advice =
            "Do not stop this process. Run dfsctl encrypt rotate: it writes both files again"
                .to_owned();
        found(keys, &why, advice);
    }
    Ok(damage)
}

fn is_identity_of(config: &UnitConfig, bytes: &[u8]) -> bool {
    let identity = Identity {
        nonce: config.nonce.clone(),
        cluster_id: config.cluster_id.clone(),
        is_encrypted: config.log_keys.is_some(),
    };
    identity::text(&identity).as_bytes() == bytes
}

async fn read_small(disk: &dyn Disk, name: &str) -> io::Result<Option<Bytes>> {
    let file = match disk.open(name, OpenMode::Existing).await {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    let len = file.len().await? as usize;
    file.read_device(0, len).await.map(Some)
}

async fn frames(ledger: &Ledger, request: v1::VerifyFrames) -> io::Result<v1::VerifyLogAnswer> {
    let lsns = request.from_lsn..request.until_lsn;
    let (mut placed, until_lsn) = ledger.state.lock().placed(request.stripe, lsns);
    placed.sort_unstable_by_key(|frame| frame.position);
    let mut answer = v1::VerifyLogAnswer {
        until_lsn,
        ..v1::VerifyLogAnswer::default()
    };
    let mut device = ledger.reader.on_device();
    for frame in &placed {
        match read_frame(ledger, &mut device, frame, &mut answer).await {
            Ok(()) => answer.bytes += u64::from(frame.held.len()),
            Err(ReadError::Io(e)) => return Err(e),
            Err(_) => {} // it was trimmed after it was listed
        }
    }
    answer.trim_lsn = ledger.state.lock().trim_lsn();
    Ok(answer)
}

/// Adds the frame to the answer, or its damage.
async fn read_frame(
    ledger: &Ledger,
    device: &mut DeviceReader,
    placed: &Placed,
    answer: &mut v1::VerifyLogAnswer,
) -> Result<(), ReadError> {
    let (name, offset) = ledger.reader.place(Position(placed.position))?;
    let file = path_of(&ledger.config, &name);
    let why = match device.read(Position(placed.position)).await {
        Ok(entry) => match Frame::parse(entry.bytes) {
            Ok(frame) if is_held(&frame, placed.lane, &placed.held) => {
                answer.frames.push(copy_of(&frame, placed, file, offset));
                return Ok(());
            }
            Ok(_) => "there is another frame than the one that was written".to_owned(),
            Err(e) => e.to_string(),
        },
        Err(ReadError::Corrupt { .. }) => "a checksum does not match".to_owned(),
        Err(other) => return Err(other),
    };
    mark_damaged(ledger, placed.lane, &placed.held, placed.position, &why);
    answer.damage.push(v1::LogDamage {
        file,
        offset,
        length: u64::from(placed.held.len()),
        why,
        lanes: vec![v1::LaneLsns {
            lane: placed.lane,
            first_lsn: placed.first_lsn,
            last_lsn: placed.first_lsn + u64::from(placed.held.count()) - 1,
        }],
        ..v1::LogDamage::default()
    });
    Ok(())
}

fn copy_of(frame: &Frame, placed: &Placed, file: String, offset: u64) -> v1::FrameCopy {
    let records = frame.records_or_empty();
    let hashes: Vec<u8> = records.iter().flat_map(|record| sha256(record)).collect();
    v1::FrameCopy {
        first_lsn: placed.first_lsn,
        lane: placed.lane,
        log_time_us: placed.log_time_us,
        file,
        offset,
        hash: Bytes::copy_from_slice(&sha256(frame.bytes())),
        record_hashes: hashes.into(),
    }
}

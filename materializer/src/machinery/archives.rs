//! Connects the role with the archivers of its process (`deploy/backup`): they get their pins and the log, and the
//! status and the metrics get their reports. The streams that its process runs are connected in the same way.
use std::sync::Arc;

use dfs_log::SharedLog;
use dfs_rpc::metrics::{Figure, Samples};
use dfs_wire::{Refusal, v1};

use super::hub::RoleHub;
use super::inventory::is_control_primary;
use super::open::view_failed;
use super::role::MaterializerRole;
use crate::{read, state};

impl MaterializerRole {
    /// Returns whether this is the primary of the shard with CONTROL.
    pub fn is_primary(&self) -> bool {
        is_control_primary(&self.hub)
    }

    /// Returns the log of this process. A reader that shares it costs no second stream of cuts.
    pub fn log(&self) -> Arc<dyn SharedLog> {
        self.hub.log.clone()
    }

    /// Returns the pins of all archives, with their settings and the log times of their LSNs.
    pub async fn archive_pins(&self) -> Result<Vec<v1::PinReport>, Refusal> {
        let newest = self.hub.published.newest()?;
        let reading = self
            .hub
            .on_store(move || -> Result<Vec<v1::PinReport>, Refusal> {
                let is_archive = |kind: v1::NamedPinKind| kind == v1::NamedPinKind::Archive;
                let mut reports = Vec::new();
                for pin in state::pins::of_kinds(&*newest, is_archive).map_err(view_failed)? {
                    let log_time_us = read::moment_of(&newest, pin.lsn)?.log_time_us;
                    reports.push(v1::PinReport {
                        log_time_us: if log_time_us == 0 {
                            pin.created_us
                        } else {
                            log_time_us
                        },
                        pin: Some(pin),
                        ..v1::PinReport::default()
                    });
                }
                Ok(reports)
            });
        reading.await?
    }

    /// Replaces the reports in the status.
    pub fn report_archives(&self, reports: Vec<v1::ArchiveReport>) {
        self.hub.reports.archives.store(Arc::new(reports));
    }

    /// Returns the pins of all streams, with their settings.
    pub async fn stream_pins(&self) -> Result<Vec<v1::NamedPin>, Refusal> {
        let newest = self.hub.published.newest()?;
        let reading = self.hub.on_store(move || {
            let is_stream = |kind: v1::NamedPinKind| kind == v1::NamedPinKind::Stream;
            state::pins::of_kinds(&*newest, is_stream).map_err(view_failed)
        });
        reading.await?
    }

    /// Replaces the reports in the status.
    pub fn report_streams(&self, reports: Vec<v1::StreamReport>) {
        self.hub.reports.streams.store(Arc::new(reports));
    }
}

pub(super) fn reports(hub: &RoleHub) -> Vec<v1::ArchiveReport> {
    let mut reports = Vec::clone(&hub.reports.archives.load());
    for report in &mut reports {
        report.now_us = hub.env.wall_us();
    }
    reports
}

/// Adds the figures of archives. Names are no labels, because users choose them.
pub(super) fn describe(reports: &[v1::ArchiveReport], samples: &mut Samples) {
    let count = |is: fn(&v1::ArchiveReport) -> bool| reports.iter().filter(|it| is(it)).count();
    for (state, count) in [
        ("scheduled", reports.len()),
        ("failing", count(|it| !it.trouble.is_empty())),
        (
            "damaged",
            count(|it| !it.damage.is_empty() || it.lost_extents > 0),
        ),
        ("unverified", count(v1::ArchiveReport::is_unverified)),
    ] {
        samples.add(
            "dfs_materializer_archives",
            &[("state", state)],
            Figure::Level(count as f64),
        );
    }
    let most =
        |us: fn(&v1::ArchiveReport) -> u64| reports.iter().map(us).max().unwrap_or(0) / 1_000_000;
    samples.level(
        "dfs_materializer_archive_age_seconds",
        most(v1::ArchiveReport::age_us),
    );
    samples.level(
        "dfs_materializer_archive_unverified_seconds",
        most(v1::ArchiveReport::unverified_us),
    );
}

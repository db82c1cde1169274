//! The role of a log unit: starts its parts, answers requests, and stops the parts in order.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use dfs_env::{Env, Space};
use dfs_keys::KeyError;
use dfs_rpc::access::capability;
use dfs_rpc::caller::Caller;
use dfs_rpc::metrics::QueueLength;
use dfs_rpc::roles::{Answers, Connector, LogUnit, Requests};
use dfs_rpc::trace::{Span, Who};
use dfs_wire::v1::store_part::Part;
use dfs_wire::{Code, Refusal, v1};
use futures::StreamExt;
use tokio::sync::{mpsc, oneshot};

use crate::config::UnitConfig;
use crate::extents::assemble::Assembling;
use crate::extents::index::Id;
use crate::extents::mend::mend;
use crate::extents::report::report;
use crate::extents::scrub::Scrub as ExtentScrub;
use crate::extents::store::Extents;
use crate::failure::Failure;
use crate::log::append::append;
use crate::log::conversation::Conversation;
use crate::log::fetch::fetch;
use crate::log::ledger::Ledger;
use crate::log::outdated::{Outdated, accepted};
use crate::log::repair::Repair;
use crate::log::scan::scan;
use crate::log::scrub::Scrub;
use crate::log::stream::{RecoverError, open_log};
use crate::log::verify::verify;
use crate::log::writer::{LogWriter, Order, QUEUE_MAX};
use crate::metrics;
use crate::order_copy::OrderCopyWriter;

/// The longest time for an orderly stop. After that, the role ends as in a crash, which is always safe.
const STOP_WAIT: Duration = Duration::from_secs(4);
/// The first part of a store has to arrive within this time.
const HEADER_WAIT: Duration = Duration::from_secs(10);

/// A running log unit.
pub struct UnitRole {
    env: Env,
    ledger: Arc<Ledger>,
    queue: mpsc::Sender<Order>,
    extents: Arc<Extents>,
    assembling: Arc<Assembling>,
    connector: Arc<dyn Connector>,
}

impl UnitRole {
    /// Reads what the disks hold and begins to serve, without waiting for the sequencer. Until the sequencer answers,
    /// frames of known lanes are accepted, and scans are refused with an error that can be retried.
    ///
    /// # Errors
    /// If a disk cannot be read, or holds data that this build does not know.
    pub(crate) async fn begin(
        env: &Env,
        config: UnitConfig,
        connector: Arc<dyn Connector>,
    ) -> Result<Arc<UnitRole>, Refusal> {
        let env = env.group(format!("unit-{}", config.unit_id));
        let failure = Failure::new();
        let what = format!("start unit {}", config.unit_id);
        let unusable = |e: std::io::Error| not_started(&what, &e, KeyError::behind(&e));
        let (opened, mut state) = open_log(&env, &config).await.map_err(|e| match &e {
            RecoverError::Read(read) => not_started(&what, &e, KeyError::behind(read)),
            _ => not_started(&what, &e, None),
        })?;
        let extents = Extents::open(&env, &config, failure.clone()).await;
        let extents = extents.map_err(unusable)?;
        state.accept_losses(accepted(&*config.log).await.map_err(unusable)?);
        let ledger = Arc::new(Ledger::new(config, state, opened.reader, failure));
        let (queue, orders) = mpsc::channel(QUEUE_MAX);
        env.spawn(
            "log",
            LogWriter::new(env.clone(), ledger.clone(), opened.writer).run(orders),
        );
        let failed = ledger.clone();
        env.spawn("failure", async move {
            failed.failure.wait().await;
            failed.stop(); // this wakes the tasks that wait for cuts or credits
        });
        let conversation = Conversation {
            env: env.clone(),
            ledger: ledger.clone(),
            queue: queue.clone(),
            connector: connector.clone(),
            keeper: OrderCopyWriter::start(&env, &ledger.config),
        };
        env.spawn("sequencer", conversation.run());
        let repair = Repair {
            env: env.clone(),
            ledger: ledger.clone(),
            queue: queue.clone(),
            connector: connector.clone(),
        };
        env.spawn("repair", repair.run());
        let outdated = Outdated {
            env: env.clone(),
            ledger: ledger.clone(),
            connector: connector.clone(),
        };
        env.spawn("outdated", outdated.run());
        let scrub = Scrub {
            env: env.clone(),
            ledger: ledger.clone(),
        };
        env.spawn("scrub", scrub.run());
        let extents = Arc::new(extents);
        let scrub = ExtentScrub::new(&env, &ledger, &extents);
        env.spawn("scrub-extents", scrub.run());
        env.spawn("removed files", extents.clone().watch_files());
        Ok(Arc::new(UnitRole {
            assembling: Arc::new(Assembling::new(&env, &connector)),
            env,
            ledger,
            queue,
            extents,
            connector,
        }))
    }

    /// Returns only when the role has failed (LOG-U3), with the reason. The caller then starts it again.
    pub async fn failed(&self) -> String {
        let why = self.ledger.failure.wait().await;
        // This may take longer than a stop may.
        self.extents.save_removed().await;
        why
    }

    /// Accepts no more work, writes and syncs everything that was accepted, and ends every task, within 5 s.
    pub(crate) async fn end(&self) {
        self.ledger.stop();
        let orderly = async {
            let (reply, stopped) = oneshot::channel();
            if self.queue.send(Order::Stop(reply)).await.is_ok() {
                let _ = stopped.await; // an owner that has failed has already reported it
            }
            self.extents.stop().await;
        };
        // The disk of the log may hang, so the extents do not wait for it.
        let orderly = futures::future::join(orderly, self.extents.save_removed());
        if self.env.timeout(STOP_WAIT, orderly).await.is_err() {
            tracing::warn!(
                unit_id = self.ledger.config.unit_id,
                "the unit did not stop in time, and was ended"
            );
        }
        self.env.crash();
    }
}

/// Refuses a request for another unit, because several units may answer at one address.
pub(crate) fn check_unit(config: &UnitConfig, unit_id: u64) -> Result<(), Refusal> {
    if unit_id == config.unit_id {
        return Ok(());
    }
    let why = format!("this is unit {}", config.unit_id);
    Err(Refusal::new(Code::Mismatch, format!("unit {unit_id}"), why))
}

/// Explains a failed start. If a key is missing, the advice says to keep the directory, because nothing is damaged.
fn not_started(what: &str, why: &dyn Display, missing: Option<&KeyError>) -> Refusal {
    let refusal = Refusal::new(Code::State, what, why.to_string());
    match missing {
        Some(missing) => refusal.advice(missing.advice()),
        None => refusal,
    }
}

#[async_trait]
impl LogUnit for UnitRole {
    async fn append(
        &self,
        _: &Caller,
        frames: Requests<v1::AppendRequest>,
    ) -> Result<Answers<v1::CreditBatch>, Refusal> {
        self.counted(metrics::APPEND, async {
            self.check_running()?;
            Ok(append(&self.env, &self.ledger, &self.queue, frames))
        })
        .await
    }

    async fn scan(
        &self,
        _: &Caller,
        request: v1::ScanRequest,
    ) -> Result<Answers<v1::ScanBatch>, Refusal> {
        self.counted(metrics::SCAN, async {
            self.check_running()?;
            check_unit(&self.ledger.config, request.unit_id)?;
            Ok(scan(&self.env, &self.ledger, request))
        })
        .await
    }

    async fn store(
        &self,
        caller: &Caller,
        parts: Requests<v1::StorePart>,
    ) -> Result<v1::Stored, Refusal> {
        let span = self.span("unit.store");
        let stored = span.run(self.counted(metrics::STORE, self.store_parts(caller, &span, parts)));
        stored.await.inspect_err(|refusal| span.refused(refusal))
    }

    async fn load(
        &self,
        caller: &Caller,
        request: v1::LoadRequest,
    ) -> Result<Answers<v1::LoadPart>, Refusal> {
        // Only what few clients need is boxed, so that the usual load stays cheap.
        let load = self.counted(metrics::LOAD, async {
            self.check_running()?;
            check_unit(&self.ledger.config, request.unit_id)?;
            // FOLD-B20. Everything below reads only this extent, also if it asks other units.
            if let Some(verified) = caller.confined() {
                capability::check_load(verified, &request)?;
            }
            self.ledger.metrics.loads.add(request.late_unit_id);
            let id = Id::of(request.extent, request.shard, request.group)?;
            if let Some(stored) = id.extent().to_decode() {
                let id = Id::of(Some(stored), request.shard, request.group)?;
                let assembling = &self.assembling;
                return Box::pin(assembling.load_decompressed(&self.extents, id, request)).await;
            }
            let shard = match request.only_of_group {
                true => self.extents.index.shard_in_group(id),
                false => self.extents.index.only_shard(id),
            };
            match shard.filter(|_| id.shard == 0) {
                Some(shard) => Box::pin(self.assembling.load(&self.extents, shard, request)).await,
                None => self.extents.load(request).await,
            }
        });
        self.span("unit.load").covers(load).await
    }

    async fn status(
        &self,
        request: v1::UnitStatusRequest,
    ) -> Result<v1::UnitStatusAnswer, Refusal> {
        check_unit(&self.ledger.config, request.unit_id)?;
        self.described().await
    }

    async fn fetch(
        &self,
        _: &Caller,
        request: v1::FetchRequest,
    ) -> Result<Answers<v1::FetchBatch>, Refusal> {
        self.counted(metrics::FETCH, async {
            self.check_running()?;
            check_unit(&self.ledger.config, request.unit_id)?;
            fetch(&self.ledger, request)
        })
        .await
    }

    async fn report_extents(
        &self,
        _: &Caller,
        request: v1::ReportRequest,
    ) -> Result<Answers<v1::ExtentReport>, Refusal> {
        self.counted(metrics::REPORT, async {
            self.check_running()?;
            check_unit(&self.ledger.config, request.unit_id)?;
            let index = &self.extents.index;
            index.asked(&request);
            index
                .is_chosen_for(&request.chosen, request.since_lsn)
                .await;
            Ok(report(&self.extents.index, &self.ledger, request.after))
        })
        .await
    }

    async fn mend_extents(
        &self,
        _: &Caller,
        request: v1::MendRequest,
    ) -> Result<Answers<v1::Mended>, Refusal> {
        self.counted(metrics::MEND, async {
            self.check_running()?;
            check_unit(&self.ledger.config, request.unit_id)?;
            Ok(mend(
                &self.extents,
                &self.ledger,
                &self.connector,
                &self.assembling,
                request,
            ))
        })
        .await
    }

    async fn delete_extents(
        &self,
        _: &Caller,
        request: v1::DeleteRequest,
    ) -> Result<v1::Deleted, Refusal> {
        self.counted(metrics::DELETE, async {
            self.check_running()?;
            check_unit(&self.ledger.config, request.unit_id)?;
            self.extents.delete(&request).await
        })
        .await
    }

    async fn scrub_extents(
        &self,
        _: &Caller,
        request: v1::ScrubRequest,
    ) -> Result<v1::ScrubStarted, Refusal> {
        self.check_running()?;
        check_unit(&self.ledger.config, request.unit_id)?;
        Ok(self.extents.order_scrub(request.order()))
    }

    async fn verify_log(
        &self,
        _: &Caller,
        request: v1::VerifyLogRequest,
    ) -> Result<v1::VerifyLogAnswer, Refusal> {
        self.check_running()?;
        check_unit(&self.ledger.config, request.unit_id)?;
        verify(&self.ledger, request.wanted).await
    }
}

impl UnitRole {
    /// Counts a request and its duration.
    async fn counted<T>(
        &self,
        kind: usize,
        asked: impl Future<Output = Result<T, Refusal>>,
    ) -> Result<T, Refusal> {
        self.ledger
            .metrics
            .calls
            .counted(&self.env, kind, asked)
            .await
    }

    fn span(&self, name: &'static str) -> Span {
        let config = &self.ledger.config;
        let who = Who::log_unit(config.node.node_id);
        Span::here(&self.env, name, who).with("unit", config.unit_id)
    }

    async fn store_parts(
        &self,
        caller: &Caller,
        span: &Span,
        mut parts: Requests<v1::StorePart>,
    ) -> Result<v1::Stored, Refusal> {
        self.check_running()?;
        let first = self
            .env
            .timeout(HEADER_WAIT, parts.next())
            .await
            .ok()
            .flatten();
        let Some(Part::Header(header)) = first.and_then(|first| first.part) else {
            return Err(Refusal::new(
                Code::Invalid,
                "store",
                "it does not begin with a header",
            ));
        };
        check_unit(&self.ledger.config, header.unit_id)?;
        if let Some(verified) = caller.confined() {
            capability::check_store(verified, &header)?;
        }
        if let Some(refusal) = self.ledger.no_new_extents() {
            return Err(refusal);
        }
        span.set("group", header.group);
        span.set("bytes", header.length);
        self.extents.store(header, parts).await
    }

    pub(crate) async fn described(&self) -> Result<v1::UnitStatusAnswer, Refusal> {
        let space = self.ledger.config.log.space().await;
        let space =
            space.map_err(|e| Refusal::new(Code::Unavailable, "the unit's disk", e.to_string()))?;
        let extents = self.ledger.config.extents.space().await.ok();
        Ok(v1::UnitStatusAnswer {
            extents_total_bytes: extents.map_or(0, |space| space.total),
            extents_available_bytes: extents.map_or(0, |space| space.available),
            extents_disk: extents.map_or(0, |space| space.disk),
            ..self.describe(space)
        })
    }

    /// Returns the parts that have counters, and the number of waiting orders to the log's writer with its limit.
    pub(crate) fn counts(&self) -> (&Ledger, &Extents, QueueLength) {
        let bound = self.queue.max_capacity();
        let depth = bound - self.queue.capacity();
        (&self.ledger, &self.extents, QueueLength { depth, bound })
    }

    /// Returns whether the sequencer has reported the state of the log.
    pub fn has_heard(&self) -> bool {
        self.ledger.state.lock().is_based()
    }

    /// Returns why the sequencer keeps refusing this unit, for example because it was removed.
    pub fn refused(&self) -> Option<Refusal> {
        self.ledger.refused()
    }

    fn describe(&self, space: Space) -> v1::UnitStatusAnswer {
        let (config, metrics) = (&self.ledger.config, &self.ledger.metrics);
        let (extents, extent_bytes) = self.extents.index.totals();
        let (damaged_extents, nameless_damage) = self.extents.index.damage();
        let refused = self.refused().or_else(|| self.ledger.held_back());
        let every = config.extent_scrub_every;
        let extent_scrub = self.extents.scrub.describe(&self.extents.index, every);
        let state = self.ledger.state.lock();
        let (lanes_behind, records_behind) = state.behind();
        v1::UnitStatusAnswer {
            unit_id: config.unit_id,
            nonce: config.nonce.clone(),
            log_bytes: self.ledger.log_bytes(),
            extent_bytes,
            extents,
            fsyncs: metrics.log_syncs.count() + self.extents.syncs.count(),
            appended_frames: metrics.frames.get(),
            appended_records: metrics.records.get(),
            full: state.is_full(),
            bad_ranges: state.damage(),
            heard_cut_seq: state.heard().cut_seq,
            stamped_through: state.stamped_through(),
            total_bytes: space.total,
            available_bytes: space.available,
            lanes_behind,
            records_behind,
            bytes_to_fetch: metrics.bytes_to_fetch.get(),
            fetched_bytes: metrics.fetched_bytes.get(),
            mended_frames: metrics.mended_frames.get(),
            scrubbed_bytes: metrics.scrubbed_bytes.get(),
            scrub_rounds: metrics.scrub_rounds.get(),
            scrub_found: metrics.scrub_found.get(),
            damaged_extents,
            nameless_damage,
            disk: space.disk,
            refused: refused.map_or_else(String::new, |why| why.to_string()),
            fetched_extents: self.extents.fetched_extents.get(),
            fetched_extent_bytes: self.extents.fetched_bytes.get(),
            extents_directory: config.extents_directory.clone(),
            extent_scrub: Some(extent_scrub),
            ..v1::UnitStatusAnswer::default()
        }
    }

    fn check_running(&self) -> Result<(), Refusal> {
        if self.ledger.is_stopping() {
            let what = format!("unit {}", self.ledger.config.unit_id);
            return Err(Refusal::new(Code::Unavailable, what, "it is stopping"));
        }
        Ok(())
    }
}

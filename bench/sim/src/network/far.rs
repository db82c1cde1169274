//! Implements the traits of the roles for processes that are reached over the simulated network.
use super::Network;
use super::link::Link;
use super::rotten;
use crate::cluster::UNITS;
use async_trait::async_trait;
use dfs_rpc::caller::Caller;
use dfs_rpc::roles::{Answers, LogUnit, Materializer, Requests, Sequencer};
use dfs_rpc::serve::Roles;
use dfs_wire::frame::Frame;
use dfs_wire::limits::SESSION_SLOTS;
use dfs_wire::v1::scan_item::Item;
use dfs_wire::v1::unit_order::Order;
use dfs_wire::v1::unit_report::Report;
use dfs_wire::{Code, Refusal, v1};
use futures::{StreamExt, stream};
use std::sync::Arc;

/// More stripes than a run ever has.
const STRIPES_MAX: u64 = 64;

pub(super) struct FarSequencer(pub(super) Link);

fn sequencer(roles: &Roles) -> Option<Arc<dyn Sequencer>> {
    roles.sequencer.clone()
}

#[async_trait]
impl Sequencer for FarSequencer {
    async fn register(
        &self,
        caller: &Caller,
        request: v1::RegisterRequest,
    ) -> Result<v1::Registered, Refusal> {
        let caller = caller.seen_from_afar();
        let asked = request.clone();
        let act = |role: Arc<dyn Sequencer>| async move { role.register(&caller, asked).await };
        self.0.call("register", &request, sequencer, act).await
    }

    async fn keep_alive(
        &self,
        caller: &Caller,
        beats: Requests<v1::Beat>,
    ) -> Result<Answers<v1::Members>, Refusal> {
        let caller = caller.seen_from_afar();
        self.0.there("keep-alive").await?;
        let role = self.0.role("keep-alive", sequencer)?;
        let (beats, held) = self.0.outgoing("beat", beats, None);
        let handler = async move { role.keep_alive(&caller, beats).await };
        self.0.answers("members", handler, Some(held)).await
    }

    async fn open_lane(
        &self,
        caller: &Caller,
        request: v1::OpenLaneRequest,
    ) -> Result<v1::LaneOpened, Refusal> {
        let caller = caller.seen_from_afar();
        let asked = request.clone();
        let act = |role: Arc<dyn Sequencer>| async move { role.open_lane(&caller, asked).await };
        self.0.call("open lane", &request, sequencer, act).await
    }

    async fn move_lane(
        &self,
        caller: &Caller,
        request: v1::MoveLaneRequest,
    ) -> Result<v1::LaneMoved, Refusal> {
        let caller = caller.seen_from_afar();
        if let Some((final_length, open)) = self.0.network.early_seals().instead(&request) {
            let successor = Some(self.open_lane(&caller, open).await?);
            return Ok(v1::LaneMoved {
                final_length,
                successor,
            });
        }
        let asked = request.clone();
        let act = |role: Arc<dyn Sequencer>| async move { role.move_lane(&caller, asked).await };
        self.0.call("move lane", &request, sequencer, act).await
    }

    async fn drain_unit(
        &self,
        caller: &Caller,
        asked: v1::DrainUnitRequest,
    ) -> Result<v1::DrainProgress, Refusal> {
        let caller = caller.seen_from_afar();
        let act = |role: Arc<dyn Sequencer>| async move { role.drain_unit(&caller, asked).await };
        self.0.call("drain unit", &asked, sequencer, act).await
    }

    async fn remove_unit(
        &self,
        caller: &Caller,
        asked: v1::RemoveUnitRequest,
    ) -> Result<v1::UnitRemoved, Refusal> {
        let caller = caller.seen_from_afar();
        let request = asked.clone();
        let act =
            |role: Arc<dyn Sequencer>| async move { role.remove_unit(&caller, request).await };
        self.0.call("remove unit", &asked, sequencer, act).await
    }

    async fn unit(
        &self,
        caller: &Caller,
        reports: Requests<v1::UnitReport>,
    ) -> Result<Answers<v1::UnitOrder>, Refusal> {
        let caller = caller.seen_from_afar();
        self.0.there("unit").await?;
        let role = self.0.role("unit", sequencer)?;
        let network = self.0.network.clone();
        let altered = move |report| claim_copies(&network, report);
        let reports = reports.map(altered).boxed();
        let (reports, held) = self.0.outgoing("report", reports, None);
        let handler = async move { role.unit(&caller, reports).await };
        let orders = self.0.answers("order", handler, Some(held)).await?;
        let network = self.0.network.clone();
        let altered = move |order: Result<v1::UnitOrder, Refusal>| {
            order.map(|mut order| {
                match &mut order.order {
                    Some(Order::Trimmed(trimmed)) => {
                        trimmed.trim_lsn = network.trimmed_to(trimmed.trim_lsn)
                    }
                    Some(Order::Base(base)) => base.trim_lsn = network.trimmed_to(base.trim_lsn),
                    _ => {}
                }
                order
            })
        };
        Ok(orders.map(altered).boxed())
    }

    async fn subscribe(
        &self,
        caller: &Caller,
        request: v1::SubscribeRequest,
    ) -> Result<Answers<v1::LogEvent>, Refusal> {
        let caller = caller.seen_from_afar();
        self.0.note("subscribe", &request);
        self.0.there("subscribe").await?;
        let role = self.0.role("subscribe", sequencer)?;
        let handler = async move { role.subscribe(&caller, request).await };
        let events = self.0.answers("event", handler, None).await?;
        let network = self.0.network.clone();
        let altered = move |event| stream::iter(network.early_seals().after(event));
        Ok(events.flat_map(altered).boxed())
    }

    async fn end(
        &self,
        caller: &Caller,
        mut request: v1::EndRequest,
    ) -> Result<v1::EndAnswer, Refusal> {
        request.linearizable &= self.0.network.confirms_ends();
        let caller = caller.seen_from_afar();
        let act = move |role: Arc<dyn Sequencer>| async move { role.end(&caller, request).await };
        self.0.call("end", &request, sequencer, act).await
    }

    async fn status(&self) -> Result<v1::SequencerStatusAnswer, Refusal> {
        let request = v1::SequencerStatusRequest {};
        let act = |role: Arc<dyn Sequencer>| async move { role.status().await };
        self.0.call("status", &request, sequencer, act).await
    }

    async fn administer(
        &self,
        caller: &Caller,
        request: v1::AdminRequest,
    ) -> Result<v1::AdminAnswer, Refusal> {
        let caller = caller.seen_from_afar();
        let asked = request.clone();
        let act = |role: Arc<dyn Sequencer>| async move { role.administer(&caller, asked).await };
        self.0.call("administer", &request, sequencer, act).await
    }

    async fn watch_group(&self, caller: &Caller) -> Result<Answers<v1::GroupStatus>, Refusal> {
        let caller = caller.seen_from_afar();
        self.0.there("watch group").await?;
        let role = self.0.role("watch group", sequencer)?;
        let handler = async move { role.watch_group(&caller).await };
        self.0.answers("group", handler, None).await
    }

    async fn history(&self, caller: &Caller) -> Result<v1::HistoryAnswer, Refusal> {
        let caller = caller.seen_from_afar();
        let request = v1::HistoryRequest {};
        let act = |role: Arc<dyn Sequencer>| async move { role.history(&caller).await };
        self.0.call("history", &request, sequencer, act).await
    }

    async fn change_history(
        &self,
        caller: &Caller,
        change: v1::HistoryChange,
    ) -> Result<v1::HistoryAnswer, Refusal> {
        let caller = caller.seen_from_afar();
        let asked = change.clone();
        let act =
            |role: Arc<dyn Sequencer>| async move { role.change_history(&caller, asked).await };
        self.0.call("change history", &change, sequencer, act).await
    }
}

pub(super) struct FarUnit {
    pub(super) link: Link,
    pub(super) unit_id: u64,
}

impl FarUnit {
    async fn there(&self, what: &'static str) -> Result<Arc<dyn LogUnit>, Refusal> {
        self.link.there(what).await?;
        let unit_id = self.unit_id;
        let unit = move |roles: &Roles| roles.units.get(&unit_id).cloned();
        self.link.role(what, unit)
    }

    /// The fault of `Network::delete_early`: the first unit that has an extent deletes its copy before another has it.
    async fn delete_sources(&self, caller: &Caller, request: &v1::MendRequest) {
        for lacking in &request.extents {
            let first = lacking.from.first();
            let mut units = request.units.iter();
            let Some(unit) = units.find(|unit| Some(&unit.unit_id) == first) else {
                continue;
            };
            let host = self.link.network.host(&unit.address);
            let role =
                host.and_then(|host| host.role(|roles| roles.units.get(&unit.unit_id).cloned()));
            // An extent that moves to another group is a whole copy in its old one.
            let (shard, group) = match lacking.from_group {
                0 => (lacking.shard, lacking.group),
                from_group => (0, from_group),
            };
            let copy = v1::ExtentCopy {
                extent: lacking.extent,
                shard,
                group,
            };
            let deletion = v1::DeleteRequest {
                unit_id: unit.unit_id,
                copies: vec![copy],
                ..v1::DeleteRequest::default()
            };
            if let Some(role) = role {
                let _ = role.delete_extents(caller, deletion).await; // the judge notices if data is lost
            }
        }
    }
}

impl FarUnit {
    /// Puts the checksums of damaged copies into the request (`Broken::RottenMends`).
    async fn believe_sources(&self, request: &mut v1::MendRequest) {
        for lacking in &mut request.extents {
            let mut units = request.units.iter();
            let Some(unit) = units.find(|unit| lacking.from.first() == Some(&unit.unit_id)) else {
                continue;
            };
            let host = self.link.network.host(&unit.address);
            let role =
                host.and_then(|host| host.role(|roles| roles.units.get(&unit.unit_id).cloned()));
            let Some(role) = role else { continue };
            if let Ok(sum) = rotten::checksum(role, unit.unit_id, lacking.extent).await {
                lacking.crc32c = sum;
            }
        }
    }
}

#[async_trait]
impl LogUnit for FarUnit {
    async fn append(
        &self,
        caller: &Caller,
        frames: Requests<v1::AppendRequest>,
    ) -> Result<Answers<v1::CreditBatch>, Refusal> {
        let caller = caller.seen_from_afar();
        let role = self.there("append").await?;
        let (frames, held) = self.link.outgoing("append", frames, None);
        let handler = async move { role.append(&caller, frames).await };
        self.link.answers("credit", handler, Some(held)).await
    }

    async fn scan(
        &self,
        caller: &Caller,
        request: v1::ScanRequest,
    ) -> Result<Answers<v1::ScanBatch>, Refusal> {
        let caller = caller.seen_from_afar();
        self.link.note("scan", &request);
        let role = self.there("scan").await?;
        let handler = async move { role.scan(&caller, request).await };
        let scanned = self.link.answers("scanned", handler, None).await?;
        let (link, network) = (self.link.clone(), self.link.network.clone());
        let hide = move |batch: Result<v1::ScanBatch, Refusal>| {
            batch.map(|mut batch| {
                let frame = batch.items.iter_mut().find_map(hidden);
                if let Some((item, skip)) = frame
                    && network.takes_frame_to_skip()
                {
                    link.note("hide", item);
                    item.item = Some(Item::Skip(skip));
                }
                batch
            })
        };
        Ok(scanned.map(hide).boxed())
    }

    async fn store(
        &self,
        caller: &Caller,
        parts: Requests<v1::StorePart>,
    ) -> Result<v1::Stored, Refusal> {
        let caller = caller.seen_from_afar();
        let role = self.there("store").await?;
        let (parts, _held) = self.link.outgoing("store", parts, None);
        let handler = async move { role.store(&caller, parts).await };
        let stored = self.link.handled("store", handler).await;
        self.link.back("stored", stored).await
    }

    async fn load(
        &self,
        caller: &Caller,
        request: v1::LoadRequest,
    ) -> Result<Answers<v1::LoadPart>, Refusal> {
        let caller = caller.seen_from_afar();
        self.link.note("load", &request);
        let role = self.there("load").await?;
        let handler = async move { role.load(&caller, request).await };
        let loaded = self.link.answers("loaded", handler, None).await?;
        let is_repair = UNITS.contains(&self.link.ends.0.as_str());
        match is_repair && self.link.network.has_rotten_mends() {
            true => rotten::answers(loaded).await,
            false => Ok(loaded),
        }
    }

    async fn status(
        &self,
        request: v1::UnitStatusRequest,
    ) -> Result<v1::UnitStatusAnswer, Refusal> {
        let unit_id = self.unit_id;
        let unit = move |roles: &Roles| roles.units.get(&unit_id).cloned();
        let act = move |role: Arc<dyn LogUnit>| async move { role.status(request).await };
        self.link.call("unit status", &request, unit, act).await
    }

    async fn fetch(
        &self,
        caller: &Caller,
        request: v1::FetchRequest,
    ) -> Result<Answers<v1::FetchBatch>, Refusal> {
        let caller = caller.seen_from_afar();
        self.link.note("fetch", &request);
        if self.link.network.has_hollow_copies() {
            return Err(Refusal::new(
                Code::Unavailable,
                "fetch",
                "broken on purpose",
            ));
        }
        let role = self.there("fetch").await?;
        let handler = async move { role.fetch(&caller, request).await };
        self.link.answers("fetched", handler, None).await
    }

    async fn report_extents(
        &self,
        caller: &Caller,
        request: v1::ReportRequest,
    ) -> Result<Answers<v1::ExtentReport>, Refusal> {
        let caller = caller.seen_from_afar();
        self.link.note("report extents", &request);
        let role = self.there("report extents").await?;
        let handler = async move { role.report_extents(&caller, request).await };
        self.link.answers("extents reported", handler, None).await
    }

    async fn mend_extents(
        &self,
        caller: &Caller,
        mut request: v1::MendRequest,
    ) -> Result<Answers<v1::Mended>, Refusal> {
        let caller = caller.seen_from_afar();
        self.link.note("mend extents", &request);
        if self.link.network.has_hollow_mends() {
            let held = request.extents.into_iter().map(|lacking| {
                Ok(v1::Mended {
                    extent: lacking.extent,
                    ..v1::Mended::default()
                })
            });
            return Ok(futures::stream::iter(held.collect::<Vec<_>>()).boxed());
        }
        if self.link.network.has_rotten_mends() {
            self.believe_sources(&mut request).await;
        }
        if self.link.network.deletes_early() {
            self.delete_sources(&caller, &request).await;
        }
        let role = self.there("mend extents").await?;
        let handler = async move { role.mend_extents(&caller, request).await };
        self.link.answers("extents mended", handler, None).await
    }

    async fn delete_extents(
        &self,
        caller: &Caller,
        mut request: v1::DeleteRequest,
    ) -> Result<v1::Deleted, Refusal> {
        let caller = caller.seen_from_afar();
        if self.link.network.deletes_neighbours() {
            let neighbour = |copy: &v1::ExtentCopy| v1::ExtentCopy {
                extent: copy.extent.map(|id| v1::ExtentId {
                    counter: id.counter + 1,
                    ..id
                }),
                ..*copy
            };
            let more: Vec<v1::ExtentCopy> = request.copies.iter().map(neighbour).collect();
            request.copies.extend(more);
        }
        self.link.network.note_deleted(&request.copies);
        let delay = self
            .link
            .network
            .delay_deletion(&self.link.from, &mut request);
        delay.await;
        self.link.note("delete extents", &request);
        let role = self.there("delete extents").await?;
        let handler = async move { role.delete_extents(&caller, request).await };
        let deleted = self.link.handled("delete extents", handler).await;
        self.link.back("extents deleted", deleted).await
    }

    async fn scrub_extents(
        &self,
        caller: &Caller,
        request: v1::ScrubRequest,
    ) -> Result<v1::ScrubStarted, Refusal> {
        let caller = caller.seen_from_afar();
        self.link.note("scrub extents", &request);
        let role = self.there("scrub extents").await?;
        let handler = async move { role.scrub_extents(&caller, request).await };
        let started = self.link.handled("scrub extents", handler).await;
        self.link.back("scrub started", started).await
    }
}

/// The fault of `Broken::HollowCopies`: a unit reports that it holds every closed stripe.
fn claim_copies(network: &Network, mut report: v1::UnitReport) -> v1::UnitReport {
    if network.has_hollow_copies()
        && let Some(Report::Durable(durable)) = &mut report.report
    {
        durable.whole_stripes = (1..=STRIPES_MAX).collect();
    }
    report
}

/// Returns a frame, and the false skip that can replace it.
fn hidden(item: &mut v1::ScanItem) -> Option<(&mut v1::ScanItem, v1::Skip)> {
    let Some(Item::Frame(scanned)) = &item.item else {
        return None;
    };
    let header = Frame::parse(scanned.frame.clone()).ok()?.header;
    header.order?; // other frames may be void, such as a second genesis, and nobody would miss them
    let count = u64::from(header.count);
    let skip = v1::Skip {
        first_lsn: scanned.first_lsn,
        last_lsn: scanned.first_lsn + count - 1,
        count,
    };
    Some((item, skip))
}

pub(super) struct FarMaterializer(pub(super) Link);

/// Returns the same batch again. A broken build puts its requests into unused slots, or attributes them to unknown
/// clients.
fn double(network: &Network, batch: &v1::RequestBatch) -> v1::RequestBatch {
    let mut batch = batch.clone();
    if network.forgets_slots() {
        let slots = batch.requests.iter_mut().flat_map(|r| &mut r.slot);
        slots.for_each(|slot| slot.slot += SESSION_SLOTS / 2);
    }
    if network.forgets_nonces() {
        let slots = batch.requests.iter_mut().flat_map(|r| &mut r.slot);
        let newcomers = slots.flat_map(|slot| &mut slot.newcomer);
        newcomers.for_each(|newcomer| newcomer.nonce_low ^= 1);
    }
    batch
}

fn materializer(roles: &Roles) -> Option<Arc<dyn Materializer>> {
    roles.materializer.clone()
}

#[async_trait]
impl Materializer for FarMaterializer {
    async fn requests(
        &self,
        caller: &Caller,
        requests: Requests<v1::RequestBatch>,
    ) -> Result<Answers<v1::AnswerBatch>, Refusal> {
        let caller = caller.seen_from_afar();
        self.0.there("requests").await?;
        let role = self.0.role("requests", materializer)?;
        let (requests, held) = self.0.outgoing("request", requests, Some(double));
        let handler = async move { role.requests(&caller, requests).await };
        self.0.answers("answer", handler, Some(held)).await
    }

    async fn follow_feed(
        &self,
        caller: &Caller,
        request: v1::FollowFeedRequest,
    ) -> Result<Answers<v1::FeedPage>, Refusal> {
        let caller = caller.seen_from_afar();
        self.0.note("follow feed", &request);
        self.0.there("follow feed").await?;
        let role = self.0.role("follow feed", materializer)?;
        let handler = async move { role.follow_feed(&caller, request).await };
        self.0.answers("feed page", handler, None).await
    }

    async fn watch(
        &self,
        caller: &Caller,
        requests: Requests<v1::WatchRequest>,
    ) -> Result<Answers<v1::WatchNews>, Refusal> {
        let caller = caller.seen_from_afar();
        self.0.there("watch").await?;
        let role = self.0.role("watch", materializer)?;
        let (requests, held) = self.0.outgoing("watch", requests, None);
        let handler = async move { role.watch(&caller, requests).await };
        self.0.answers("news", handler, Some(held)).await
    }

    async fn status(&self) -> Result<v1::MaterializerStatusAnswer, Refusal> {
        let request = v1::MaterializerStatusRequest {};
        let act = |role: Arc<dyn Materializer>| async move { role.status().await };
        self.0.call("status", &request, materializer, act).await
    }
}

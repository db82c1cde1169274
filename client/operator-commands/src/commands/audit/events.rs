//! Collects the audit streams of all processes, and merges them by time. It keeps one page of each in memory.
use super::Query;
use super::names::Names;
use super::paths::{Directories, Spot, is_within};
use super::rows::{Doer, Rows, add_tree, cell};
use crate::status::gather::patiently;
use crate::tellers;
use bytes::Bytes;
use dfs_cli::call::Call;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::moment::Moment;
use dfs_cli::output::{Column, Item};
use dfs_cli::remote::Cluster;
use dfs_cli::{calendar, figures};
use dfs_rpc::roles::Connector;
use dfs_wire::v1::{self, AuditEvent, AuditKind, AuditRequest};
use dfs_wire::{Code, Refusal};
use futures::future::join_all;
use std::collections::VecDeque;

const COLUMNS: [Column; 4] = [
    Column::text("PROCESS"),
    Column::text("ACTION"),
    Column::text("OBJECT"),
    Column::text("WHY"),
];

/// The stream of one process.
#[derive(Default)]
struct Source {
    address: String,
    /// The request for the next page; `None` after the last one.
    request: Option<AuditRequest>,
    events: VecDeque<AuditEvent>,
    lost: u64,
    kept_since_us: u64,
    failure: Option<Refusal>,
}

impl Source {
    /// Reads pages until there is an event, or the stream has ended.
    async fn fill(&mut self, call: &Call, cluster: &Cluster) {
        while self.events.is_empty()
            && let Some(request) = self.request.take()
        {
            let asked = Box::pin(cluster.connector.audit_page(&self.address, request.clone()));
            match patiently(&call.env, &self.address, asked).await {
                Ok(page) if request.kind() == AuditKind::Cluster && page.kind != request.kind => {
                    let why = "it runs an older build, which does not record such events";
                    self.failure = Some(Refusal::new(Code::Mismatch, &self.address, why));
                }
                Ok(page) => {
                    let from = page.next;
                    self.request = from.map(|_| AuditRequest { from, ..request });
                    self.events = page.events.into();
                    self.lost += page.lost;
                    self.kept_since_us = self.kept_since_us.max(page.kept_since_us);
                }
                Err(refusal) => self.failure = Some(refusal),
            }
        }
    }

    /// Says what is missing of this stream.
    fn report(&self, call: &Call) {
        let address = &self.address;
        if self.kept_since_us > 0 {
            let time = calendar::format(self.kept_since_us);
            call.messages.note(&format!(
                "note: the stream of {address} begins at {time}; earlier events are no longer kept"
            ));
        }
        if self.lost > 0 {
            let events = figures::count(self.lost, "event", "events");
            let note = format!("note: {address} has lost {events}; its log may say why");
            call.messages.note(&note);
        }
        if let Some(refusal) = &self.failure {
            let what = format!("the events of {address} are missing");
            let advice = match refusal.code() {
                Code::Mismatch => "Search the log messages of this process instead",
                _ => "Run dfsctl status to see whether this process runs, and try again",
            };
            call.failed(&Failure::new(
                Exit::Partial,
                what,
                refusal.to_string(),
                advice,
            ));
        }
    }
}

pub(super) async fn show(call: &Call, query: &Query, kind: AuditKind) -> Outcome {
    let cluster = call.connections.cluster().await?;
    let mut sources = Box::pin(sources(call, &cluster, query, kind)).await?;
    let mut rows = match kind {
        AuditKind::Refused => Rows::new(call, query, "DenialList", &COLUMNS),
        AuditKind::Read => Rows::new(call, query, "ReadList", &COLUMNS[..3]),
        AuditKind::Cluster => Rows::new(call, query, "ClusterEventList", &COLUMNS[..3]),
    };
    let mut names = Names::new(call, &cluster.fs, query);
    let (mut paths, mut more) = (ReadPaths::default(), false);
    while let Some((source, mut event)) = take_oldest(&mut sources) {
        Box::pin(source.fill(call, &cluster)).await;
        let top = query.path.as_deref();
        let is_selected = match kind {
            AuditKind::Refused => top.is_none_or(|top| names_path(&event.object, top)),
            AuditKind::Read if query.tree.is_some_and(|it| it != event.tree) => false,
            AuditKind::Read => Box::pin(paths.complete(&cluster, &mut event, top)).await?,
            AuditKind::Cluster => true,
        };
        if !is_selected {
            continue;
        }
        more = rows.is_full();
        if more {
            break;
        }
        let name = match kind {
            AuditKind::Read => {
                let path = event.object.as_bytes().strip_prefix(b"/");
                names.of(event.tree, path, event.lsn).await?
            }
            AuditKind::Refused | AuditKind::Cluster => event.object.clone().into_bytes(),
        };
        rows.push(event.lsn, item(&source.address, &event, kind, name))?;
    }
    rows.end(0, more)?;
    if more {
        call.messages
            .note("note: there are more; use a higher --limit");
    }
    if paths.unknown > 0 {
        let reads = figures::count(paths.unknown, "read", "reads");
        call.messages.note(&format!(
            "note: {reads} without a known path left out; omit the path to see all reads"
        ));
    }
    sources.iter().for_each(|source| source.report(call));
    Box::pin(say_if_off(call, &cluster, kind)).await;
    Ok(())
}

/// Returns the streams of all processes, each with its first events.
async fn sources(
    call: &Call,
    cluster: &Cluster,
    query: &Query,
    kind: AuditKind,
) -> Outcome<Vec<Source>> {
    let listed = async { cluster.connector.sequencer().await?.status().await };
    let listed = patiently(&call.env, "the sequencer", listed).await?;
    let since_us = time_of(cluster, query.since).await?;
    let until_us = time_of(cluster, query.until.filter(|it| *it != Moment::Head)).await?;
    let request = AuditRequest {
        kind: kind as i32,
        since_us: since_us.unwrap_or(0),
        until_us: until_us.map_or(0, |us| us.max(1)),
        user: query.by.clone(),
        from: None,
    };
    let members = listed.members.unwrap_or_default();
    let addresses = tellers::addresses(&members, listed.voter_addresses).into_iter();
    let sources = addresses.map(|address| Source {
        address,
        request: Some(request.clone()),
        ..Source::default()
    });
    let mut sources: Vec<Source> = sources.collect();
    join_all(sources.iter_mut().map(|source| source.fill(call, cluster))).await;
    // All processes have the same users, so one denial stands for all.
    let mut failures = sources.iter().filter_map(|source| source.failure.as_ref());
    if let Some(denied) = failures.find(|refusal| refusal.code() == Code::Denied) {
        return Err(denied.clone().into());
    }
    Ok(sources)
}

async fn time_of(cluster: &Cluster, moment: Option<Moment>) -> Outcome<Option<u64>> {
    let Some(moment) = moment else {
        return Ok(None);
    };
    Ok(Some(match moment {
        Moment::TimeUs(us) => us.max(0) as u64,
        Moment::Lsn(_) | Moment::Snapshot(_) => {
            let when = moment.when(&cluster.fs).await?;
            cluster.fs.resolve(when).await?.log_time_us
        }
        Moment::Head => cluster.log().end(true).await?.now_us,
        Moment::AgoUs(us) => cluster.log().end(true).await?.now_us.saturating_sub(us),
    }))
}

fn take_oldest(sources: &mut [Source]) -> Option<(&mut Source, AuditEvent)> {
    let waiting = sources.iter_mut().filter(|it| !it.events.is_empty());
    let source = waiting.min_by_key(|it| it.events.front().map(|event| event.time_us))?;
    let event = source.events.pop_front()?;
    Some((source, event))
}

/// Returns true if a text such as `rename /a/b to /c` names the path, or one below it.
fn names_path(text: &str, top: &[u8]) -> bool {
    let (text, wanted) = (format!(" {text} "), String::from_utf8_lossy(top));
    text.contains(&format!(" /{wanted}/")) || text.contains(&format!(" /{wanted} "))
}

/// Finds the whole paths of reads, many of which begin at the inode of a directory.
#[derive(Default)]
struct ReadPaths {
    directories: Directories,
    /// The tree and the LSN for which `directories` is true.
    state: (u64, u64),
    /// The number of reads of which nobody can say whether they are below the path of the query.
    unknown: u64,
}

impl ReadPaths {
    /// Puts the whole path into the event. Returns true if it is within `top`.
    async fn complete(
        &mut self,
        cluster: &Cluster,
        event: &mut AuditEvent,
        top: Option<&[u8]>,
    ) -> Outcome<bool> {
        let state = (event.tree, event.lsn);
        if std::mem::replace(&mut self.state, state) != state {
            self.directories.forget();
        }
        self.directories.keep_small();
        // The materializer ignores empty names, so they must not hide a read.
        let names: Vec<&str> = event
            .object
            .split('/')
            .filter(|it| !it.is_empty())
            .collect();
        let spot = Spot {
            parent: event.directory,
            name: Bytes::from(names.join("/")),
        };
        let path = self
            .directories
            .path(&cluster.fs, event.tree, &spot, event.lsn);
        let path = path.await?;
        event.object = String::from_utf8_lossy(&path.to_bytes()).into_owned();
        let Some(top) = top else { return Ok(true) };
        let Some(whole) = path.whole() else {
            self.unknown += 1;
            return Ok(false);
        };
        // Events have text, so both paths are compared as text.
        let (whole, top) = (String::from_utf8_lossy(whole), String::from_utf8_lossy(top));
        Ok(is_within(whole.as_bytes(), top.as_bytes()))
    }
}

fn item(process: &str, event: &AuditEvent, kind: AuditKind, name: Vec<u8>) -> Item {
    let doer = Doer::of_event(event);
    let (mut json, mut cells) = (doer.fields(), doer.cells());
    json["process"] = process.into();
    json["action"] = event.action.as_str().into();
    json["object"] = event.object.as_str().into();
    let mut object = event.object.clone();
    add_tree(event.tree, &mut json, &mut object);
    cells.extend([cell(process), cell(&event.action), cell(&object)]);
    if kind == AuditKind::Refused {
        json["why"] = event.why.as_str().into();
        cells.push(cell(&event.why));
    }
    Item { json, name, cells }
}

/// Explains a stream that gets no new events.
async fn say_if_off(call: &Call, cluster: &Cluster, kind: AuditKind) {
    let asked = patiently(&call.env, "the materializer", cluster.fs.access());
    let Ok(access) = asked.await else { return };
    if access.security() == v1::Security::Off {
        call.messages
            .note("note: security is off, so no events are recorded");
    } else if kind == AuditKind::Read && !access.audits_reads {
        call.messages
            .note("note: reads are not recorded; `dfsctl audit reads on` changes that");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_are_merged_by_time() {
        let event = |time_us: &u64| AuditEvent {
            time_us: *time_us,
            ..AuditEvent::default()
        };
        let source = |times: &[u64]| Source {
            events: times.iter().map(event).collect(),
            ..Source::default()
        };
        let mut sources = [source(&[2, 5]), source(&[]), source(&[1, 3, 9])];
        let merged = std::iter::from_fn(|| Some(take_oldest(&mut sources)?.1.time_us));
        assert_eq!(merged.collect::<Vec<u64>>(), [1, 2, 3, 5, 9]);
    }

    #[test]
    fn a_refusal_is_selected_by_whole_names() {
        for text in ["stat /a", "/a/b", "rename /a to /c", "rename /c to /a/b"] {
            assert!(names_path(text, b"a"), "{text}");
        }
        for text in ["stat /ab", "stat /b/a", "stat inode 7:/a", "credentials"] {
            assert!(!names_path(text, b"a"), "{text}");
        }
    }
}

//! Reads the changes of users from the log, with the paths that they had at that moment.
use super::Query;
use super::change::{self, Change};
use super::names::Names;
use super::paths::{Directories, Path, Spot, is_within};
use super::rows::{Doer, Rows, add_tree};
use crate::commands::log::{self, Placed};
use dfs_cli::call::Call;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::json::put_bytes;
use dfs_cli::moment::Moment;
use dfs_cli::output::{Column, Item};
use dfs_cli::remote::Cluster;
use dfs_cli::{calendar, figures, quote};
use dfs_fs::{Fs, When};
use dfs_wire::Code;
use std::ops::{ControlFlow, Range};

const COLUMNS: [Column; 5] = [
    Column::figure("LSN"),
    Column::text("ACTION"),
    Column::text("PATH"),
    Column::text("DETAIL"),
    Column::text("OPERATION"),
];

pub(super) async fn show(call: &Call, query: &Query) -> Outcome {
    let cluster = call.connections.cluster().await?;
    let lsns = Box::pin(period(call, &cluster, query)).await?;
    let last_lsn = lsns.end.saturating_sub(1);
    let mut finder = Finder {
        fs: &cluster.fs,
        query,
        names: Names::new(call, &cluster.fs, query),
        directories: Directories::default(),
        without_path: 0,
    };
    let mut rows = Rows::new(call, query, "ChangeList", &COLUMNS);
    let mut next = None;
    let read = log::read(call, lsns, u64::MAX, async |placed: Placed| {
        let items = Box::pin(finder.items(&placed)).await?;
        if rows.is_full() && !items.is_empty() {
            next = Some(placed.lsn);
            return Ok(ControlFlow::Break(()));
        }
        for item in items {
            rows.push(placed.lsn, item)?;
        }
        Ok(ControlFlow::Continue(()))
    });
    let read = Box::pin(read).await;
    // The rows so far are true, also if the rest cannot be read.
    rows.end(last_lsn, next.is_some() || read.is_err())?;
    if let Some(lsn) = next {
        call.messages.note(&format!("later ones: --since {lsn}"));
    }
    if finder.without_path > 0 {
        let changes = figures::count(finder.without_path, "change", "changes");
        call.messages.note(&format!(
            "note: {changes} without a known path left out; omit the path to see all changes"
        ));
    }
    read
}

/// Returns the LSNs to read, and says so if the history begins later than the query.
async fn period(call: &Call, cluster: &Cluster, query: &Query) -> Outcome<Range<u64>> {
    let (fs, log) = (&cluster.fs, cluster.log());
    let last = log.end(true).await?.next_lsn.saturating_sub(1);
    let before = match query.since {
        None => 0,
        Some(Moment::Lsn(lsn)) => lsn.saturating_sub(1),
        Some(Moment::TimeUs(us)) => last_at(fs, Moment::TimeUs(us.saturating_sub(1)), last).await?,
        Some(since) => last_at(fs, since, last).await?,
    };
    let until = last_at(fs, query.until.unwrap_or(Moment::Head), last).await?;
    // Paths and void frames are known only above the floor, even if the log has older records. LSN 0 never has
    // a snapshot.
    let floor = match fs.resolve(When::Lsn(0)).await {
        Ok(_) => 0,
        Err(refusal) if refusal.code() == Code::Trimmed => refusal.get().lsn,
        Err(refusal) => return Err(refusal.into()),
    };
    let denied = |refusal| Failure::for_administrators("audit changes", refusal);
    let history = log.history().await.map_err(denied)?;
    crate::commands::log::check_not_mirror(&history)?;
    let first = history.trim_lsn.max(floor + 1);
    if before + 1 < first {
        let begin = fs.resolve(When::Lsn(first.min(last))).await.ok();
        let time = begin.map(|begin| format!(", {}", calendar::format(begin.log_time_us)));
        call.messages.note(&format!(
            "note: the history begins at LSN {first}{}; earlier changes are no longer kept",
            time.unwrap_or_default()
        ));
    }
    Ok(first.max(before + 1)..until + 1)
}

/// Returns the last LSN at a moment, at most `last`; 0 if the moment is before the history that is kept.
async fn last_at(fs: &Fs, moment: Moment, last: u64) -> Outcome<u64> {
    let lsn = match moment {
        Moment::Head => last,
        Moment::Lsn(lsn) => lsn,
        _ => match fs.resolve(moment.when(fs).await?).await {
            Ok(found) => found.lsn,
            Err(why) if why.code() == Code::Trimmed => 0,
            // The moment is in the future.
            Err(why) if why.code() == Code::Invalid && why.get().log_time_us > 0 => last,
            Err(why) => return Err(why.into()),
        },
    };
    Ok(lsn.min(last))
}

/// Finds the changes that a query asks for. It must see every record, in order.
struct Finder<'a> {
    fs: &'a Fs,
    query: &'a Query,
    names: Names<'a>,
    directories: Directories,
    /// The number of changes of which nobody can say whether they are below the path of the query.
    without_path: u64,
}

/// A change with its whole paths.
struct Found {
    change: Change,
    at: Option<Path>,
    to: Option<Path>,
}

impl Finder<'_> {
    async fn items(&mut self, placed: &Placed) -> Outcome<Vec<Item>> {
        let (record, mut items) = (&placed.record, Vec::new());
        if placed.void == Some(true) {
            return Ok(items);
        }
        // The cluster's own work has neither a slot nor a name.
        let is_of_user = record.slot.is_some() || !record.actor.is_empty();
        let by = self.query.by.as_ref();
        let is_wanted = is_of_user && by.is_none_or(|by| *by == record.actor);
        let tree = record.tree();
        if self.query.tree.is_some_and(|wanted| wanted != tree) {
            return Ok(items);
        }
        for mutation in &record.mutations {
            if is_wanted && let Some(change) = change::of(mutation, record) {
                let at = self.path(change.at.as_ref(), placed).await?;
                let to = self.path(change.to.as_ref(), placed).await?;
                let found = Found { change, at, to };
                if self.is_selected(&found) {
                    let whole = found.at.as_ref().and_then(Path::whole);
                    let name = self.names.of(tree, whole, placed.lsn).await?;
                    items.push(item(placed, &found, name));
                }
            }
            if let Some(kind) = &mutation.kind {
                self.directories.follow(kind, placed.lsn);
            }
        }
        match placed.void {
            None => self.directories.forget(), // the record may have had no effect
            Some(_) => self.directories.keep_small(),
        }
        Ok(items)
    }

    async fn path(&mut self, spot: Option<&Spot>, placed: &Placed) -> Outcome<Option<Path>> {
        let Some(spot) = spot else { return Ok(None) };
        let (tree, before) = (placed.record.tree(), placed.lsn - 1);
        let path = self.directories.path(self.fs, tree, spot, before);
        Ok(Some(path.await?))
    }

    fn is_selected(&mut self, found: &Found) -> bool {
        let Some(top) = self.query.path.as_deref() else {
            return true;
        };
        let moves_tree = found.change.moves_tree;
        let touches = |path: &[u8]| is_within(path, top) || (moves_tree && is_within(top, path));
        let mut paths = found.at.iter().chain(&found.to);
        if paths.clone().filter_map(Path::whole).any(touches) {
            return true;
        }
        self.without_path += u64::from(paths.any(|path| path.whole().is_none()));
        false
    }
}

fn item(placed: &Placed, found: &Found, name: Vec<u8>) -> Item {
    let Found { change, at, to } = found;
    let doer = Doer::of_record(&placed.record, placed.log_time_us);
    let mut json = doer.fields();
    json["record_lsn"] = placed.lsn.into();
    json["action"] = change.action.into();
    json["detail"] = change.detail.as_str().into();
    json["effect_known"] = placed.void.is_some().into();
    let operation = placed.record.operation.map(|id| id.to_string());
    json["operation"] = operation.clone().into();
    let mut paths = Vec::new();
    for (key, path) in [("path", at), ("to", to)] {
        let Some(path) = path.as_ref().map(Path::to_bytes) else {
            continue;
        };
        put_bytes(&mut json, key, &path);
        paths.push(quote::shown(&path));
    }
    if paths.is_empty() {
        paths.push("-".to_owned());
    }
    let mut detail = match placed.void {
        Some(_) => change.detail.clone(),
        None => format!("{} (it may have had no effect)", change.detail),
    };
    add_tree(placed.record.tree(), &mut json, &mut detail);
    let mut cells = doer.cells();
    cells.extend([placed.lsn.to_string(), change.action.to_owned()]);
    cells.extend([paths.join(" -> "), detail]);
    cells.push(operation.unwrap_or_else(|| "-".into()));
    Item { json, name, cells }
}

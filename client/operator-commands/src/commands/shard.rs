//! `dfsctl shard`: shows and changes how the paths of the tree are divided among materializers.
mod copies;

use crate::bucket_traces::is_in_bucket;
use crate::status::gather::patiently;
use clap::Subcommand;
use clap::builder::{OsStringValueParser, TypedValueParser};
use dfs_cli::address::{escape, unescape};
use dfs_cli::call::Call;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::json::put_bytes;
use dfs_cli::output::{Column, Item};
use dfs_cli::quote;
use dfs_fs::{Address, Code, Committed, Fs, Refusal, When};
use dfs_rpc::roles::Connector;
use dfs_wire::v1::change_shards::Change;
use dfs_wire::{CONTROL_SHARD, v1};
use serde_json::json;
use std::ffi::{OsStr, OsString};
use std::time::Duration;

const ASK_EVERY: Duration = Duration::from_millis(20);
/// A running materializer needs a few records to take a shard over.
const TAKE_OVER_WITHIN: Duration = Duration::from_secs(2);

const COLUMNS: [Column; 5] = [
    Column::text("SHARD"),
    Column::text("FROM"),
    Column::text("BEFORE"),
    Column::text("PRIMARY"),
    Column::text("SPLIT"),
];

#[derive(Subcommand, Debug)]
pub enum Args {
    /// List the shards, with their paths and their primaries
    ///
    /// A shard has all paths from FROM on that come before BEFORE. Paths are compared name by name. The primary of shard 0
    /// also plans the changes of each shard that has no primary of its own.
    #[command(after_help = "Examples:\n  dfsctl shard list")]
    List,
    /// Show one shard
    #[command(after_help = "Examples:\n  dfsctl shard get /projects")]
    Get {
        /// The number of the shard, or a path that it has
        #[arg(value_name = "SHARD|PATH")]
        shard: OsString,
    },
    /// Let a new shard begin at a path
    ///
    /// The path need not exist. No data is copied, and no request fails. A materializer that leads no shard becomes the
    /// primary of the new one.
    #[command(after_help = "Examples:\n  dfsctl shard split /projects")]
    Split {
        #[arg(value_name = "PATH", value_parser = absolute(), help = "The first path of the new shard")]
        path: OsString,
    },
    /// Give the paths of a shard to the shard before it
    #[command(after_help = "Examples:\n  dfsctl shard merge 1")]
    Merge {
        /// The number of the shard
        #[arg(value_parser = shard_number)]
        shard: u64,
    },
    /// Make another materializer the primary of a shard
    ///
    /// If that materializer leads another shard, the two shards exchange their primaries.
    #[command(after_help = "Examples:\n  dfsctl shard move 1 node/3")]
    Move {
        /// The number of the shard
        #[arg(value_parser = shard_number)]
        shard: u64,
        /// The materializer, such as node/3
        #[arg(value_parser = node_id)]
        node: u64,
    },
    /// Split busy shards automatically, and merge them again when they are idle
    ///
    /// A shard is split only while a materializer leads no shard. Shards that you have split yourself are never merged
    /// automatically.
    #[command(after_help = "Examples:\n  dfsctl shard auto 10000\n  dfsctl shard auto off")]
    Auto {
        /// The number of changes per second at which a shard is split, or `off`
        #[arg(value_name = "CHANGES|off", value_parser = per_second)]
        per_s: u64,
    },
    /// Speed up reads of a directory that rarely changes, or list such directories
    ///
    /// Materializers then answer reads with `--consistency leased` at and below this path without asking the sequencer. These
    /// reads still see every acknowledged change there, because a change waits until the lease has ended.
    #[command(
        after_help = "Examples:\n  dfsctl shard lease /projects\n  dfsctl shard lease\n  dfsctl shard lease --remove /projects"
    )]
    Lease {
        #[arg(value_name = "PATH", value_parser = absolute(), help = "The directory; without it, all leases are listed")]
        path: Option<OsString>,
        /// Remove the lease of this path
        #[arg(long, requires = "path")]
        remove: bool,
    },
    /// Show or set how many materializers store each entry of a file, or each part of the block map
    ///
    /// With a number, the entries of files are divided into slices, and each materializer stores only its share of them.
    /// Reads and changes may then need a further round trip. Each change of a file also repeats its earlier entry in the
    /// log, even after a return to `all`. See deploy/docs/slices.md.
    #[command(
        after_help = "Examples:\n  dfsctl shard copies\n  dfsctl shard copies 2 --wait\n  dfsctl shard copies all\n  dfsctl shard copies --block-map 3"
    )]
    Copies(copies::Args),
}

fn absolute() -> impl TypedValueParser<Value = OsString> {
    OsStringValueParser::new().try_map(|path| match path.as_encoded_bytes() {
        [b'/', ..] => Ok(path),
        _ => Err("the path must begin with a slash"),
    })
}

fn node_id(text: &str) -> Result<u64, String> {
    let named = text
        .strip_prefix("node/")
        .or(text.strip_prefix("materializer/"));
    let number = named.unwrap_or(text).parse();
    number.map_err(|_| "write the number of a materializer, such as node/3".to_owned())
}

fn per_second(text: &str) -> Result<u64, String> {
    let number = if text == "off" { Ok(0) } else { text.parse() };
    number.map_err(|_| "write a whole number, or `off`".to_owned())
}

/// A path is not accepted, because a repeated merge would then take another shard.
fn shard_number(text: &str) -> Result<u64, String> {
    let why = "this is no number of a shard; dfsctl shard get PATH shows the one that has a path";
    text.parse().map_err(|_| why.to_owned())
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    if let Args::Copies(args) = &args {
        return Box::pin(copies::run(call, args)).await;
    }
    let fs = call.connections.cluster().await?.fs;
    let change = match args {
        Args::Copies(_) => {
            unreachable!("it is handled above, because it must work without a primary")
        }
        Args::List => return list(call, &fs).await,
        Args::Get { shard } => return get(call, &fs, &shard).await,
        Args::Split { path } => Change::SplitAt(unescape(&path).into()),
        Args::Merge { shard } => Change::Merge(shard),
        Args::Move { shard, node } => Change::MoveTo(v1::MoveShard {
            shard,
            node_id: node,
        }),
        Args::Auto { per_s } => Change::SplitPerS(per_s),
        Args::Lease { path, remove } => match path {
            None => return list_leases(call, &fs).await,
            Some(path) if remove => Change::RemoveLease(unescape(&path).into()),
            Some(path) => Change::AddLease(unescape(&path).into()),
        },
    };
    let dry_run = call.options.dry_run;
    let fs = fs.with_dry_run(dry_run);
    let done = send(&fs, change.clone()).await?;
    let (shard, lsn) = (done.entries, done.lsn);
    if let (Change::MoveTo(to), false) = (&change, dry_run) {
        Box::pin(await_take_over(call, &fs, to)).await;
    }
    let noted = Box::pin(notes(&fs, &change)).await;
    let words = match change {
        Change::SplitAt(path) => format!("split off shard {shard} at {}", quote::shown(&path)),
        Change::Merge(_) => format!("merged shard {shard}"),
        Change::MoveTo(to) => format!("moved shard {shard} to node/{}", to.node_id),
        Change::AddLease(path) => format!("leased {}", quote::shown(&path)),
        Change::RemoveLease(path) => format!("removed the lease of {}", quote::shown(&path)),
        Change::SliceCopies(_) | Change::BucketCopies(_) => {
            unreachable!("`copies::run` sends these")
        }
        Change::SplitPerS(0) => "turned automatic splits off".to_owned(),
        Change::SplitPerS(per_s) => {
            format!("turned automatic splits on, from {per_s} changes per second")
        }
    };
    let line = match dry_run {
        true => format!("would have {words}"),
        false => format!("{words}  lsn {lsn}"),
    };
    let fields = json!({ "shard": shard, "lsn": lsn, "dry_run": dry_run });
    let name = shard.to_string();
    call.output
        .result("ShardChange", lsn, fields, name.as_bytes(), &line)?;
    for note in noted {
        call.messages.note(&note);
    }
    Ok(())
}

async fn send(fs: &Fs, change: Change) -> Result<Committed, Refusal> {
    // The list finds a materializer that is too old for shards. But its denial would name a role that is too low for the change.
    match fs.shards().await {
        Err(refusal) if refusal.code() != Code::Denied => Err(refusal),
        _ => fs.change_shards(change).await,
    }
}

/// Waits briefly until the list shows the new primary. The move is recorded, so it does not fail if that takes longer.
async fn await_take_over(call: &Call, fs: &Fs, to: &v1::MoveShard) {
    let is_of_other = |all: &v1::ShardList| {
        all.primary(to.shard)
            .is_none_or(|it| it.node_id != to.node_id)
    };
    let waiting = async {
        while fs.shards().await.is_ok_and(|seen| is_of_other(&seen.value)) {
            call.env.sleep(ASK_EVERY).await;
        }
    };
    if call.env.timeout(TAKE_OVER_WITHIN, waiting).await.is_err() {
        call.messages.note(&format!(
            "node/{} has not taken over yet; until then, the primary of the cluster plans the changes of the shard",
            to.node_id
        ));
    }
}

/// Returns what a user may not expect of a change. An operator who may not read its path gets no notes.
async fn notes(fs: &Fs, change: &Change) -> Vec<String> {
    let notes = match change {
        Change::SplitAt(path) => vec![
            missing(fs, path).await,
            divided_quota(fs, path).await,
            divided_bucket(fs, path).await,
        ],
        Change::AddLease(path) => vec![
            missing(fs, path).await,
            leased_symlink(fs, path).await,
            leased_prefix(fs, path).await,
        ],
        _ => Vec::new(),
    };
    notes.into_iter().flatten().collect()
}

async fn missing(fs: &Fs, path: &[u8]) -> Option<String> {
    let found = fs.find(&Address::new(path).ok()?, When::Head).await.ok()?;
    let path = quote::shown(path);
    let note =
        format!("{path} does not exist now; that is allowed, and the path is never a pattern");
    found.is_none().then_some(note)
}

async fn leased_symlink(fs: &Fs, path: &[u8]) -> Option<String> {
    let mut at = Address::new(path).ok()?;
    while let Err(refusal) = fs.read_link(&at, When::Head).await {
        let is_no_link = matches!(refusal.code(), Code::NotFound | Code::WrongKind);
        at = at.parent().filter(|_| is_no_link)?;
    }
    let link = quote::shown(&[&b"/"[..], at.path()].concat());
    Some(format!(
        "{link} is a symlink, so leased reads through it may be 100 ms old; lease and read the path without it instead"
    ))
}

async fn leased_prefix(fs: &Fs, path: &[u8]) -> Option<String> {
    let note = "the path may be in a bucket; then each change of any object in that bucket ends the lease, and waits for that";
    let at = Address::new(path).ok()?;
    Box::pin(is_in_bucket(fs, &at))
        .await
        .then(|| note.to_owned())
}

/// Names the highest directory with a quota above the path. A shard that begins at such a directory has all of it.
async fn divided_quota(fs: &Fs, path: &[u8]) -> Option<String> {
    let mut at = Address::new(path).ok()?.parent()?;
    let ruled = loop {
        match fs.ruled_directories(&at).await {
            Err(refusal) if refusal.code() == Code::NotFound => at = at.parent()?,
            found => break found.ok()?.value,
        }
    };
    let has_quota = |it: &&v1::RuledDirectory| it.rules.unwrap_or_default().has_quota();
    let highest = ruled.iter().rfind(has_quota)?;
    let directory = (0..highest.above).try_fold(at, |at, _| at.parent())?;
    let directory = quote::shown(&[&b"/"[..], directory.path()].concat());
    Some(format!(
        "the split divides {directory}, which has a quota, so all changes below it go through the primary of the cluster; see deploy/docs/shards.md"
    ))
}

async fn divided_bucket(fs: &Fs, path: &[u8]) -> Option<String> {
    let note = "the split may divide a bucket; then all changes of its objects go through the primary of the cluster; \
                see deploy/docs/shards.md";
    let at = Address::new(path).ok()?;
    Box::pin(is_in_bucket(fs, &at))
        .await
        .then(|| note.to_owned())
}

async fn list(call: &Call, fs: &Fs) -> Outcome {
    let seen = fs.shards().await?;
    let (all, lsn) = (&seen.value, seen.lsn);
    let map = all.map.clone().unwrap_or_default();
    let live = Box::pin(live_nodes(call)).await;
    let mut list = call.output.list("ShardList", COLUMNS.to_vec());
    for place in 0..map.shards.len() {
        list.push(lsn, item(all, &map, place, live.as_deref()))?;
    }
    list.end(lsn, false)
}

async fn list_leases(call: &Call, fs: &Fs) -> Outcome {
    let seen = fs.shards().await?;
    let (all, lsn) = (&seen.value, seen.lsn);
    let columns = vec![Column::text("PATH"), Column::text("STATE")];
    let mut list = call.output.list("LeaseList", columns);
    let leases = Vec::from_iter(all.map.iter().flat_map(|map| &map.read_leases));
    let is_mirror = !leases.is_empty() && fs.is_known_mirror().await;
    if is_mirror {
        let note = "a mirror uses no leases; these are the ones of its source";
        call.messages.note(note);
    }
    for lease in leases {
        let name = escape(&lease.path);
        let state = match is_mirror {
            true => "unused",
            false => lease.state_word(),
        };
        let mut json = json!({ "state": state });
        put_bytes(&mut json, "path", &[&b"/"[..], &lease.path[..]].concat());
        let cells = vec![quote::shown(&name), state.to_owned()];
        list.push(lsn, Item { json, name, cells })?;
    }
    list.end(lsn, false)
}

async fn get(call: &Call, fs: &Fs, typed: &OsStr) -> Outcome {
    let seen = fs.shards().await?;
    let (all, lsn) = (&seen.value, seen.lsn);
    let named = typed.to_string_lossy();
    let map = all.map.clone().unwrap_or_else(v1::ShardMap::undivided);
    let place = match named.starts_with('/') {
        true => Some(map.place_of(Address::new(unescape(typed))?.path())),
        false => (map.shards.iter()).position(|it| named.parse::<u64>() == Ok(it.id)),
    };
    let Some(place) = place else {
        let why = "the cluster has no shard with this number, and a path begins with a slash";
        let (what, advice) = (
            format!("no shard {named}"),
            "dfsctl shard list shows all shards",
        );
        return Err(Failure::new(Exit::NotFound, what, why, advice));
    };
    let live = Box::pin(live_nodes(call)).await;
    let (mut item, mut columns) = (item(all, &map, place, live.as_deref()), COLUMNS.to_vec());
    columns.push(Column::text("AUTOMATIC SPLITS"));
    item.cells.push(match map.split_per_s {
        0 => "off".to_owned(),
        per_s => format!("from {per_s} changes per second"),
    });
    call.output.shown("Shard", lsn, item, &columns)
}

/// Returns the nodes that the leading sequencer hears, if it knows them. The list of shards names the last primary of the
/// cluster until another one has taken over.
async fn live_nodes(call: &Call) -> Option<Vec<u64>> {
    let connector = call.connections.connector().await.ok()?;
    let asked = async { connector.sequencer().await?.status().await };
    let status = patiently(&call.env, "the sequencer", asked).await.ok();
    let status = status.filter(|it| it.is_of_leader() && !it.awaits_members)?;
    let members = status.members?.members.into_iter();
    let live = members.filter(|it| !it.gone && !it.removed);
    Some(live.map(|it| it.node_id).collect())
}

fn item(all: &v1::ShardList, map: &v1::ShardMap, place: usize, live: Option<&[u64]>) -> Item {
    let path_of = |shard: &v1::Shard| [&b"/"[..], &shard.first_path[..]].concat();
    let shard = &map.shards[place];
    let (from, before) = (path_of(shard), map.shards.get(place + 1).map(path_of));
    let own = all.primary(shard.id);
    let primary = own.or(all.primary(CONTROL_SHARD));
    let is_live = primary
        .zip(live)
        .map(|(it, live)| live.contains(&it.node_id));
    let mut json = json!({
        "shard": shard.id, "before": null, "node_id": primary.map(|it| it.node_id),
        "address": primary.map(|it| &it.address), "term": own.map(|it| it.term), "has_own_primary": own.is_some(),
        "automatic": shard.is_automatic, "split_per_s": map.split_per_s, "live": is_live,
    });
    put_bytes(&mut json, "from", &from);
    if let Some(before) = &before {
        put_bytes(&mut json, "before", before);
    }
    let split = match (shard.id, shard.is_automatic) {
        (CONTROL_SHARD, _) => "-",
        (_, true) => "automatically",
        (_, false) => "by hand",
    };
    let away = if is_live == Some(false) {
        " (away)"
    } else {
        ""
    };
    let cells = vec![
        shard.id.to_string(),
        quote::shown(&from),
        before.map_or("-".to_owned(), |path| quote::shown(&path)),
        match (own, primary) {
            (Some(own), _) => format!("node/{}{away}", own.node_id),
            (None, Some(_)) => format!("that of shard 0{away}"),
            (None, None) => "-".to_owned(),
        },
        split.to_owned(),
    ];
    Item {
        json,
        name: shard.id.to_string().into_bytes(),
        cells,
    }
}

#[cfg(test)]
mod tests {
    use super::{item, v1};

    #[test]
    fn a_primary_that_the_sequencer_does_not_hear_is_marked() {
        let (mut all, map) = (v1::ShardList::default(), v1::ShardMap::undivided());
        assert_eq!(item(&all, &map, 0, Some(&[4])).cells[3], "-");
        all.primaries.push(v1::ShardPrimary {
            node_id: 4,
            ..v1::ShardPrimary::default()
        });
        for (nodes, cell, live) in [
            (Some(&[4][..]), "node/4", Some(true)),
            (Some(&[5][..]), "node/4 (away)", Some(false)),
            (None, "node/4", None),
        ] {
            let shown = item(&all, &map, 0, nodes);
            assert_eq!(shown.cells[3], cell);
            assert_eq!(shown.json["live"].as_bool(), live);
        }
    }
}

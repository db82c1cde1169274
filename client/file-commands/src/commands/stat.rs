//! `dfsctl stat`: shows all attributes of an entry.
use crate::compressed::Compressed;
use crate::entry;
use crate::links;
use dfs_cli::calendar;
use dfs_cli::failure::Outcome;
use dfs_cli::figures;
use dfs_cli::output::{Column, Item};
use dfs_cli::owner::Names;
use dfs_cli::quote;
use dfs_cli::{Call, ResolvedAddress};
use dfs_fs::{Entry, Kind, Seen, When};
use std::collections::BTreeSet;
use std::ffi::OsString;

#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl stat /demo/a.txt\n  dfsctl stat /demo/a.txt@-1h -o json\n  dfsctl stat -L /demo/latest         the file that it points to"
)]
pub struct Args {
    /// Files or directories, such as /demo/a.txt
    #[arg(required = true, value_name = "ADDRESS")]
    paths: Vec<OsString>,
    /// If the address is a symlink, show its target
    #[arg(short = 'L', long)]
    dereference: bool,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let paths = call.meant(&args.paths).await?;
    call.each(&paths, |path| show(call, path, args.dereference))
        .await
}

async fn show(call: &Call, path: &OsString, dereference: bool) -> Outcome {
    let place = call.place(path).await?;
    let (place, seen) = match dereference {
        true => links::follow(place).await?,
        false => links::listed(place).await?,
    };
    let stored = Stored::find(&place, &seen).await?;
    let names = call.names(&place).await?;
    let (columns, cells) = lines(&seen, place.at.path(), &stored, &names);
    let mut json = entry::to_json(&seen.value, place.at.path());
    entry::put_names(&mut json, &seen.value, &names);
    if !stored.policies.is_empty() {
        json["stored"] = stored.policies.into();
    }
    if let Some(compressed) = &stored.compressed {
        compressed.add_to(&mut json);
    }
    let item = Item {
        json,
        name: place.typed.name_of(place.at.path()),
        cells,
    };
    call.output.shown("Entry", seen.lsn, item, &columns)
}

/// How the extents of a file are stored.
#[derive(Default)]
struct Stored {
    policies: Vec<String>,
    compressed: Option<Compressed>,
}

impl Stored {
    /// Finds nothing for an entry without extents, and for a file that the user may not read.
    async fn find(place: &ResolvedAddress, seen: &Seen<Entry>) -> Outcome<Stored> {
        if seen.extents == 0 {
            return Ok(Stored::default());
        }
        let stretches = match place.fs.locate(&place.at, When::Lsn(seen.lsn)).await {
            Err(refusal) if refusal.denies_object() => return Ok(Stored::default()),
            stretches => stretches?,
        };
        let groups = stretches
            .iter()
            .filter_map(|stretch| stretch.group.as_ref());
        let names = groups.map(|group| group.redundancy.unwrap_or_default().name());
        Ok(Stored {
            policies: BTreeSet::from_iter(names).into_iter().collect(),
            compressed: Compressed::of(&stretches),
        })
    }
}

fn lines(
    seen: &Seen<Entry>,
    path: &[u8],
    stored: &Stored,
    names: &Names,
) -> (Vec<Column>, Vec<String>) {
    let (entry, lsn) = (&seen.value, seen.lsn);
    let mut lines = vec![
        ("path", quote::shown(&[b"/", path].concat())),
        ("type", entry.kind_name().to_string()),
    ];
    match entry.kind {
        Kind::File => {
            let (bytes, extents) = (entry.size, u64::from(entry.extents));
            let place = match extents {
                0 => "in the record".into(),
                n => format!("in {}", figures::count(n, "extent", "extents")),
            };
            let shown = figures::bytes(bytes);
            lines.push(("size", format!("{bytes} ({shown}, {place})")));
            if !stored.policies.is_empty() {
                lines.push(("stored", stored.policies.join(", ")));
            }
            if let Some(compressed) = &stored.compressed {
                lines.push(("compressed", compressed.shown()));
            }
            let crc32c = figures::checksum(entry);
            let unknown = || "not stored; dfsctl checksum computes it".to_owned();
            lines.push(("crc32c", crc32c.unwrap_or_else(unknown)));
        }
        Kind::Directory => lines.push(("entries", figures::thousands(entry.children))),
        Kind::Symlink => lines.push(("target", quote::shown(&entry.link_target))),
    }
    let time = calendar::format(entry.log_time_us);
    lines.extend([
        ("mode", format!("{:04o}", entry.mode)),
        ("owner", names.owner(entry.uid, entry.gid)),
        (
            "modified",
            calendar::format_mtime_ns(entry.mtime_ns) + " UTC",
        ),
        ("inode", entry.inode.to_string()),
        ("links", entry.links.to_string()),
        ("version", format!("lsn {} of {time}", entry.lsn)),
        ("read at", format!("lsn {lsn}")),
    ]);
    lines
        .into_iter()
        .map(|(title, cell)| (Column::text(title), cell))
        .unzip()
}

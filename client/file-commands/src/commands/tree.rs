//! `dfsctl tree`: shows directories as a tree.
use crate::entry::{self, Detail};
use crate::links;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::figures;
use dfs_cli::output::{Column, Item, List};
use dfs_cli::quote;
use dfs_cli::walk::Listing;
use dfs_cli::{Call, ResolvedAddress};
use dfs_fs::{Entry, Usage};
use std::ffi::OsString;
use std::future::Future;
use std::pin::Pin;

#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl tree /demo\n  dfsctl tree -L 2 /@-1h\n  dfsctl tree -d /"
)]
pub struct Args {
    /// A directory, such as /demo
    #[arg(value_name = "ADDRESS", default_value = "/")]
    path: OsString,
    /// Show entries down to this depth
    #[arg(short = 'L', long, value_name = "N", default_value_t = usize::MAX, hide_default_value = true)]
    level: usize,
    /// Show only directories
    #[arg(short, long)]
    directories: bool,
}

struct Drawing<'a> {
    args: &'a Args,
    list: List<'a>,
    lsn: u64,
    usage: Usage,
    /// The refusals of private directories. They are reported at the end, so that they do not break the drawing.
    denied: Vec<Failure>,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let path = call.meant_one(&args.path).await?;
    let (place, seen) = links::listed(call.place(&path).await?).await?;
    let mut drawing = Drawing {
        args: &args,
        list: call.output.list("EntryList", vec![Column::text("")]),
        lsn: seen.lsn,
        usage: Usage::default(),
        denied: Vec::new(),
    };
    let place = place.pinned(seen.lsn);
    drawing.line(
        &place,
        &seen,
        quote::shown(&[b"/", place.at.path()].concat()),
    )?;
    if seen.is_directory() {
        drawing.below(place, String::new(), 1).await?;
    }
    let (directories, files) = (drawing.usage.directories, drawing.usage.files);
    let sum = format!(
        "{}, {}, {}  lsn {}",
        figures::count(directories, "directory", "directories"),
        figures::count(files, "file", "files"),
        figures::bytes(drawing.usage.bytes),
        seen.lsn,
    );
    drawing.list.end(seen.lsn, false)?;
    for failure in &drawing.denied {
        call.failed(failure);
    }
    call.messages.note(&sum);
    Ok(())
}

impl Drawing<'_> {
    fn line(&mut self, place: &ResolvedAddress, entry: &Entry, line: String) -> Outcome {
        self.usage.add(entry);
        let path = &place.typed.path;
        let item = Item {
            json: entry::to_json(entry, path),
            name: place.typed.name_of(path),
            cells: vec![line],
        };
        self.list.push(self.lsn, item)
    }

    /// Draws the entries of a directory. Boxed, because an async function cannot call itself otherwise. The entries
    /// stay in memory while the directory is drawn.
    fn below<'b>(
        &'b mut self,
        place: ResolvedAddress,
        indent: String,
        level: usize,
    ) -> Pin<Box<dyn Future<Output = Outcome> + Send + 'b>> {
        Box::pin(async move {
            if level > self.args.level {
                return Ok(());
            }
            let mut entries = match Listing::new(&place).all().await {
                Err(failure) if failure.denies_object() => {
                    self.denied.push(failure);
                    return Ok(());
                }
                entries => entries?,
            };
            entries.retain(|entry| entry.is_directory() || !self.args.directories);
            let last = entries.len().saturating_sub(1);
            for (i, entry) in entries.iter().enumerate() {
                let (branch, deeper) = if i == last {
                    ("└── ", "    ")
                } else {
                    ("├── ", "│   ")
                };
                let path = place.join_entry(entry)?;
                let item = entry::item(&path, entry, &path.typed.path, &entry.name, Detail::Names);
                self.line(
                    &path,
                    entry,
                    format!("{indent}{branch}{}", item.cells.concat()),
                )?;
                if entry.is_directory() {
                    self.below(path, format!("{indent}{deeper}"), level + 1)
                        .await?;
                }
            }
            Ok(())
        })
    }
}

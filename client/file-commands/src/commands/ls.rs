//! `dfsctl ls`: lists directories, now or in the past.
use crate::entry::{self, Detail};
use crate::human::Human;
use crate::links;
use dfs_cli::address::{self, Address};
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::figures;
use dfs_cli::options::Format;
use dfs_cli::output::{Item, List};
use dfs_cli::owner::Names;
use dfs_cli::walk::Listing;
use dfs_cli::{Call, ResolvedAddress};
use dfs_fs::{Entry, Seen};
use std::cmp::Reverse;
use std::ffi::OsString;
use std::sync::Arc;

#[derive(clap::Args, Debug)]
#[command(
    after_help = "Examples:\n  dfsctl ls /demo\n  dfsctl ls -l /demo@-5m        as it was five minutes ago\n  \
    dfsctl ls -R /demo@1219       as it was after LSN 1219\n  dfsctl ls -ltr /demo          the newest at the end\n  dfsctl ls /big --start-after n --limit 100 -o jsonl"
)]
pub struct Args {
    /// Directories or files, such as /demo
    #[arg(value_name = "ADDRESS", default_value = "/")]
    paths: Vec<OsString>,
    /// Also show mode, owner, size and time
    #[arg(short)]
    long: bool,
    /// Also list all directories below
    #[arg(short = 'R', long)]
    recursive: bool,
    /// Show the directory itself, not its entries
    #[arg(short, long)]
    directory: bool,
    #[command(flatten)]
    order: Order,
    /// Show at most this many entries of each directory
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    limit: Option<u64>,
    /// Show only names that come after this one in byte order
    #[arg(long, value_name = "NAME")]
    start_after: Option<OsString>,
    /// Show hidden names, too (the default)
    #[arg(short, long, hide = true, short_alias = 'A')]
    all: bool,
    #[arg(short = '1', hide = true)]
    one_per_line: bool,
    #[command(flatten)]
    human: Human,
}

/// The largest directory that is sorted, because all of its entries are held in memory. No user reads a longer list
/// to its end.
const SORTED_ENTRIES_MAX: usize = 10_000;

/// The order of the entries. The default is by name, which needs no sorting.
#[derive(clap::Args, Debug)]
struct Order {
    /// Sort by time, newest first (directories of up to 10,000 entries)
    #[arg(short, long, conflicts_with_all = ["limit", "start_after"])]
    time: bool,
    /// Reverse the order
    #[arg(short, long, conflicts_with_all = ["limit", "start_after"])]
    reverse: bool,
}

impl Order {
    fn is_by_name(&self) -> bool {
        !self.time && !self.reverse
    }

    fn sort<T>(&self, all: &mut [T], entry: impl Fn(&T) -> &Entry) {
        if self.time {
            all.sort_by_key(|one| Reverse(entry(one).mtime_ns)); // the sort keeps the order of names
        }
        if self.reverse {
            all.reverse();
        }
    }

    fn check(&self, entries: usize, typed: &Address) -> Outcome {
        if entries <= SORTED_ENTRIES_MAX {
            return Ok(());
        }
        let what = format!("cannot sort {typed}");
        let most = figures::thousands(SORTED_ENTRIES_MAX as u64);
        let why = format!("it has more than {most} entries");
        let advice = format!(
            "Omit -t and -r, or list the newest entries: dfsctl find {} --max-depth 1 --newer-than -1d",
            typed.for_shell()
        );
        Err(Failure::usage(what, why, advice))
    }
}

/// The entry at an address.
struct Found {
    place: ResolvedAddress,
    seen: Seen<Entry>,
    /// The first page of a directory, if it was read in the same request.
    listing: Option<Listing>,
}

/// The options of one `ls`, and the list that it prints.
struct Lister<'a> {
    call: &'a Call,
    args: &'a Args,
    titled: bool,
    detail: Detail,
    names: Arc<Names>,
    list: List<'a>,
    /// The LSN of the last page.
    lsn: u64,
    more: bool,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let paths = call.meant(&args.paths).await?;
    let detail = match (call.options.output, args.long) {
        (Format::Wide, _) => Detail::Wide,
        (_, true) => Detail::Long,
        (_, false) => Detail::Names,
    };
    let list = call.output.list("EntryList", entry::columns(detail));
    let mut lister = Lister {
        call,
        args: &args,
        titled: args.recursive || paths.len() > 1,
        detail,
        names: Arc::default(),
        list,
        lsn: 0,
        more: false,
    };
    let mut held = Vec::new();
    // Directories that still have to be sorted are not read yet, so that their pages do not fill the memory.
    let at_once = !args.directory && (args.order.is_by_name() || paths.len() == 1);
    for path in &paths {
        match lister.look(path, at_once).await {
            Ok(found) if args.order.is_by_name() => lister.tell(found).await?,
            Ok(found) => held.push(found),
            Err(failure) => call.argument_failed(failure).await?,
        }
    }
    args.order.sort(&mut held, |found| &found.seen.value);
    for found in held {
        lister.tell(found).await?;
    }
    if lister.more {
        call.messages
            .note("there are more entries: continue with --start-after and the last name");
    }
    lister.list.end(lister.lsn, lister.more)
}

impl Lister<'_> {
    /// Finds the entry at a path. A directory takes a single request. For all others, reads the entry first: it may
    /// be a file or a symlink, or there is an error to report.
    async fn look(&self, path: &OsString, at_once: bool) -> Outcome<Found> {
        if at_once {
            let place = self.call.place_unresolved(path).await?;
            let mut listing = self.listing(&place);
            match listing.begin().await {
                Ok(seen) => {
                    return Ok(Found {
                        place,
                        seen,
                        listing: Some(listing),
                    });
                }
                Err(refusal) if refusal.is_retryable() => return Err(refusal.into()),
                // A file needs one more read, which resolves the moment itself.
                Err(refusal) if refusal.found_kind() == dfs_wire::v1::Kind::File => {
                    if let Ok((place, seen)) = links::listed(place).await {
                        return Ok(Found {
                            place,
                            seen,
                            listing: None,
                        });
                    }
                }
                Err(_) => {}
            }
        }
        let (place, seen) = links::listed(self.call.place(path).await?).await?;
        Ok(Found {
            place,
            seen,
            listing: None,
        })
    }

    fn listing(&self, directory: &ResolvedAddress) -> Listing {
        use std::os::unix::ffi::OsStrExt;
        let listing = Listing::new(directory).limit(self.args.limit);
        match &self.args.start_after {
            Some(name) => listing.after(name.as_bytes()),
            None => listing,
        }
    }

    async fn tell(&mut self, found: Found) -> Outcome {
        match self.found(found).await {
            Err(failure) => self.call.argument_failed(failure).await,
            Ok(()) => Ok(()),
        }
    }

    async fn found(&mut self, found: Found) -> Outcome {
        let Found {
            place,
            seen,
            mut listing,
        } = found;
        if self.detail != Detail::Names {
            self.names = self.call.names(&place).await?;
            if self.names.are_of_cluster() {
                self.list
                    .set_columns(entry::columns_with_names(self.detail));
            }
        }
        if self.args.directory || !seen.value.is_directory() {
            self.lsn = seen.lsn;
            let shown = [b"/", place.at.path()].concat();
            let item = self.item(&place, &seen.value, place.at.path(), &shown);
            return self.list.push(seen.lsn, item);
        }
        // Lists the directory at the LSN of the stat, so that both show the same moment.
        let mut directories = vec![place.pinned(seen.lsn)];
        while let Some(directory) = directories.pop() {
            if self.titled {
                self.list.heading(&format!("{}:", directory.typed))?;
            }
            let listing = listing.take();
            let listing = listing.unwrap_or_else(|| self.listing(&directory));
            match self.directory(&directory, listing).await {
                Ok(below) => directories.extend(below.into_iter().rev()),
                // This directory is private or too large to be sorted, but the others may not be.
                Err(failure) if failure.denies_object() || failure.exit == Exit::Usage => {
                    self.call.argument_failed(failure).await?;
                }
                Err(failure) => return Err(failure),
            }
        }
        Ok(())
    }

    /// Lists one directory. Returns the directories in it if the caller needs them.
    async fn directory(
        &mut self,
        directory: &ResolvedAddress,
        mut listing: Listing,
    ) -> Outcome<Vec<ResolvedAddress>> {
        let (mut below, mut held) = (Vec::new(), Vec::new());
        while let Some(page) = listing.next().await? {
            self.lsn = listing.lsn();
            if self.args.order.is_by_name() {
                self.entries(directory, &page, &mut below)?;
                continue;
            }
            held.extend(page);
            self.args.order.check(held.len(), &directory.typed)?;
        }
        self.args.order.sort(&mut held, |entry| entry);
        self.entries(directory, &held, &mut below)?;
        self.more |= listing.more();
        Ok(below)
    }

    fn item(&self, place: &ResolvedAddress, entry: &Entry, path: &[u8], shown: &[u8]) -> Item {
        let mut item = entry::item(place, entry, path, shown, self.detail);
        entry::show_names(&mut item, entry, &self.names);
        // The size of a directory is a number of entries, not of bytes.
        if self.args.human.readable && entry.is_file() && self.detail != Detail::Names {
            item.cells[entry::SIZE_AT] = figures::bytes(entry.size);
        }
        item
    }

    fn entries(
        &mut self,
        directory: &ResolvedAddress,
        entries: &[Entry],
        below: &mut Vec<ResolvedAddress>,
    ) -> Outcome {
        for entry in entries {
            let path = address::join(&directory.typed.path, &entry.name);
            let item = self.item(directory, entry, &path, &entry.name);
            self.list.push(self.lsn, item)?;
            if self.args.recursive && entry.is_directory() {
                below.push(directory.join_entry(entry)?);
            }
        }
        Ok(())
    }
}

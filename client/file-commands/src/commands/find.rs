//! `dfsctl find`: finds entries below a path that match all conditions, now or in the past.
use crate::entry::{self, Detail};
use crate::links;
use crate::predicate::{Bits, Compared, Like, Mark, Predicate, Unwanted, parse_age, parse_size};
use clap::ValueEnum;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::moment::Moment;
use dfs_cli::options::Format;
use dfs_cli::output::{Column, List};
use dfs_cli::owner::{self, Name, Names, Unknown, Wanted};
use dfs_cli::quote;
use dfs_cli::{Call, ResolvedAddress};
use dfs_fs::{Address, Code, Entry, Kind, Seen};
use futures::TryStreamExt;
use std::ffi::OsString;
use std::sync::Arc;

#[derive(clap::Args, Debug)]
#[command(
    after_help = "Entries are shown if all conditions hold, also the --not-… ones. If --name, --path or --type \
        is given several times, one match is enough; --iname counts as --name.

`dfsctl --help` explains patterns. --path is compared with the whole path; ** matches directories of any \
        depth. Symlinks are not followed, except an ADDRESS that ends with /.

The output has one path per line. -0 and -o name print addresses for other commands, which need --literal if \
        a name may contain *. -o jsonl prints all attributes. The options of find(1) work with a single dash, too: \
        dfsctl find /demo -name '*.rs' -type f.

Examples:
  dfsctl find /demo --name '*.rs' --type f
  dfsctl find /demo --type f --not-path '/demo/target/**' --not-name '*.tmp'
  dfsctl find /demo@-1d --size +1M --newer-than -7d
  dfsctl find /demo --newer-than 1219               changed by records after LSN 1219
  dfsctl find /demo --name '*.tmp' -0 | xargs -0 dfsctl rm --literal
  dfsctl find / --type d --empty --max-depth 3 -o jsonl"
)]
pub struct Args {
    /// Directories to search, such as /demo
    #[arg(value_name = "ADDRESS", default_value = "/")]
    paths: Vec<OsString>,
    #[command(flatten)]
    asked: Asked,
    #[command(flatten)]
    not: Not,
    /// Search down to this depth; the ADDRESS itself has depth 0
    #[arg(long, alias = "maxdepth", value_name = "N", default_value_t = usize::MAX, hide_default_value = true)]
    max_depth: usize,
    /// Show only entries at this depth or deeper
    #[arg(
        long,
        alias = "mindepth",
        value_name = "N",
        default_value_t = 0,
        hide_default_value = true
    )]
    min_depth: usize,
    /// Also show mode, owner, size and time
    #[arg(short)]
    long: bool,
}

#[derive(clap::Args, Debug)]
struct Asked {
    /// The name matches this pattern
    #[arg(long, value_name = "PATTERN", value_parser = Like::parse)]
    name: Vec<Like>,
    /// The name matches this pattern; case is ignored
    #[arg(long, value_name = "PATTERN", value_parser = Like::parse_ignoring_case)]
    iname: Vec<Like>,
    /// The whole path matches this pattern
    #[arg(long, value_name = "PATTERN", value_parser = Like::parse)]
    path: Vec<Like>,
    /// The entry is a file (f), a directory (d) or a symlink (l)
    #[arg(long = "type", value_name = "TYPE", value_delimiter = ',', value_enum)]
    kinds: Vec<Type>,
    /// The file is larger (+1M), smaller (-1M) or exactly this size (4096); give it twice for a range
    #[arg(long, value_name = "SIZE", value_parser = parse_size, allow_hyphen_values = true)]
    size: Vec<Compared<u64>>,
    /// The entry was modified more than 3 days ago (+3), less than 3 days ago (-3), or 3 days ago (3)
    #[arg(long, value_name = "DAYS", value_parser = parse_age, allow_hyphen_values = true)]
    mtime: Option<Compared<i64>>,
    /// The same as --mtime, in minutes
    #[arg(long, value_name = "MINUTES", value_parser = parse_age, allow_hyphen_values = true)]
    mmin: Option<Compared<i64>>,
    /// The entry was modified after this time (2026-11-19T10:00Z, -1d), or after this LSN (1219)
    #[arg(long, value_name = "WHEN", allow_hyphen_values = true)]
    newer_than: Vec<Moment>,
    /// The entry was not modified after this time or LSN
    #[arg(long, value_name = "WHEN", allow_hyphen_values = true)]
    older_than: Vec<Moment>,
    /// The entry was modified after the entry at ADDRESS
    #[arg(long, value_name = "ADDRESS")]
    newer: Option<OsString>,
    /// The entry belongs to this user: a number, or a name
    #[arg(long, alias = "uid")]
    user: Option<String>,
    /// The entry belongs to this group: a number, or a name
    #[arg(long, alias = "gid")]
    group: Option<String>,
    /// The permissions are exactly 644, include all of -022, or include any of /111; also u=rw, -u+x, /a+x
    #[arg(long, value_name = "BITS", allow_hyphen_values = true)]
    perm: Option<Bits>,
    /// The entry is an empty file or an empty directory
    #[arg(long)]
    empty: bool,
    /// The file is stored in one of these groups of log units (`dfsctl group list` shows them)
    #[arg(long, value_name = "GROUP", value_delimiter = ',')]
    stored_in: Vec<u64>,
}

#[derive(clap::Args, Debug)]
struct Not {
    /// The name does not match this pattern
    #[arg(long, value_name = "PATTERN", value_parser = Like::parse)]
    not_name: Vec<Like>,
    /// The name does not match this pattern; case is ignored
    #[arg(long, value_name = "PATTERN", value_parser = Like::parse_ignoring_case)]
    not_iname: Vec<Like>,
    /// The whole path does not match this pattern
    #[arg(long, value_name = "PATTERN", value_parser = Like::parse)]
    not_path: Vec<Like>,
    /// The entry has another type
    #[arg(long, value_name = "TYPE", value_delimiter = ',', value_enum)]
    not_type: Vec<Type>,
    /// The entry belongs to another user
    #[arg(long, value_name = "USER")]
    not_user: Vec<String>,
    /// The entry belongs to another group
    #[arg(long, value_name = "GROUP")]
    not_group: Vec<String>,
    /// The permissions do not match (see --perm)
    #[arg(long, value_name = "BITS", allow_hyphen_values = true)]
    not_perm: Vec<Bits>,
    /// The file or directory is not empty
    #[arg(long, conflicts_with = "empty")]
    not_empty: bool,
}

impl Not {
    fn unwanted(&self) -> Unwanted {
        Unwanted {
            names: [self.not_name.clone(), self.not_iname.clone()].concat(),
            paths: self.not_path.clone(),
            kinds: self.not_type.iter().map(|kind| kind.kind()).collect(),
            uids: Vec::new(),
            gids: Vec::new(),
            bits: self.not_perm.clone(),
            empty: self.not_empty,
        }
    }
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Type {
    #[value(name = "f", alias = "file")]
    File,
    #[value(name = "d", alias = "directory")]
    Directory,
    #[value(name = "l", alias = "symlink")]
    Symlink,
}

impl Type {
    fn kind(self) -> Kind {
        match self {
            Type::File => Kind::File,
            Type::Directory => Kind::Directory,
            Type::Symlink => Kind::Symlink,
        }
    }
}

/// The conditions of one `find`, and the list that it prints.
struct Finder<'a> {
    args: &'a Args,
    predicate: Predicate,
    detail: Detail,
    names: Arc<Names>,
    list: List<'a>,
    lsn: u64,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let detail = match (call.options.output, args.long) {
        (Format::Wide, _) => Detail::Wide,
        (_, true) => Detail::Long,
        (_, false) => Detail::Names,
    };
    let columns = match detail {
        Detail::Names => vec![Column::text("")],
        detail => entry::columns(detail),
    };
    let mut finder = Finder {
        predicate: Predicate {
            not: args.not.unwanted(),
            ..predicate(call, &args.asked).await?
        },
        args: &args,
        detail,
        names: Arc::default(),
        list: call.output.list("EntryList", columns),
        lsn: 0,
    };
    for path in &call.meant(&args.paths).await? {
        if let Err(failure) = finder.path(call, path).await {
            call.argument_failed(failure).await?;
        }
    }
    finder.list.end(finder.lsn, false)
}

async fn predicate(call: &Call, asked: &Asked) -> Outcome<Predicate> {
    let now_us = call.env.wall_us();
    let mut newer = marks(call, &asked.newer_than, now_us).await?;
    if let Some(reference) = &asked.newer {
        let place = call.place(&call.meant_one(reference).await?).await?;
        let seen = place.fs.stat(&place.at, place.when).await?;
        newer.push(Mark::Time(seen.mtime_ns));
    }
    Ok(Predicate {
        names: [asked.name.clone(), asked.iname.clone()].concat(),
        paths: asked.path.clone(),
        kinds: asked.kinds.iter().map(|kind| kind.kind()).collect(),
        sizes: asked.size.clone(),
        days: asked.mtime,
        minutes: asked.mmin,
        newer,
        older: marks(call, &asked.older_than, now_us).await?,
        uid: None,
        gid: None,
        bits: asked.perm,
        empty: asked.empty,
        now_ns: i64::try_from(now_us)
            .unwrap_or(i64::MAX)
            .saturating_mul(1000),
        not: Unwanted::default(),
    })
}

async fn marks(call: &Call, moments: &[Moment], now_us: u64) -> Outcome<Vec<Mark>> {
    let mut moments = moments.to_vec();
    for moment in &mut moments {
        if let Moment::Snapshot(_) = moment {
            let fs = call.connections.cluster().await?.fs;
            *moment = Moment::Lsn(fs.resolve(moment.when(&fs).await?).await?.lsn);
        }
    }
    let mark = |moment: &Moment| {
        Mark::of(*moment, now_us).ok_or_else(|| {
            let advice = "Write a time (-1d, 2026-11-19T10:00Z) or an LSN";
            Failure::usage(
                "`head` cannot be a limit",
                "no entry is newer than `head`",
                advice,
            )
        })
    };
    moments.iter().map(mark).collect()
}

impl Finder<'_> {
    async fn path(&mut self, call: &Call, path: &OsString) -> Outcome {
        let (place, seen) = links::listed(call.place(path).await?).await?;
        // All entries are read at the same moment.
        let place = place.pinned(seen.lsn);
        self.lsn = seen.lsn;
        self.look_up_owners(call, &place).await?;
        if self.detail != Detail::Names {
            self.names = call.names(&place).await?;
            if self.names.are_of_cluster() {
                self.list
                    .set_columns(entry::columns_with_names(self.detail));
            }
        }
        if self.args.min_depth == 0 {
            self.entry(&seen, &place, &place.at, place.at.path())
                .await?;
        }
        if !seen.is_directory() || self.args.max_depth == 0 {
            return Ok(());
        }
        if self.search(&place, &seen).await? {
            return Ok(());
        }
        let base = depth(&place);
        let (fs, depth_max) = (&place.fs, self.args.max_depth);
        let mut walk = match self.args.asked.stored_in.is_empty() {
            true => fs.walk_deep(&place.at, place.when, depth_max),
            false => fs.walk_deep_with_extents(&place.at, place.when, depth_max),
        };
        while let Some(reached) = walk.try_next().await? {
            let (path, walked) = (reached.shared_path(), reached.walked);
            let names = path.split(|byte| *byte == b'/');
            if self.args.min_depth <= 1 || names.count() - base >= self.args.min_depth {
                self.entry(&walked.entry, &place, &walked.address, &path)
                    .await?;
            }
        }
        Ok(())
    }

    /// Puts the numbers that the names have in this cluster into the conditions.
    async fn look_up_owners(&mut self, call: &Call, place: &ResolvedAddress) -> Outcome {
        let args = self.args;
        let (asked, not) = (&args.asked, &args.not);
        let mut wanted = Wanted::default();
        for name in asked.user.iter().chain(&not.not_user) {
            wanted.note(Name::User(name));
        }
        for name in asked.group.iter().chain(&not.not_group) {
            wanted.note(Name::Group(name));
        }
        let names = call.names_for(place, &wanted, Unknown::Left).await?;
        let uid = |name: &str, option: &str| {
            let found = names.id(Name::User(name));
            found.map_err(|why| owner::invalid(name, &format!("{option} <USER>"), &why))
        };
        let gid = |name: &str, option: &str| {
            let found = names.id(Name::Group(name));
            found.map_err(|why| owner::invalid(name, &format!("{option} <GROUP>"), &why))
        };
        self.predicate.uid = asked
            .user
            .as_ref()
            .map(|it| uid(it, "--user"))
            .transpose()?;
        self.predicate.gid = asked
            .group
            .as_ref()
            .map(|it| gid(it, "--group"))
            .transpose()?;
        let uids = not.not_user.iter().map(|it| uid(it, "--not-user"));
        self.predicate.not.uids = uids.collect::<Outcome<_>>()?;
        let gids = not.not_group.iter().map(|it| gid(it, "--not-group"));
        self.predicate.not.gids = gids.collect::<Outcome<_>>()?;
        Ok(())
    }

    /// Lets the materializer find the files of the groups below a directory. Returns false if the tree has to be walked
    /// instead: a walk of a few levels is shorter, and an older materializer cannot search.
    async fn search(&mut self, place: &ResolvedAddress, top: &Seen<Entry>) -> Outcome<bool> {
        let groups = &self.args.asked.stored_in;
        if groups.is_empty() || self.args.max_depth != usize::MAX {
            return Ok(false);
        }
        let mut search = place.fs.search_stored_in(place.at.tree(), top, groups);
        let mut page = match search.next_page().await {
            Err(it) if matches!(it.code(), Code::Invalid | Code::Mismatch) => return Ok(false),
            page => page?,
        };
        while let Some(found) = page {
            for file in found.files {
                // The path may be too long for an address.
                let below = file
                    .path
                    .split(|byte| *byte == b'/')
                    .filter(|it| !it.is_empty());
                let names = Vec::from_iter(place.at.names().chain(below));
                let path = names.join(&b'/');
                let entry = Entry::from_wire(file.entry.unwrap_or_default())?;
                let is_deep = names.len() - depth(place) >= self.args.min_depth;
                if is_deep && self.holds(&entry, &path) {
                    self.show(&entry, place, &path)?;
                }
            }
            page = search.next_page().await?;
        }
        Ok(true)
    }

    /// Returns whether the bytes of the file lie in these groups. Asks only for files in so many extents that the listing
    /// has left them out.
    async fn is_stored_there(
        &self,
        entry: &Entry,
        place: &ResolvedAddress,
        at: &Address,
    ) -> Outcome<bool> {
        let groups = &self.args.asked.stored_in;
        if groups.is_empty() || !entry.is_file() || entry.extents == 0 {
            return Ok(groups.is_empty());
        }
        let is_there = |entry: &Entry| {
            let extents = entry.content.iter().flat_map(|content| &content.extents);
            let mut stored = extents.filter(|it| it.extent.is_some());
            stored.any(|it| groups.contains(&it.group))
        };
        if entry.content.is_some() {
            return Ok(is_there(entry));
        }
        let seen = place.fs.stat_with_content(at, place.when).await?;
        Ok(is_there(&seen))
    }

    /// `at` lacks the beginning of a `path` that is too long for an address.
    async fn entry(
        &mut self,
        entry: &Entry,
        place: &ResolvedAddress,
        at: &Address,
        path: &[u8],
    ) -> Outcome {
        match self.holds(entry, path) && self.is_stored_there(entry, place, at).await? {
            true => self.show(entry, place, path),
            false => Ok(()),
        }
    }

    fn holds(&self, entry: &Entry, path: &[u8]) -> bool {
        self.predicate.holds(entry, &[b"/", path].concat())
    }

    fn show(&mut self, entry: &Entry, place: &ResolvedAddress, path: &[u8]) -> Outcome {
        let shown = [b"/", path].concat();
        let mut item = entry::item(place, entry, path, &shown, self.detail);
        entry::show_names(&mut item, entry, &self.names);
        if self.detail == Detail::Names {
            item.cells = vec![quote::shown(&shown)];
        }
        self.list.push(self.lsn, item)
    }
}

fn depth(place: &ResolvedAddress) -> usize {
    place.at.names().count()
}

//! Reads the files of the main tree, and those that only snapshots and branches keep. The client compares the bytes with the
//! checksums in the records of the source.
use dfs_cli::call::Call;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::{Exit, figures};
use dfs_fs::{Address, Branch, Fs, MAIN_TREE, Reached, Walked, When};
use dfs_wire::v1::{NamedPinKind, StateCause};
use dfs_wire::{Code, Refusal, v1};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, future};
use serde_json::{Value, json};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::ops::Range;

const FILES_AT_ONCE: usize = 16;

#[derive(Default)]
struct Tally {
    files: u64,
    bytes: u64,
    unreadable: u64,
}

/// The result of reading all files.
pub(super) struct Contents {
    pub(super) lsn: u64,
    /// The present files of the main tree, with their sizes.
    main: Tally,
    /// All other versions, with the bytes that had to be read for them.
    pinned: Tally,
}

impl Contents {
    pub(super) fn to_json(&self) -> Value {
        let of = |it: &Tally| json!({ "files": it.files, "bytes": it.bytes, "unreadable": it.unreadable });
        let mut fields = of(&self.main);
        fields["pinned"] = of(&self.pinned);
        fields
    }

    pub(super) fn to_text(&self) -> Vec<String> {
        let of = |it: &Tally, place: &str| {
            let (files, bytes) = (
                figures::count(it.files, "file", "files"),
                figures::bytes(it.bytes),
            );
            match it.unreadable {
                0 => format!("{place}the checksums of {files} with {bytes} are right"),
                count => format!("{place}{count} of {files} cannot be read"),
            }
        };
        let mut found = vec![of(&self.main, "")];
        if self.pinned.files > 0 {
            found.push(of(&self.pinned, "only in snapshots and branches, "));
        }
        found
    }
}

/// A tree at one LSN.
struct Place<'a> {
    tree: u64,
    lsn: u64,
    /// The text before and after a path, in an address that a person can use.
    prefix: String,
    suffix: String,
    /// It can be read only while all of these exist. Empty for the present main tree.
    pins: Vec<&'a v1::NamedPin>,
}

impl<'a> Place<'a> {
    fn present(lsn: u64) -> Place<'a> {
        Place {
            tree: MAIN_TREE,
            lsn,
            prefix: String::new(),
            suffix: String::new(),
            pins: Vec::new(),
        }
    }

    fn of_branch(branch: &'a v1::NamedPin, lsn: u64) -> Place<'a> {
        Place {
            tree: Branch::of(branch).tree,
            prefix: format!("{}:", branch.name),
            pins: vec![branch],
            ..Place::present(lsn)
        }
    }

    /// Returns the same tree at the moment that a snapshot or a branch keeps.
    fn at(mut self, pin: &'a v1::NamedPin) -> Place<'a> {
        self.lsn = pin.lsn;
        self.suffix = match pin.kind() {
            NamedPinKind::Snapshot => format!("@snap/{}", pin.name),
            _ => format!("@{}", pin.lsn),
        };
        self.pins.push(pin);
        self
    }

    fn is_present(&self) -> bool {
        self.pins.is_empty()
    }

    /// In other places most versions are known already, so their extents are not listed.
    fn walk(&self, fs: &Fs) -> BoxStream<'static, Result<Reached, Refusal>> {
        let (root, when) = (Address::root(self.tree), When::Lsn(self.lsn));
        match self.is_present() {
            true => fs.walk_deep_with_extents(&root, when, usize::MAX),
            false => fs.walk_deep(&root, when, usize::MAX),
        }
    }

    /// A schedule or a user of the source may delete a pin at any time. A later one may have the same name.
    async fn is_deleted(&self, fs: &Fs) -> Result<bool, Refusal> {
        for pin in &self.pins {
            let now = match Box::pin(fs.pin(&pin.id())).await {
                Err(refusal) if refusal.code() == Code::NotFound => None,
                report => report?.value.pin,
            };
            if now.is_none_or(|it| it.created_lsn != pin.created_lsn) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Returns the branches at `lsn`, and the moment of each pin in all trees that existed then (FOLD-K2).
fn pinned_places(pins: &[v1::NamedPin], lsn: u64) -> impl Iterator<Item = Place<'_>> {
    let branches = move || pins.iter().filter(|it| it.kind() == NamedPinKind::Branch);
    let moments = pins.iter().flat_map(move |pin| {
        let earlier = branches().filter(move |it| it.created_lsn <= pin.lsn);
        let trees = earlier.map(move |it| Place::of_branch(it, lsn));
        let trees = std::iter::once(Place::present(lsn)).chain(trees);
        trees.map(move |tree| tree.at(pin))
    });
    branches()
        .map(move |it| Place::of_branch(it, lsn))
        .chain(moments)
}

/// Names each file that cannot be read.
pub(super) async fn read_all(call: &Call, fs: &Fs, name: &str) -> Outcome<Contents> {
    let reports = Box::pin(fs.pins(NamedPinKind::Unspecified)).await?.value;
    let pins = reports.into_iter().filter_map(|it| it.pin);
    let mut pins: Vec<v1::NamedPin> = pins.filter(|it| it.kind().is_point()).collect();
    // A file is named where it is found first, and the name of a snapshot says more than the LSN of a fork.
    pins.sort_by_key(|it| it.kind() != NamedPinKind::Snapshot);
    let lsn = fs.resolve(When::Head).await?.lsn;
    let reader = Reader {
        call,
        fs,
        name,
        remembers: !pins.is_empty(),
        versions: RefCell::default(),
        pieces: RefCell::default(),
    };
    let (mut main, mut pinned) = (Tally::default(), Tally::default());
    Box::pin(reader.read_place(&Place::present(lsn), &mut main)).await?;
    for place in pinned_places(&pins, lsn) {
        if let Err(refusal) = Box::pin(reader.read_place(&place, &mut pinned)).await
            && !place.is_deleted(fs).await?
        {
            return Err(refusal.into());
        }
    }
    Ok(Contents { lsn, main, pinned })
}

/// The bytes of an extent that a file uses.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Piece {
    session: u64,
    counter: u64,
    skip: u32,
    length: u32,
}

/// A range of a file. A hole or a patch has no piece.
struct Stretch {
    range: Range<u64>,
    piece: Option<Piece>,
}

fn stretches(content: &v1::Content) -> Vec<Stretch> {
    let mut end = 0;
    let stretches = content.extents.iter().map(|extent| {
        let start = end;
        end += u64::from(extent.length);
        let piece = extent.extent.map(|id| Piece {
            session: id.session,
            counter: id.counter,
            skip: extent.skip,
            length: extent.length,
        });
        let range = start..end;
        Stretch { range, piece }
    });
    stretches.collect()
}

struct Reader<'a> {
    call: &'a Call,
    fs: &'a Fs,
    /// The name of the mirror.
    name: &'a str,
    /// Both sets grow with the files, so they stay empty if there is no snapshot or branch.
    remembers: bool,
    /// The inodes and LSNs of the versions that were counted.
    versions: RefCell<BTreeSet<(u64, u64)>>,
    /// The pieces that were intact.
    pieces: RefCell<BTreeSet<Piece>>,
}

impl Reader<'_> {
    async fn read_place(&self, place: &Place<'_>, tally: &mut Tally) -> Result<(), Refusal> {
        let version = |found: &Walked| (found.entry.inode, found.entry.lsn);
        let files = place.walk(self.fs).try_filter(|reached| {
            let found = &reached.walked;
            let is_known = !place.is_present() && self.versions.borrow().contains(&version(found));
            future::ready(found.entry.is_file() && !is_known)
        });
        let reads = files.map_ok(|reached| async move {
            let outcome = Box::pin(self.read_file(&reached.walked)).await;
            Ok::<_, Refusal>((reached, outcome))
        });
        let mut reads = reads.try_buffer_unordered(FILES_AT_ONCE).boxed_local();
        while let Some((reached, outcome)) = reads.try_next().await? {
            let found = &reached.walked;
            match outcome {
                Ok(_) if place.is_present() => tally.bytes += found.entry.size,
                Ok(bytes) => tally.bytes += bytes,
                // FOLD-K8: the source has freed these bytes too.
                Err(refusal) if refusal.state_cause() == StateCause::HistoryOff => continue,
                Err(refusal) if refusal.is_data_loss() && !place.is_deleted(self.fs).await? => {
                    tally.unreadable += 1;
                    self.report(place, &reached.path(), refusal);
                }
                Err(refusal) => return Err(refusal),
            }
            tally.files += 1;
            if self.remembers {
                self.versions.borrow_mut().insert(version(found));
            }
        }
        Ok(())
    }

    fn report(&self, place: &Place<'_>, path: &[u8], refusal: Refusal) {
        let (name, path) = (self.name, String::from_utf8_lossy(path));
        self.call.failed(&Failure {
            exit: Exit::Violation,
            what: format!("cannot read {}/{path}{}", place.prefix, place.suffix),
            advice: format!(
                "If the source has lost it too, write it there again. Otherwise fetch it: dfsctl repl verify {name} --repair"
            ),
            ..Failure::from(refusal)
        });
    }

    /// Reads the ranges between the pieces that are known to be intact, and returns the number of their bytes.
    async fn read_file(&self, found: &Walked) -> Result<u64, Refusal> {
        let all = match &found.entry.content {
            _ if found.entry.extents == 0 => {
                return self.read_range(found, 0..found.entry.size).await;
            }
            Some(content) => stretches(content),
            None => {
                let asking = self
                    .fs
                    .stat_with_content(&found.address, When::Lsn(found.lsn));
                stretches(&Box::pin(asking).await?.value.content.unwrap_or_default())
            }
        };
        let is_known = |it: &Stretch| {
            it.piece
                .is_some_and(|it| self.pieces.borrow().contains(&it))
        };
        let (mut bytes, mut loss) = (0, None);
        for run in all.split(is_known) {
            match self.read_run(found, run).await {
                Ok(count) => bytes += count,
                Err(refusal) if refusal.is_data_loss() => {
                    self.find_damage(found, run).await?;
                    loss.get_or_insert(refusal);
                }
                Err(refusal) => return Err(refusal),
            }
        }
        loss.map_or(Ok(bytes), Err)
    }

    /// A read ends at the first damage, and a repair replaces only copies that the units know to be damaged.
    async fn find_damage(&self, found: &Walked, run: &[Stretch]) -> Result<(), Refusal> {
        for one in run
            .chunks(1)
            .filter(|it| run.len() > 1 && it[0].piece.is_some())
        {
            match self.read_run(found, one).await {
                Err(refusal) if !refusal.is_data_loss() => return Err(refusal),
                _ => {}
            }
        }
        Ok(())
    }

    async fn read_run(&self, found: &Walked, run: &[Stretch]) -> Result<u64, Refusal> {
        let (Some(first), Some(last)) = (run.first(), run.last()) else {
            return Ok(0);
        };
        let bytes = self
            .read_range(found, first.range.start..last.range.end)
            .await?;
        if self.remembers {
            self.pieces
                .borrow_mut()
                .extend(run.iter().filter_map(|it| it.piece));
        }
        Ok(bytes)
    }

    /// A range that is the whole file is also compared with the checksum of the file (FS-F4).
    async fn read_range(&self, found: &Walked, range: Range<u64>) -> Result<u64, Refusal> {
        let bytes = range.end - range.start;
        let reading = self
            .fs
            .read(&found.address, When::Lsn(found.lsn), Some(range));
        let mut parts = Box::pin(reading).await?.bytes;
        while parts.try_next().await?.is_some() {}
        Ok(bytes)
    }
}

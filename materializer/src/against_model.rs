//! Plans random requests with frames in flight, folds them, and compares the result with the reference file system at
//! every LSN.
mod contents;
mod moves;
mod posix;
mod quotas;
mod ranges;
mod reaping;
mod state;

use crate::alone::{Alone, inline, op, path, refold};
use crate::plan::{CopySource, Unplanned};
use crate::read::At;
use crate::view::{LsmView, MemoryView, View};
use dfs_model::{Model, Who, judged};
use dfs_wire::format::FORMAT;
use dfs_wire::v1::mutate::Op;
use dfs_wire::{Code, v1};
use proptest::collection::vec;
use proptest::prelude::{Just, Strategy, any, prop_oneof};
use proptest::test_runner::{Config, TestCaseError, TestRunner};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A step of a run.
#[derive(Clone, Debug)]
enum Step {
    /// A request. With `if_lsn`, it names the current version (true) or another one (false).
    Ask(Asked, Option<bool>),
    /// This many of the oldest records in flight are cut and folded.
    Land(usize),
    /// This many extents, from this one on, move to a new group, if there are that many.
    Move(u64, u32),
}

/// A request, before its extents and LSNs are added.
#[derive(Clone, Debug)]
enum Asked {
    MakeDirectory {
        at: String,
        parents: bool,
        exist_ok: bool,
    },
    Commit {
        at: String,
        bytes: Bytes,
        create: bool,
        attr: bool,
        if_version: Option<bool>,
    },
    Symlink {
        at: String,
        replace: bool,
    },
    Remove {
        at: String,
        recursive: bool,
    },
    Rename {
        from: String,
        to: String,
        no_replace: bool,
    },
    Link {
        from: String,
        to: String,
    },
    Exchange {
        first: String,
        second: String,
    },
    MakeSpecial {
        at: String,
        special: v1::Special,
    },
    Hold {
        at: String,
    },
    SetTimes {
        at: String,
        atime_ns: Option<i64>,
        mtime_ns: Option<i64>,
    },
    SetAttr {
        at: String,
        mode: Option<u32>,
        mtime_ns: Option<i64>,
    },
    Append {
        at: String,
        bytes: Bytes,
    },
    Truncate {
        at: String,
        size: u64,
    },
    Splice {
        at: String,
        offset: u64,
        /// `None` means that the answer contains as much as possible.
        length: Option<u64>,
        bytes: Bytes,
    },
    Copy {
        from: String,
        to: String,
        back: Option<u64>,
        create: bool,
        attr: bool,
    },
    SetXattr {
        at: String,
        set: Vec<(&'static str, u8)>,
        remove: Vec<&'static str>,
    },
    /// The path of the request is added later.
    SetAcl {
        at: String,
        change: v1::SetAcl,
    },
}

/// The attributes of requests that specify attributes.
const ATTR: v1::Attr = v1::Attr {
    mode: 0o600,
    uid: 1,
    gid: 2,
    mtime_ns: 77,
};

/// The content of a file: bytes in the record, this many extents, or a hole.
#[derive(Clone, Debug)]
enum Bytes {
    Inline(u8),
    Extents(usize),
    Hole(u32),
}

/// There are only a few names, so that operations affect the same entries. The paths are short, so that comparing all
/// of them is fast.
fn paths() -> impl Strategy<Value = String> {
    let name = prop_oneof![Just("a"), Just("b"), Just("c")];
    vec(name, 0..4).prop_map(|names| names.join("/"))
}

fn contents() -> impl Strategy<Value = Bytes> {
    prop_oneof![
        6 => (0u8..40).prop_map(Bytes::Inline),
        3 => (1usize..4).prop_map(Bytes::Extents),
        1 => (60usize..140).prop_map(Bytes::Extents),
    ]
}

fn requests() -> impl Strategy<Value = Asked> {
    let flag = any::<bool>;
    prop_oneof![
        4 => (paths(), flag(), flag())
            .prop_map(|(at, parents, exist_ok)| Asked::MakeDirectory { at, parents, exist_ok }),
        5 => (paths(), contents(), flag(), flag(), proptest::option::weighted(0.2, flag()))
            .prop_map(|(at, bytes, create, attr, if_version)| {
                Asked::Commit { at, bytes, create, attr, if_version }
            }),
        1 => (paths(), flag()).prop_map(|(at, replace)| Asked::Symlink { at, replace }),
        2 => (paths(), flag()).prop_map(|(at, recursive)| Asked::Remove { at, recursive }),
        4 => (paths(), paths(), proptest::bool::weighted(0.2))
            .prop_map(|(from, to, no_replace)| Asked::Rename { from, to, no_replace }),
        3 => (paths(), paths()).prop_map(|(from, to)| Asked::Link { from, to }),
        3 => posix::requests(paths),
        2 => (paths(), proptest::option::of(0u32..0o10001), proptest::option::of(-5i64..9_000_000_000))
            .prop_map(|(at, mode, mtime_ns)| Asked::SetAttr { at, mode, mtime_ns }),
        3 => (paths(), contents()).prop_map(|(at, bytes)| Asked::Append { at, bytes }),
        2 => (paths(), 0u64..60).prop_map(|(at, size)| Asked::Truncate { at, size }),
        2 => (paths(), paths(), proptest::option::of(0u64..20), flag(), flag())
            .prop_map(|(from, to, back, create, attr)| {
                Asked::Copy { from, to, back, create, attr }
            }),
        1 => xattrs(paths()),
        1 => acls(paths()),
    ]
}

/// Files that are linked, changed and removed through three names, so that most requests affect a linked file.
fn requests_of_links() -> impl Strategy<Value = Asked> {
    let name = || prop_oneof![Just("a"), Just("b"), Just("d/c")].prop_map(str::to_owned);
    let flag = any::<bool>;
    prop_oneof![
        1 => flag().prop_map(|parents| Asked::MakeDirectory {
            at: "d".to_owned(),
            parents,
            exist_ok: true,
        }),
        2 => (name(), contents(), flag()).prop_map(|(at, bytes, attr)| {
            Asked::Commit { at, bytes, create: false, attr, if_version: None }
        }),
        6 => (name(), name()).prop_map(|(from, to)| Asked::Link { from, to }),
        2 => posix::requests(name),
        1 => (prop_oneof![3 => name(), 1 => Just("d".to_owned())], flag())
            .prop_map(|(at, recursive)| Asked::Remove { at, recursive }),
        2 => (name(), name(), Just(false))
            .prop_map(|(from, to, no_replace)| Asked::Rename { from, to, no_replace }),
        1 => name().prop_map(|at| Asked::SetAttr { at, mode: Some(0o640), mtime_ns: None }),
        2 => (name(), contents()).prop_map(|(at, bytes)| Asked::Append { at, bytes }),
        2 => (name(), 0u64..60).prop_map(|(at, size)| Asked::Truncate { at, size }),
        1 => name().prop_map(|at| Asked::Symlink { at, replace: true }),
        1 => (name(), name(), proptest::option::of(0u64..20), flag())
            .prop_map(|(from, to, back, attr)| {
                Asked::Copy { from, to, back, create: false, attr }
            }),
    ]
}

fn xattrs(at: impl Strategy<Value = String>) -> impl Strategy<Value = Asked> {
    let name = || prop_oneof![6 => Just("user.a"), 6 => Just("user.b"), 1 => Just("other.a")];
    let (set, remove) = (vec((name(), 0u8..3), 0..3), vec(name(), 0..2));
    (at, set, remove).prop_map(|(at, set, remove)| Asked::SetXattr { at, set, remove })
}

/// There are only a few ids, so that entries affect each other. A few entries are not well formed.
fn acl_entries(base: bool) -> impl Strategy<Value = Vec<v1::AclEntry>> {
    let named = (prop_oneof![Just(2), Just(4)], 7u32..9, 0u32..8);
    let any = (0i32..8, prop_oneof![9 => Just(0u32), 1 => Just(7)], 0u32..9);
    let others = (
        prop_oneof![Just(1), Just(3), Just(5), Just(6)],
        Just(0),
        0u32..8,
    );
    let of_base = if base { 4 } else { 1 };
    let one = prop_oneof![8 => named, 1 => any, of_base => others];
    vec(one, 0..3).prop_map(|entries| {
        let entry = |(tag, id, perms)| v1::AclEntry { tag, id, perms };
        entries.into_iter().map(entry).collect()
    })
}

fn acls(at: impl Strategy<Value = String>) -> impl Strategy<Value = Asked> {
    let seldom = || proptest::bool::weighted(0.1);
    let access = (seldom(), acl_entries(false), acl_entries(true));
    let default = (seldom(), acl_entries(false), acl_entries(true));
    (at, access, proptest::option::of(default)).prop_map(|(at, access, default)| {
        let (remove_access, remove, modify) = access;
        let (remove_default, remove_in_default, modify_in_default) = default.unwrap_or_default();
        let change = v1::SetAcl {
            path: None,
            remove_access,
            remove_default,
            remove,
            modify,
            remove_in_default,
            modify_in_default,
        };
        Asked::SetAcl { at, change }
    })
}

/// A directory from which new entries inherit an ACL. Entries are made, copied, moved and changed inside and outside
/// it.
fn requests_of_attributes() -> impl Strategy<Value = Asked> {
    let file = || prop_oneof![Just("a"), Just("d/a"), Just("d/b")].prop_map(str::to_owned);
    let any = || prop_oneof![2 => file(), 2 => Just("d".to_owned()), 1 => Just("d/e".to_owned())];
    let flag = proptest::prelude::any::<bool>;
    prop_oneof![
        2 => any().prop_map(|at| Asked::MakeDirectory { at, parents: true, exist_ok: true }),
        3 => (file(), flag()).prop_map(|(at, attr)| {
            let (bytes, create, if_version) = (Bytes::Inline(1), false, None);
            Asked::Commit { at, bytes, create, attr, if_version }
        }),
        6 => acls(any()),
        3 => xattrs(any()),
        2 => (any(), 0u32..0o1000)
            .prop_map(|(at, mode)| Asked::SetAttr { at, mode: Some(mode), mtime_ns: None }),
        3 => (file(), file(), proptest::option::of(0u64..20))
            .prop_map(|(from, to, back)| Asked::Copy { from, to, back, create: false, attr: false }),
        1 => (file(), file()).prop_map(|(from, to)| Asked::Link { from, to }),
        1 => (any(), any()).prop_map(|(from, to)| Asked::Rename { from, to, no_replace: false }),
        1 => any().prop_map(|at| Asked::Remove { at, recursive: true }),
    ]
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    steps_of(requests())
}

fn steps_of(requests: impl Strategy<Value = Asked>) -> impl Strategy<Value = Vec<Step>> {
    vec(
        prop_oneof![
            4 => (requests, proptest::option::weighted(0.2, proptest::bool::weighted(0.8)))
                .prop_map(|(asked, if_version)| Step::Ask(asked, if_version)),
            1 => (1usize..6).prop_map(Step::Land),
        ],
        1..60,
    )
}

struct Run {
    alone: Alone,
    model: Model,
    born: u64,
    extents: u64,
    /// True if extents are also released between other steps.
    releases: bool,
    /// The newest format is switched on before this step.
    raised_at: Option<usize>,
    /// True if writes that divide an extent are left out, because older formats refuse them.
    divides_nothing: bool,
    /// The group that contains each extent of the session, by the counter of the extent.
    groups: BTreeMap<u64, u64>,
    /// Names that went with a removed directory, of files that had others.
    reaped: Vec<reaping::Name>,
}

impl Run {
    fn new(format: u32) -> Run {
        let alone = Alone::in_format(format);
        let root = alone.stat("").unwrap();
        let born = alone.snapshot().stamp.lsn;
        let model = Model::new(born, root.attr.unwrap());
        Run {
            alone,
            model,
            born,
            extents: 0,
            releases: true,
            raised_at: None,
            divides_nothing: false,
            groups: BTreeMap::new(),
            reaped: Vec::new(),
        }
    }

    fn content(&mut self, bytes: &Bytes) -> v1::Content {
        match bytes {
            Bytes::Hole(length) => v1::Content {
                size: u64::from(*length),
                extents: vec![v1::ExtentRef {
                    length: *length,
                    ..v1::ExtentRef::default()
                }],
                ..v1::Content::default()
            },
            Bytes::Inline(length) => inline(&vec![*length; usize::from(*length)]),
            Bytes::Extents(count) => {
                let mut extents = Vec::new();
                for _ in 0..*count {
                    self.extents += 1;
                    self.groups.insert(self.extents, self.alone.group);
                    extents.push(
                        self.alone
                            .extent(self.extents, 1 + (self.extents % 7) as u32),
                    );
                }
                let size = extents.iter().map(|extent| u64::from(extent.length)).sum();
                v1::Content {
                    size,
                    crc32c: 99,
                    extents,
                    ..v1::Content::default()
                }
            }
        }
    }

    fn request(&mut self, asked: &Asked) -> Op {
        match asked.clone() {
            Asked::MakeDirectory {
                at,
                parents,
                exist_ok,
            } => Op::MakeDirectory(v1::MakeDirectory {
                path: path(&at),
                attr: None,
                parents,
                exist_ok,
            }),
            Asked::Symlink { at, replace } => Op::MakeSymlink(v1::MakeSymlink {
                path: path(&at),
                target: b"x/y".to_vec().into(),
                attr: None,
                replace,
            }),
            Asked::Remove { at, recursive } => Op::Remove(v1::Remove {
                path: path(&at),
                recursive,
            }),
            Asked::Rename {
                from,
                to,
                no_replace,
            } => Op::Rename(v1::Rename {
                from: path(&from),
                to: path(&to),
                no_replace,
            }),
            Asked::Link { from, to } => Op::Link(v1::Link {
                from: path(&from),
                to: path(&to),
            }),
            asked @ (Asked::Exchange { .. }
            | Asked::MakeSpecial { .. }
            | Asked::Hold { .. }
            | Asked::SetTimes { .. }) => posix::request(asked),
            Asked::SetAttr { at, mode, mtime_ns } => Op::SetAttr(v1::SetAttr {
                path: path(&at),
                mode,
                mtime_ns,
                uid: None,
                gid: None,
            }),
            Asked::SetXattr { at, set, remove } => {
                let set = set.into_iter().map(|(name, value)| v1::Xattr {
                    name: name.into(),
                    value: vec![value; value.into()].into(),
                });
                Op::SetXattr(v1::SetXattr {
                    path: path(&at),
                    set: set.collect(),
                    remove: remove.into_iter().map(Into::into).collect(),
                })
            }
            Asked::SetAcl { at, change } => Op::SetAcl(v1::SetAcl {
                path: path(&at),
                ..change
            }),
            bytes => self.request_of_bytes(bytes),
        }
    }

    fn request_of_bytes(&mut self, asked: Asked) -> Op {
        match asked {
            Asked::Append { at, bytes } => Op::Append(v1::Append {
                path: path(&at),
                content: Some(self.content(&bytes)),
                if_size: None,
            }),
            Asked::Truncate { at, size } => Op::Truncate(v1::Truncate {
                path: path(&at),
                size,
            }),
            Asked::Splice {
                at,
                offset,
                length,
                bytes,
            } => {
                let content = self.content(&bytes);
                Op::Splice(v1::Splice {
                    path: path(&at),
                    offset,
                    length: length.unwrap_or(content.size),
                    content: Some(content),
                    if_extents: Vec::new(),
                })
            }
            Asked::Copy {
                from,
                to,
                back,
                create,
                attr,
            } => {
                let folded = self.alone.snapshot().stamp.lsn;
                let lsn = back.map(|back| folded.saturating_sub(back).max(3));
                let view = lsn.map(v1::view::View::AtLsn);
                Op::Copy(v1::Copy {
                    from: path(&from),
                    from_view: view.map(|view| v1::View { view: Some(view) }),
                    to: path(&to),
                    mode: contents::mode(create),
                    attr: attr.then_some(ATTR),
                    keep_time: create,
                })
            }
            Asked::Commit {
                at,
                bytes,
                create,
                attr,
                if_version,
            } => {
                let node = self.model.stat(u64::MAX, &path(&at).unwrap());
                let version = node.map_or(0, |node| node.lsn);
                Op::Commit(v1::Commit {
                    path: path(&at),
                    attr: attr.then_some(ATTR),
                    content: Some(self.content(&bytes)),
                    mode: contents::mode(create),
                    if_lsn: if_version.map(|right| if right { version } else { version + 1 }),
                })
            }
            other => unreachable!("{other:?} has no bytes"),
        }
    }

    /// Returns the source of a copy from the past, as the machinery reads it. Refuses if the source does not exist.
    fn source(&self, request: &Op) -> Result<Option<CopySource>, Code> {
        let Op::Copy(copy) = request else {
            return Ok(None);
        };
        let Some(v1::view::View::AtLsn(lsn)) = copy.from_view.and_then(|view| view.view) else {
            return Ok(None);
        };
        let at = At::lsn(self.alone.snapshot(), lsn).unwrap();
        let source = CopySource::read(at, copy.from.as_ref().unwrap());
        source.map(Some).map_err(|refusal| refusal.code())
    }

    fn condition(&self, request: &Op, if_version: Option<bool>) -> Option<u64> {
        let version = match self.model.stat(u64::MAX, &judged(request)) {
            // The model begins with the root, after the record that made it.
            Ok(root) if root.lsn == self.born => return None,
            Ok(node) => node.lsn,
            Err(_) => 0,
        };
        Some(if if_version? { version } else { version + 1 })
    }

    fn ask(&mut self, asked: &Asked, if_version: Option<bool>) -> Result<(), TestCaseError> {
        let request = self.request(asked);
        self.send(request, if_version)
    }

    fn send(&mut self, request: Op, if_version: Option<bool>) -> Result<(), TestCaseError> {
        self.alone.now_ns += 1_000_000;
        let mut request = op(request);
        if posix::is_too_new(self, &request) {
            return posix::refused(self, &request);
        }
        request.if_lsn = self.condition(request.op.as_ref().unwrap(), if_version);
        let source = self.source(request.op.as_ref().unwrap());
        let wanted = self.model.refusal(&request);
        if wanted.is_none() && contents::is_left_out(self, &request)? {
            return Ok(());
        }
        let source = match source {
            Ok(source) => source,
            Err(code) => {
                proptest::prop_assert_eq!(Some(code), wanted, "{:?}", request);
                return Ok(());
            }
        };
        let slot = posix::slot(self, &request);
        let planned = contents::plan(self, &request, source.as_ref())?;
        match planned {
            Err(Unplanned::Blocked(_)) => {
                return Err(TestCaseError::fail("blocked with nothing in flight"));
            }
            Err(Unplanned::Refused(refusal)) => {
                proptest::prop_assert_eq!(Some(refusal.code()), wanted, "{:?}", request);
                // MATERIALIZER-I4: plans see the frames in flight as if they were folded.
                self.alone.land_all();
                let again = self.alone.plan(&request, source.as_ref(), slot);
                match again {
                    // The second refusal may name a later version, or another quota.
                    Err(Unplanned::Refused(again))
                        if matches!(again.code(), Code::Conflict | Code::NoSpace) =>
                    {
                        proptest::prop_assert_eq!(again.code(), refusal.code());
                    }
                    again => proptest::prop_assert_eq!(again, Err(Unplanned::Refused(refusal))),
                }
            }
            Ok(planned) => {
                proptest::prop_assert_eq!(None, wanted, "{:?}", request);
                let lsn = self.alone.fly(planned);
                let who = Who {
                    uid: 7,
                    gid: 8,
                    now_ns: self.alone.now_ns,
                };
                self.model.apply(&request, lsn, who).unwrap();
            }
        }
        Ok(())
    }

    /// Compares every past state, as the last snapshot contains it.
    fn check_all(&mut self) -> Result<(), TestCaseError> {
        self.alone.land_all();
        self.check_at(self.alone.snapshot().stamp.lsn)?;
        while self.alone.release() {}
        let last = self.alone.snapshot().stamp.lsn;
        proptest::prop_assert_eq!(last + 1, self.alone.next_lsn);
        for lsn in 3..=last {
            self.check_at(lsn)?;
        }
        contents::check_holds(self)
    }
}

fn run(steps: &[Step], format: u32) -> Result<Run, TestCaseError> {
    take(Run::new(format), steps)
}

fn take(mut run: Run, steps: &[Step]) -> Result<Run, TestCaseError> {
    for (at, step) in steps.iter().enumerate() {
        if run.raised_at == Some(at) {
            run.alone.raise_format(FORMAT);
        }
        match step {
            Step::Ask(asked, if_version) => run.ask(asked, *if_version)?,
            Step::Move(first, extents) => moves::move_extents(&mut run, *first, *extents),
            Step::Land(records) => {
                run.alone.land(*records);
                if run.releases {
                    run.alone.release();
                }
            }
        }
    }
    run.check_all()?;
    Ok(run)
}

fn config(cases: u32) -> Config {
    Config {
        cases,
        failure_persistence: None,
        ..Config::default()
    }
}

/// This also checks MATERIALIZER-I4, in [`Run::ask`], and FOLD-R5: one record makes one version, and every version can be read.
#[test]
fn every_answer_and_every_past_state_is_the_models() {
    let mut runner = TestRunner::new(config(150));
    let inputs = (steps(), contents::formats());
    let judged = |(steps, format): (Vec<Step>, u32)| run(&steps, format).map(drop);
    runner.run(&inputs, judged).unwrap();
}

/// An inode has several names. A change through one name is visible through all of them at every LSN, and the number
/// of names is correct.
#[test]
fn names_of_one_inode_are_the_models() {
    let mut runner = TestRunner::new(config(150));
    let inputs = (steps_of(requests_of_links()), contents::formats());
    let judged = |(steps, format): (Vec<Step>, u32)| run(&steps, format).map(drop);
    runner.run(&inputs, judged).unwrap();
}

/// Tests how a chmod changes a mask, what is inherited, and what is kept by a copy and a rename.
#[test]
fn attributes_and_acls_are_the_models() {
    let mut runner = TestRunner::new(config(300));
    let steps = steps_of(requests_of_attributes());
    let judged = |steps: Vec<Step>| run(&steps, FORMAT).map(drop);
    runner.run(&steps, judged).unwrap();
}

/// MATERIALIZER-I2, X7: the result does not depend on how frames are divided into batches, or on the store.
#[test]
fn the_digest_does_not_depend_on_batches_nor_on_the_store() {
    let mut runner = TestRunner::new(config(12));
    let inputs = (steps(), contents::formats(), vec(any::<bool>(), 64));
    let judged = |(steps, format, splits): (Vec<Step>, u32, Vec<bool>)| {
        let run = run(&steps, format)?;
        let stamp = run.alone.snapshot().stamp;
        let directory = tempfile::tempdir().unwrap();
        let lsm: Arc<dyn View> = Arc::new(LsmView::open(directory.path()).unwrap());
        for view in [Arc::new(MemoryView::new()) as Arc<dyn View>, lsm.clone()] {
            let split = |index: usize| splits[index % splits.len()];
            let folder = refold(view.clone(), &run.alone.frames, split).unwrap();
            proptest::prop_assert_eq!(folder.stamp(), stamp);
            view.persist().unwrap(); // writes the rows of the stamps, which are compared too
            let (a, b) = (
                crate::view::dump(&view.snapshot()),
                crate::view::dump(run.alone.snapshot()),
            );
            proptest::prop_assert!(a == b, "rows differ");
        }
        Ok(())
    };
    runner.run(&inputs, judged).unwrap();
}

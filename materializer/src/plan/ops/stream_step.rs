//! Adds the step of a replication stream to the plan of any change (FOLD-V2), and removes the rows of a stream (FOLD-V1).
use super::{Plan, check_mode, place, rename, set_xattr, stream_object};
use crate::control::placing;
use crate::fold::kinds::xattrs_after;
use crate::plan::draft::RecordDraft;
use crate::plan::{Context, Planned, Unplanned};
use crate::state::walk::{self, Located, Names, Operation};
use crate::state::{pins, stream_rows};
use dfs_wire::format::STREAMS;
use dfs_wire::limits::{ACL_ENTRIES_MAX, USER_XATTRS};
use dfs_wire::pins::{POSITION_BYTES_MAX, check_name};
use dfs_wire::replication::{EXPECTED_MAX, ROWS_MAX, VIA_MAX};
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, Refusal, v1};

const WHAT: &str = "a step of a stream";

fn invalid(why: impl Into<String>) -> Unplanned {
    Refusal::new(Code::Invalid, WHAT, why).into()
}

/// Refuses unless the caller and the format allow streams and mirrors. Both read all files.
pub(super) fn check_allowed(plan: &Plan<'_>, what: &str) -> Result<(), Unplanned> {
    placing::require_format(what, STREAMS, plan.planning.format()?)?;
    let caller = plan.context.caller;
    Ok(caller.require(v1::UserRole::Administer, "replicate to another cluster")?)
}

/// Returns whether a stream replicates exactly this directory.
pub(super) fn is_top(plan: &Plan<'_>, tree: u64, directory: u64) -> Result<bool, Unplanned> {
    let folded = plan.planning.folded;
    if tree != 0 || pins::oldest_cursor(folded)? == u64::MAX {
        return Ok(false);
    }
    let Some(names) = walk::names_to(directory, |at| plan.planning.place(0, at))? else {
        return Ok(false);
    };
    let path = names.join(&b'/');
    let streams = pins::of_kinds(folded, |kind| kind == v1::NamedPinKind::Stream)?;
    Ok(streams.iter().any(|pin| pin.path == path))
}

/// Removes or displaces the file at a place, if the request is a step that expects it there and creates another one.
pub(super) fn vacate(
    plan: &mut Plan<'_>,
    mode: v1::CommitMode,
    at: &mut Located,
    draft: &mut RecordDraft,
) -> Result<(), Unplanned> {
    // EXISTS would tell the stream that this build cannot displace a file.
    if let Some(step) = plan.stream.filter(|it| it.displaced.is_some()) {
        check_expected(plan, step)?;
    }
    if let Some(step) = plan.stream.filter(|_| mode == v1::CommitMode::Create)
        && let Some(old) = at.entry.as_ref().map(|row| &row.value)
        && expected(step).any(|it| it.inode == old.inode)
        && old.kind() != v1::Kind::Directory
        && at.stays().is_none()
    {
        if let Some(to) = step.displaced.as_ref().and_then(|it| it.to.as_ref()) {
            let to = free_place(plan, to)?;
            rename::add_move(plan, draft, old, at, &to)?;
        } else {
            plan.unmake(draft, at, old)?;
            draft.touch(at.tree, at.parent, plan.context.now_ns, -1);
        }
        at.entry = None;
    }
    Ok(())
}

fn expected(step: &v1::StreamStep) -> impl Iterator<Item = &v1::StreamEntry> {
    let displaced = step.displaced.iter().filter_map(|it| it.from.as_ref());
    step.expected.iter().chain(displaced)
}

/// Refuses a place that cannot get a new entry.
fn free_place(plan: &Plan<'_>, place: &v1::StreamPlace) -> Result<Located, Unplanned> {
    let (verb, path) = ("move to", &place.to_path());
    let operation = Operation { verb, path };
    let found = plan.locate(operation)?;
    if found.entry.is_some() || found.stays().is_some() {
        return Err(operation.refuse(Code::Conflict, "it already exists").into());
    }
    place::check(plan, operation, &found)?;
    Ok(found)
}

pub(super) fn add(
    plan: &Plan<'_>,
    step: &v1::StreamStep,
    draft: &mut RecordDraft,
) -> Result<(), Unplanned> {
    check_allowed(plan, WHAT)?;
    let mut noted = step.noted.clone().unwrap_or_default();
    let origin = noted.origin.clone().unwrap_or_default();
    let to = step.to.clone().unwrap_or_default();
    check_name(&origin.stream).map_err(invalid)?;
    if noted.rows.len() + noted.removed.len() > ROWS_MAX
        || origin.via.len() > VIA_MAX
        || step.expected.len().max(step.directories.len()) > EXPECTED_MAX
        || to.position.len() > POSITION_BYTES_MAX
    {
        return Err(invalid("one of its lists is too long"));
    }
    let id = v1::PinId::of_stream(&origin.stream);
    check_last_step(plan, &id, step)?;
    check_expected(plan, step)?;
    if let Some(access) = &step.access {
        set_access(plan, access, draft)?;
    }
    if let Some(object) = &step.object {
        stream_object::set(plan, object, draft)?;
    }
    // A step that changes no file comes with the advance of the pin.
    if !matches!(draft.mutations[..], [Kind::PinAdvanced(_)]) {
        draft.push(Kind::PinAdvanced(v1::PinAdvanced {
            id: Some(id),
            lsn: to.lsn,
            position: to.position,
        }));
    }
    let made = draft.done.inode;
    noted.rows = noted
        .rows
        .into_iter()
        .map(|row| row.with_made(made))
        .collect();
    draft.push(Kind::StreamNoted(noted));
    Ok(())
}

pub(super) fn check_last_step(
    plan: &Plan<'_>,
    id: &v1::PinId,
    step: &v1::StreamStep,
) -> Result<(), Unplanned> {
    if plan.planning.is_advancing_to(id, &step.follows)? {
        return Ok(());
    }
    let (code, why) = match plan.planning.pin(id)? {
        Some(pin) if step.follows.is_empty() && pin.version == step.version => return Ok(()),
        Some(pin) if !step.follows.is_empty() && pin.position == step.follows => return Ok(()),
        Some(_) => (Code::Conflict, "it was moved since the last step"),
        None => (Code::NotFound, "it does not exist"),
    };
    Err(Refusal::new(code, format!("cannot continue {id}"), why).into())
}

/// Unlike `if_lsn`, this does not count the entries of a directory, so a busy directory can be moved.
fn check_expected(plan: &Plan<'_>, step: &v1::StreamStep) -> Result<(), Unplanned> {
    for directory in &step.directories {
        let above = walk::above(&plan.planning, 0, *directory)?;
        if !above.is_some_and(|above| above.contains(&step.top)) {
            let why = format!("directory {directory} has left the directory of the stream");
            return Err(Refusal::new(Code::Conflict, WHAT, why).into());
        }
    }
    for expected in expected(step) {
        let place = expected.place.clone().unwrap_or_default();
        let found = plan.planning.entry(0, place.parent, &place.name)?;
        if !found.is_some_and(|row| row.value.inode == expected.inode && row.lsn <= step.seen_lsn) {
            let why = format!("inode {} has changed since it was read", expected.inode);
            return Err(Refusal::new(Code::Conflict, WHAT, why).into());
        }
    }
    Ok(())
}

/// Gives the entry that the draft makes or changes exactly these ACLs and attributes of users.
fn set_access(
    plan: &Plan<'_>,
    access: &v1::StreamAccess,
    draft: &mut RecordDraft,
) -> Result<(), Unplanned> {
    let place = access.place.clone().unwrap_or_default();
    let path = &place.to_path();
    let v1::StreamPlace { parent, name } = place;
    let inode = draft.done.inode;
    let before = plan.planning.entry(0, parent, &name)?;
    let before = before
        .map(|row| row.value)
        .filter(|it| it.inode == inode)
        .unwrap_or_default();
    let made = draft.mutations.iter().find_map(|kind| match kind {
        Kind::Made(m) if (m.tree, m.parent, &m.name) == (0, parent, &name) => Some(m.kind()),
        _ => None,
    });
    if made.is_none() && (inode == 0 || before.inode != inode) {
        return Err(invalid("its attributes are for another entry"));
    }
    let verb = "set attributes of";
    let operation = Operation { verb, path };
    check_mode(operation, access.mode)?;
    check_acls(access, made.unwrap_or(before.kind()))?;
    let has_inherited = (draft.mutations.iter()).any(|kind| matches!(kind, Kind::AclSet(_)));
    if has_inherited {
        draft.push(Kind::AttrSet(v1::AttrSet {
            parent,
            name: name.clone(),
            inode,
            mode: Some(access.mode),
            ..v1::AttrSet::default()
        }));
    }
    if has_inherited || before.acl != access.acl || before.default_acl != access.default_acl {
        draft.push(Kind::AclSet(v1::AclSet {
            tree: 0,
            parent,
            name: name.clone(),
            inode,
            access: access.acl.clone(),
            default_acl: access.default_acl.clone(),
        }));
    }
    let set = v1::XattrSet {
        parent,
        name,
        inode,
        set: access.xattrs.clone(),
        ..v1::XattrSet::default()
    };
    replace_xattrs(operation, before.xattrs, set, draft)
}

/// Adds `set`, which then also removes the other attributes of users, unless that changes nothing.
fn replace_xattrs(
    operation: Operation<'_>,
    before: Vec<v1::Xattr>,
    mut set: v1::XattrSet,
    draft: &mut RecordDraft,
) -> Result<(), Unplanned> {
    if !set.set.is_sorted_by(|one, other| one.name < other.name) {
        return Err(invalid("its extended attributes are not sorted by name"));
    }
    for xattr in &set.set {
        set_xattr::check_name(operation, &xattr.name)?;
    }
    set_xattr::check_room(operation, &set.set)?;
    let names = before.iter().map(|xattr| xattr.name.clone());
    let of_users = names.filter(|name| name.starts_with(USER_XATTRS));
    set.removed = of_users
        .filter(|name| set.set.binary_search_by(|it| it.name.cmp(name)).is_err())
        .collect();
    let after = xattrs_after(before.clone(), &set);
    set_xattr::check_room(operation, &after)?;
    if after != before {
        draft.push(Kind::XattrSet(set));
    }
    Ok(())
}

fn check_acls(access: &v1::StreamAccess, kind: v1::Kind) -> Result<(), Unplanned> {
    let is_valid = |acl: &v1::Acl| {
        let is_known = |it: &v1::AclEntry| it.tag() != v1::AclTag::Unspecified && it.perms <= 7;
        acl.entries.len() <= ACL_ENTRIES_MAX
            && acl.entries.iter().all(is_known)
            && (acl.entries).is_sorted_by(|one, other| (one.tag, one.id) < (other.tag, other.id))
    };
    let fits = (access.acl.is_none() || kind != v1::Kind::Symlink)
        && (access.default_acl.is_none() || kind == v1::Kind::Directory);
    match fits && access.acl.iter().chain(&access.default_acl).all(is_valid) {
        true => Ok(()),
        false => Err(invalid("the entry cannot have such an ACL")),
    }
}

/// Plans the removal of the next rows in place of the removal of the pin, which is planned again after it. Returns `None`
/// if the stream has no rows.
pub(super) fn clear(plan: &Plan<'_>, pin: v1::NamedPin) -> Result<Option<Planned>, Unplanned> {
    let removed = stream_rows::first_keys(plan.planning.folded, &pin.name, ROWS_MAX)?;
    if removed.is_empty() {
        return Ok(None);
    }
    let mut draft = RecordDraft::default();
    let origin = v1::StreamOrigin {
        stream: pin.name.clone(),
        ..v1::StreamOrigin::default()
    };
    // A stream without settings cannot be opened, and the new version ends the process that has it open.
    if !pin.settings.is_empty() {
        draft.push(Kind::PinSet(Box::new(v1::NamedPin {
            settings: Default::default(),
            position: Default::default(),
            version: 0,
            ..pin
        })));
    }
    draft.push(Kind::StreamNoted(v1::StreamNoted {
        origin: Some(origin),
        rows: Vec::new(),
        removed,
    }));
    let context = Context {
        slot: None,
        ..*plan.context
    };
    Ok(Some(Planned {
        prepares: true,
        ..draft.finish("delete a stream", &context)?
    }))
}

//! Changes the extended attributes of an inode. These are `user.*`, as far as they fit into its row, and the policies of
//! directories: `dfs.redundancy` and `dfs.compression` specify how files below them are stored, and
//! `dfs.history` whether their old contents are kept. `dfs.bucket.*` are the settings of a bucket.
use super::{Plan, path_of};
use crate::control::placing;
use crate::fold::kinds::xattrs_after;
use crate::plan::draft::RecordDraft;
use crate::plan::{Planned, Unplanned};
use crate::state::walk::Operation;
use dfs_wire::format::{COMPRESSED, OBJECTS, PINS};
use dfs_wire::limits::{USER_XATTRS, XATTR_BYTES_MAX, XATTR_NAME_BYTES_MAX};
use dfs_wire::pins::{HISTORY_ATTRIBUTE, HISTORY_OFF, HISTORY_ON};
use dfs_wire::redundancy::ENCODED;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::v1::{Codec, Redundancy};
use dfs_wire::{Code, Refusal, compression, objects, redundancy, v1};

/// An attribute that specifies how files below a directory are stored.
#[derive(Clone, Copy)]
struct Policy {
    name: &'static [u8],
    /// The first data format with this policy, and what needs the format.
    format: (u32, &'static str),
    check: fn(&str) -> Result<(), Refusal>,
    /// How to see from which directory it is inherited.
    advice: &'static str,
}

const POLICIES: [Policy; 3] = [
    Policy {
        name: redundancy::ATTRIBUTE,
        format: (ENCODED, "a policy for files"),
        check: |value| Redundancy::by_name(value).map(drop),
        advice: "Nothing has to be removed. See from which directory it inherits one: dfsctl ec get",
    },
    Policy {
        name: compression::ATTRIBUTE,
        format: (COMPRESSED, "compression"),
        check: |value| Codec::by_name(value).map(drop),
        advice: "Nothing has to be removed. See from which directory it inherits one: dfsctl compress get",
    },
    Policy {
        name: HISTORY_ATTRIBUTE,
        format: (PINS, "a directory without history"),
        check: check_history,
        advice: "Nothing has to be removed. See what it inherits: dfsctl retention get DIRECTORY",
    },
];

fn check_history(value: &str) -> Result<(), Refusal> {
    if [HISTORY_ON, HISTORY_OFF].contains(&value.as_bytes()) {
        return Ok(());
    }
    let what = format!("history `{value}`");
    Err(Refusal::new(
        Code::Invalid,
        what,
        "it is either `on` or `off`",
    ))
}

fn policy(name: &[u8]) -> Option<Policy> {
    POLICIES.into_iter().find(|policy| policy.name == name)
}

fn is_of_bucket(name: &[u8]) -> bool {
    name.starts_with(objects::SETTINGS.as_bytes())
}

pub(crate) fn plan(plan: &mut Plan<'_>, op: &v1::SetXattr) -> Result<Planned, Unplanned> {
    let path = path_of(&op.path);
    let operation = Operation {
        verb: "set attributes of",
        path: &path,
    };
    let named = op.set.iter().map(|xattr| &xattr.name).chain(&op.remove);
    let says_policy = named.clone().any(|name| policy(name).is_some());
    if named.clone().any(|name| name == HISTORY_ATTRIBUTE) {
        // Like `ForgetHistory`, it lets history be deleted before the retention has passed.
        let caller = plan.context.caller;
        caller.require(v1::UserRole::Operate, "turn history off or on")?;
    }
    for (n, name) in named.clone().enumerate() {
        if is_of_bucket(name) {
            placing::require_format("a setting of a bucket", OBJECTS, plan.planning.format()?)?;
        } else if policy(name).is_none() {
            check_name(operation, name)?;
        }
        if named.clone().take(n).any(|other| other == name) {
            let why = format!("{} is named twice", shown(name));
            return Err(operation.refuse(Code::Invalid, why).into());
        }
    }
    let located = plan.locate(operation)?;
    let Some(entry) = &located.entry else {
        return Err(operation.not_found().into());
    };
    let entry = &entry.value;
    if says_policy {
        check_policy(plan, operation, op, entry.kind())?;
    }
    if entry.kind() != v1::Kind::Directory && named.clone().any(|name| is_of_bucket(name)) {
        let why = "only a directory can be a bucket";
        return Err(operation.refuse(Code::WrongKind, why).into());
    }
    let is_there = |name: &[u8]| entry.xattrs.iter().any(|xattr| xattr.name == name);
    if let Some(absent) = op.remove.iter().find(|name| !is_there(name)) {
        let (why, advice) = match policy(absent) {
            Some(policy) => ("it has no policy of its own".to_owned(), policy.advice),
            None => (
                format!("it has no attribute {}", shown(absent)),
                "See which ones it has: dfsctl xattr list",
            ),
        };
        return Err(operation.refuse(Code::NotFound, why).advice(advice).into());
    }
    let set = v1::XattrSet {
        tree: located.tree,
        parent: located.parent,
        name: located.name.clone(),
        inode: entry.inode,
        set: op.set.clone(),
        removed: op.remove.clone(),
    };
    check_room(operation, &xattrs_after(entry.xattrs.clone(), &set))?;
    let mut draft = RecordDraft::default();
    draft.done.inode = entry.inode;
    draft.push(Kind::XattrSet(set));
    plan.finish(operation, draft)
}

/// Checks an attribute that specifies how files are stored. Only directories can have it, and its name must be known.
fn check_policy(
    plan: &Plan<'_>,
    operation: Operation<'_>,
    op: &v1::SetXattr,
    kind: v1::Kind,
) -> Result<(), Unplanned> {
    if kind != v1::Kind::Directory {
        let why =
            "only directories have a policy; it applies to the files that are written below them";
        return Err(operation.refuse(Code::WrongKind, why).into());
    }
    for xattr in &op.set {
        if let Some(policy) = policy(&xattr.name) {
            (policy.check)(&shown(&xattr.value))?;
            let (format, what) = policy.format;
            placing::require_format(what, format, plan.planning.format()?)?;
        }
    }
    Ok(())
}

fn shown(name: &[u8]) -> String {
    String::from_utf8_lossy(name).into_owned()
}

/// Attributes outside the namespace of users have a meaning that nothing here would respect.
pub(super) fn check_name(operation: Operation<'_>, name: &[u8]) -> Result<(), Refusal> {
    let why = match name.strip_prefix(USER_XATTRS) {
        None => "names of attributes begin with `user.`".to_owned(),
        Some([]) => "the name has nothing after `user.`".to_owned(),
        Some(rest) if rest.contains(&0) => "its name contains a zero byte".to_owned(),
        Some(_) if name.len() > XATTR_NAME_BYTES_MAX => {
            let bytes = name.len();
            format!("its name has {bytes} bytes, and at most {XATTR_NAME_BYTES_MAX} are allowed")
        }
        Some(_) => return Ok(()),
    };
    Err(operation.refuse(Code::Invalid, format!("attribute {}: {why}", shown(name))))
}

pub(super) fn check_room(operation: Operation<'_>, after: &[v1::Xattr]) -> Result<(), Refusal> {
    let counted = after.iter().filter(|xattr| xattr.name != objects::INFO);
    let longest = counted.clone().map(|xattr| xattr.name.len()).max();
    let bytes = counted.map(|xattr| xattr.name.len() + xattr.value.len());
    let bytes = bytes.sum::<usize>() - longest.unwrap_or(0);
    if bytes <= XATTR_BYTES_MAX {
        return Ok(());
    }
    let why = format!(
        "the names and values of its attributes would have {bytes} bytes without the longest name, and at most {XATTR_BYTES_MAX} are allowed"
    );
    Err(operation.refuse(Code::Invalid, why))
}

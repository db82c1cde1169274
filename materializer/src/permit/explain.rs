//! Says whether a user may do something now, and why. It uses the rules that requests are checked by.
use super::bits::{self, Class, Node, READ, SEARCH, WRITE};
use super::target::Target;
use super::way::Way;
use super::who::Who;
use crate::read::At;
use crate::state::walk::{self, Operation};
use dfs_rpc::access::Gate;
use dfs_wire::v1::FileAction;
use dfs_wire::{Code, Refusal, v1};

/// # Errors
/// NOT_FOUND if there is no such user or entry. WRONG_KIND if the client has to follow a symlink first.
pub(crate) fn explain(
    at: At<'_>,
    gate: Option<&Gate>,
    request: &v1::CanRequest,
) -> Result<v1::Verdict, Refusal> {
    let name = &request.user;
    let verdict = |is_allowed, why, advice: &str| v1::Verdict {
        is_allowed,
        why,
        advice: advice.to_owned(),
    };
    let Some(gate) = gate.filter(|gate| gate.access().security() != v1::Security::Off) else {
        let why = "security is off, so every caller may do everything".to_owned();
        return Ok(verdict(true, why, ""));
    };
    let access = gate.access();
    let Some(user) = access.user_named(name) else {
        let refusal = Refusal::new(
            Code::NotFound,
            format!("user {name}"),
            "there is no such user",
        );
        return Err(refusal.advice("Check the name of the user"));
    };
    if user.is_only_name() {
        let why = format!("{name} is only a name for owners and ACLs, and not a user yet");
        let advice = format!("Add the user: dfsctl user add {name}");
        return Ok(verdict(false, why, &advice));
    }
    if user.is_disabled {
        let advice = "Ask an administrator to enable the user";
        return Ok(verdict(false, format!("{name} is disabled"), advice));
    }
    if user.role() == v1::UserRole::Administer {
        return Ok(verdict(true, format!("{name} is an administrator"), ""));
    }
    if user.role() == v1::UserRole::Machine {
        return Ok(verdict(true, format!("{name} is a trusted machine"), ""));
    }
    let who = Who {
        user,
        gate,
        grants: &[],
        acting: None,
        past_lsn: None,
    };
    match allowed(at, who, request) {
        Ok(why) => Ok(verdict(true, why, "")),
        Err(refusal) if refusal.code() == Code::Denied => {
            let said = refusal.into_wire();
            Ok(verdict(false, said.why, &said.advice))
        }
        Err(refusal) => Err(refusal),
    }
}

/// Returns why the action is allowed.
fn allowed(at: At<'_>, who: Who<'_>, request: &v1::CanRequest) -> Result<String, Refusal> {
    let (verb, path) = ("look at", request.path.clone().unwrap_or_default());
    let way = Way {
        state: &at,
        today: None,
        who,
        operation: Operation { verb, path: &path },
    };
    let reached = way.locate()?;
    let target = Target {
        who,
        verb,
        path,
        reached,
    };
    let (name, action, operation) = (&who.user.name, request.action(), target.operation());
    let node = match (target.entry(), action) {
        (None, FileAction::Create) | (Some(_), FileAction::Create | FileAction::Remove) => {
            target.need_name()?;
            return Ok(because(who, target.directory()?, &target.directory_shown()));
        }
        (None, _) => return Err(operation.not_found()),
        (Some(entry), _) => Node::from(entry),
    };
    let wrong_kind = |why| Err(operation.refuse(Code::WrongKind, why).found(node.kind));
    let wanted = match action {
        FileAction::Stat => return Ok(format!("{name} may search all directories above it")),
        _ if node.kind == v1::Kind::Symlink => return wrong_kind("it is a symlink"),
        FileAction::Chmod => {
            target.need_owner("change the mode of")?;
            return Ok(format!("{name} is its owner"));
        }
        FileAction::Read => READ,
        FileAction::Write if node.kind == v1::Kind::Directory => WRITE | SEARCH,
        FileAction::Write => WRITE,
        FileAction::List if node.kind == v1::Kind::Directory => READ | SEARCH,
        FileAction::List => return wrong_kind("it is not a directory"),
        FileAction::Create | FileAction::Remove | FileAction::Unspecified => {
            return Err(operation.refuse(Code::Invalid, "this build does not know the action"));
        }
    };
    target.need(wanted)?;
    Ok(because(who, node, &walk::show(&target.path)))
}

fn because(who: Who<'_>, node: Node<'_>, shown: &str) -> String {
    let class = match bits::decide(who.user, node, 0).0 {
        Class::Owner => "its owner",
        Class::NamedUser => "an entry of its ACL",
        Class::Group => "a group",
        Class::Other => "all others",
    };
    let (name, node) = (&who.user.name, who.describe(node));
    format!("on {shown}, {name} has the permissions of {class}: {node}")
}

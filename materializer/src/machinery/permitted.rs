//! Applies the rules of `permit` to the requests of verified users, and signs their grants.
use std::sync::Arc;

use dfs_rpc::audit;
use dfs_rpc::caller::Caller;
use dfs_rpc::trace::Span;
use dfs_wire::v1::request::Op as Asked;
use dfs_wire::{Code, Refusal, v1};

use super::hub::RoleHub;
use super::metrics::Counted;
use super::reads;
use super::streams::{Body, Reply, Stream};
use super::views::Seen;
use crate::objects;
use crate::permit::{self, Looked, Who};
use crate::read::{self, At};

/// Notes the user of a request in its reply. Returns `None` after refusing a user who lacks the role.
pub(super) fn admit(caller: &Caller, request: &mut v1::Request, mut reply: Reply) -> Option<Reply> {
    let Some(verified) = caller.verified() else {
        return Some(reply);
    };
    let user = caller.of_request(request);
    let of_machine = permit::check_machine(&user, request);
    reply.user = Some(Box::new(user));
    if let Some(asked) = &request.op
        && let Err(refusal) = of_machine.and_then(|()| permit::check_role(caller, asked))
    {
        reply.refuse(refusal);
        return None;
    }
    permit::own_by_default(&verified.user, request);
    Some(reply)
}

/// Adds the denial of a whole stream to the audit stream. No answer has this denial, so the auditor does not see it.
pub(super) fn note_ended(caller: &Caller, why: &Refusal) {
    audit::note_denial(caller, "use files", why);
}

/// Refuses the last requests of a stream whose credentials have ended. The client may have newer ones, so it is asked to
/// try again; otherwise its next stream is denied.
pub(super) fn end_stream(
    hub: &RoleHub,
    stream: &Arc<Stream>,
    requests: &[v1::Request],
    why: &Refusal,
) {
    let now = hub.env.now();
    for request in requests {
        let reply = stream.reply_to(request.id, Counted::of(request, now), Span::default());
        let ended = Refusal::new(Code::Unavailable, "the request stream", why.to_string());
        reply.refuse(ended);
    }
}

/// Adds the role of the user and the grant of a change to an answer, and signs all grants (FOLD-M4).
pub(super) fn complete(user: &Caller, answer: &mut v1::Answer) {
    answer.role = user.signed_in().verified().map(|it| it.user.role);
    let Some(verified) = user.restricted() else {
        return;
    };
    let carried = user.grants().iter();
    answer.grants = carried.filter_map(|it| verified.renew_grant(it)).collect();
    // FOLD-M8: a machine needs no grants.
    let gets_grants = user.acting().is_none();
    let sign = |entry: &mut v1::Entry| {
        let unsigned = std::mem::take(&mut entry.grants).into_iter();
        let unsigned = unsigned.filter(|_| gets_grants);
        entry.grants = unsigned.filter_map(|it| verified.sign_grant(it)).collect();
    };
    let done = match &mut answer.body {
        Some(Body::Entry(entry)) => return sign(entry),
        Some(Body::Listing(listing)) => {
            listing.directory.iter_mut().for_each(sign);
            return listing.entries.iter_mut().for_each(sign);
        }
        Some(Body::Done(done)) => *done,
        Some(Body::Begun(begun)) => begun.done.unwrap_or_default(),
        _ => return,
    };
    if done.rights != 0 && gets_grants {
        let grant = verified.sign_grant(v1::Grant {
            inode: done.inode,
            rights: done.rights,
            lsn: answer.lsn,
            ..v1::Grant::default()
        });
        answer.grants.extend(grant);
    }
}

/// Answers a read that depends on permissions; `None` for all others. A stat that is refused with MOVED needs the log, and
/// is answered by [`stat`].
pub(super) fn body_of(
    hub: &RoleHub,
    seen: &Seen,
    user: Option<&Caller>,
    asked: &Asked,
) -> Option<Result<Body, Refusal>> {
    let moved = || Refusal::new(Code::Moved, "the file", "it has another name today");
    let entry_of = |looked: Looked| match looked.is_moved {
        true => Err(moved()),
        false => Ok(Body::Entry(Box::new(looked.entry))),
    };
    Some(match (asked, user.and_then(Who::of)) {
        (Asked::Stat(request), Some(who)) => {
            let looked = seen.at().and_then(|at| permit::stat(at, who, request));
            looked.and_then(entry_of)
        }
        (Asked::List(request), Some(who)) => {
            let listing = seen.at().and_then(|at| permit::list(at, who, request));
            listing.map(|listing| Body::Listing(Box::new(listing)))
        }
        (Asked::Pins(request), _) => read::pins(&seen.snapshot, user, request).map(Body::Pins),
        (Asked::Objects(request), who) => {
            let read = seen.at().and_then(|at| objects::read(at, who, request));
            read.and_then(|read| match read.is_moved {
                true => Err(moved()),
                false => Ok(Body::Objects(Box::new(read.page))),
            })
        }
        (Asked::Can(request), _) => {
            let gate = user.and_then(Caller::verified).map(|it| &it.gate);
            let gate = gate.or(hub.gate.as_ref());
            let verdict = seen.at().and_then(|at| permit::explain(at, gate, request));
            verdict.map(Body::Verdict)
        }
        _ => return None,
    })
}

/// Answers a stat of a restricted user, and follows the file through the log where that is needed.
pub(super) async fn stat(
    hub: &RoleHub,
    seen: &Seen,
    user: &Caller,
    request: &v1::StatRequest,
) -> Result<v1::Entry, Refusal> {
    let own = request.clone();
    let first = decide(hub, seen, user, move |at, who| permit::stat(at, who, &own));
    let looked = match first.await {
        Err(refusal) if refusal.code() == Code::NotFound && request.inode != 0 => {
            let (own, entry) = (request.clone(), follow(hub, seen, request.clone()).await?);
            decide(hub, seen, user, move |at, who| {
                permit::followed(at, who, &own, entry)
            })
            .await?
        }
        looked => looked?,
    };
    let Looked { entry, is_moved } = looked;
    if is_moved {
        let path = request.path.clone().unwrap_or_default();
        check_today(hub, seen, user, path, &entry).await?;
    }
    Ok(entry)
}

/// Answers a restricted user who reads an object of the past, whose file has left its place since.
pub(super) async fn moved_object(
    hub: &RoleHub,
    seen: &Seen,
    user: &Caller,
    request: &v1::ObjectRequest,
) -> Result<v1::ObjectPage, Refusal> {
    let own = request.clone();
    let read = decide(hub, seen, user, move |at, who| {
        objects::read(at, Some(who), &own)
    });
    let page = read.await?.page;
    if let Some(file) = &page.file {
        let path = dfs_wire::objects::shown_path(request.bucket.as_ref(), &request.key);
        check_today(hub, seen, user, path, file).await?;
    }
    Ok(page)
}

/// FOLD-M5: checks today's permissions of a file that was at `path` in the state `seen`.
async fn check_today(
    hub: &RoleHub,
    seen: &Seen,
    user: &Caller,
    path: v1::Path,
    entry: &v1::Entry,
) -> Result<(), Refusal> {
    let then = v1::StatRequest {
        path: Some(v1::Path {
            tree: path.tree,
            base_inode: entry.parent,
            path: entry.name.clone(),
        }),
        inode: entry.inode,
        seen_lsn: seen.moment().lsn,
        ..v1::StatRequest::default()
    };
    let today = seen.today();
    let file = follow(hub, &today, then).await;
    let is_trimmed = file.as_ref().is_err_and(|it| it.code() == Code::Trimmed);
    // FOLD-K7: a state may outlive the records through which the file could be followed.
    if is_trimmed || matches!(file, Ok(None)) {
        let (tree, own) = (path.tree, entry.clone());
        let is_kept = decide(hub, seen, user, move |at, who| {
            Ok(permit::is_in_snapshot(at, tree, &own)?
                || (is_trimmed && permit::could_pin(at, who, tree, &own)?))
        });
        if is_kept.await? {
            return Ok(());
        }
    }
    if is_trimmed {
        let what = format!("cannot read {}", crate::state::walk::show(&path));
        let why = "it was renamed or removed in a part of the log that is gone, so its present permissions are not known";
        let advice = "Ask the owner of its directory, or an administrator";
        return Err(Refusal::new(Code::Denied, what, why).advice(advice));
    }
    let file = file?;
    let checked = decide(hub, &today, user, move |head, who| {
        permit::check_moved(head, who, &path, file.as_ref())
    });
    checked.await
}

/// FOLD-M5: checks that a restricted user may read the source of a copy from the past.
pub(super) async fn check_source(
    hub: &RoleHub,
    seen: &Seen,
    user: &Caller,
    from: &v1::Path,
) -> Result<(), Refusal> {
    // The extended attributes need the same permission as the content, and are read faster.
    let request = v1::StatRequest {
        path: Some(from.clone()),
        with_xattrs: true,
        ..v1::StatRequest::default()
    };
    stat(hub, seen, user, &request).await.map(drop)
}

/// Finds a file by its inode; `None` if that is not possible.
async fn follow(
    hub: &RoleHub,
    seen: &Seen,
    request: v1::StatRequest,
) -> Result<Option<v1::Entry>, Refusal> {
    let asked = Asked::Stat(request);
    match reads::followed(hub, seen, &asked).await {
        Ok(Body::Entry(entry)) => Ok(Some(*entry)),
        Err(refusal) if !matches!(refusal.code(), Code::NotFound | Code::Invalid) => Err(refusal),
        _ => Ok(None),
    }
}

/// Runs a rule on a thread that may wait for the store.
async fn decide<T: Send + 'static>(
    hub: &RoleHub,
    seen: &Seen,
    user: &Caller,
    rule: impl FnOnce(At<'_>, Who<'_>) -> Result<T, Refusal> + Send + 'static,
) -> Result<T, Refusal> {
    let (seen, user) = (seen.clone(), user.clone());
    let decided = hub.read_entries(move || {
        let who = Who::of(&user).expect("only restricted users are checked");
        rule(seen.at()?, who)
    });
    decided.await?
}

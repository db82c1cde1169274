//! Passes denied requests, and reads if the cluster asks for that, to the audit stream of the process.
use dfs_rpc::access::Gate;
use dfs_rpc::audit;
use dfs_rpc::caller::Caller;
use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op;
use dfs_wire::{Code, Refusal, v1};
use std::collections::BTreeSet;

/// The caller of one stream of requests, and the gate that takes its events.
pub(crate) struct Auditor {
    gate: Gate,
    caller: Caller,
}

/// A read that becomes an event when it is answered.
pub(crate) struct AuditedRead {
    caller: Caller,
    action: &'static str,
    path: v1::Path,
}

impl Auditor {
    pub(crate) fn new(gate: &Gate, caller: &Caller) -> Auditor {
        Auditor {
            gate: gate.clone(),
            caller: caller.clone(),
        }
    }

    /// Returns true if reads are audited now. It is asked once for each batch.
    pub(crate) fn wants_reads(&self) -> bool {
        audit::wants_reads(&self.gate)
    }

    /// Returns `None` if the request reads no file or directory.
    pub(crate) fn read_of(&self, request: &v1::Request) -> Option<Box<AuditedRead>> {
        if let Some((action, path)) = crate::objects::read_by(request.op.as_ref()?) {
            return Some(Box::new(AuditedRead {
                caller: self.caller.of_request(request),
                action,
                path,
            }));
        }
        let own;
        let (action, path) = match request.op.as_ref()? {
            Op::Stat(stat) if stat.with_content => ("read", &stat.path),
            Op::Stat(stat) if request.acting_for.is_some() => ("open", &stat.path),
            Op::Stat(stat) => ("stat", &stat.path),
            Op::List(list) if list.with_content => ("read entries", &list.path),
            Op::List(list) => ("list", &list.path),
            Op::Search(search) => ("search", &search.path),
            Op::Feed(feed) => ("feed", &feed.path),
            Op::PathHistory(history) => ("history", &history.path),
            Op::Can(can) => ("can", &can.path),
            Op::UndoList(list) => {
                own = Some(v1::Path {
                    tree: list.tree,
                    path: list.path.clone(),
                    ..v1::Path::default()
                });
                ("list changes", &own)
            }
            Op::BranchChanges(changes) => {
                own = Some(v1::BranchPlace::default().path_in(changes.tree));
                ("list changes", &own)
            }
            // The record of a copy does not name its source.
            Op::Mutate(mutate) => match &mutate.op {
                Some(v1::mutate::Op::Copy(copy)) => ("copy", &copy.from),
                Some(v1::mutate::Op::CopyRange(copy)) => ("copy", &copy.from),
                Some(v1::mutate::Op::RestoreEntry(restore)) => {
                    own = Some(restore.source());
                    ("restore", &own)
                }
                _ => return None,
            },
            _ => return None,
        };
        Some(Box::new(AuditedRead {
            caller: self.caller.of_request(request),
            action,
            path: path.clone().unwrap_or_default(),
        }))
    }

    /// Looks at an answer that is about to leave. `kind` names its request.
    pub(crate) fn answered(&self, kind: &str, read: Option<&AuditedRead>, answer: &v1::Answer) {
        match (&answer.body, read) {
            (Some(Body::Refusal(refusal)), _) if refusal.code() == Code::Denied => {
                let refusal = Refusal::from(refusal.clone());
                audit::refused(&self.gate, &self.caller, kind, &refusal);
            }
            (Some(Body::Refusal(_)), _) | (_, None) => {}
            (_, Some(read)) => {
                let (action, path, lsn) = (read.action, &read.path, answer.lsn);
                let others = other_paths(path, answer);
                for path in std::iter::once(path).chain(&others) {
                    audit::read(&self.gate, &read.caller, audit::Read { action, path, lsn });
                }
            }
        }
    }
}

/// Returns the other paths whose versions an answer lists. A client can choose them freely when it continues a history.
fn other_paths(asked: &v1::Path, answer: &v1::Answer) -> Vec<v1::Path> {
    let Some(Body::PathHistory(page)) = &answer.body else {
        return Vec::new();
    };
    let mut paths: BTreeSet<_> = page.versions.iter().map(|it| it.path.clone()).collect();
    paths.remove(&asked.path);
    let in_tree = |path| v1::Path {
        path,
        ..asked.clone()
    };
    paths.into_iter().map(in_tree).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_env::Env;

    fn answer(body: Body) -> v1::Answer {
        v1::Answer {
            lsn: 7,
            body: Some(body),
            ..v1::Answer::default()
        }
    }

    fn refusal(code: Code, what: &str) -> Body {
        Body::Refusal(Refusal::new(code, what, "a test").into_wire())
    }

    #[test]
    fn every_other_path_of_a_history_is_an_event() {
        let path = |text: &str| crate::alone::path(text).unwrap();
        let versions = ["asked", "other", "other"].map(|text| v1::PathVersion {
            path: path(text).path,
            ..v1::PathVersion::default()
        });
        let page = answer(Body::PathHistory(v1::PathHistory {
            versions: versions.into(),
            ..v1::PathHistory::default()
        }));
        assert_eq!(other_paths(&path("asked"), &page), [path("other")]);
    }

    #[tokio::test]
    async fn only_denials_and_answered_reads_are_events() {
        let (env, dir) = (Env::real(), tempfile::tempdir().unwrap());
        let gate = Gate::new(env.clone());
        gate.hear(v1::Access {
            lsn: 1,
            security: v1::Security::Optional as i32,
            audits_reads: true,
            ..v1::Access::default()
        });
        audit::start(&env, &gate, dir.path().to_owned()).await;
        let auditor = Auditor::new(&gate, &Caller::asserted("alice", 1, 1));
        assert!(auditor.read_of(&v1::Request::default()).is_none());
        let can = auditor.read_of(&v1::Request {
            op: Some(Op::Can(v1::CanRequest::default())),
            ..v1::Request::default()
        });
        assert_eq!(can.map(|can| can.action), Some("can"));
        let read = auditor.read_of(&v1::Request {
            op: Some(Op::List(v1::ListRequest::default())),
            ..v1::Request::default()
        });
        for body in [
            refusal(Code::NotFound, "list /absent"),
            refusal(Code::Denied, "list /closed"),
            Body::Listing(Box::default()),
        ] {
            auditor.answered("list", read.as_deref(), &answer(body));
        }
        audit::flush(&gate).await;
        let text = |name: &str| std::fs::read_to_string(dir.path().join(name)).unwrap();
        let (refused, reads) = (text("refused-000001.jsonl"), text("reads-000001.jsonl"));
        assert_eq!((refused.lines().count(), reads.lines().count()), (1, 1));
        assert!(refused.contains("list /closed"), "{refused}");
        assert!(reads.contains("\"lsn\":7"), "{reads}");
    }
}

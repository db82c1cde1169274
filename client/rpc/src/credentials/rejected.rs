//! Keeps the answer to wrong credentials apart from their cause, which only administrators may learn.
use super::refused;
use dfs_wire::{Refusal, v1};

#[derive(Debug)]
pub(crate) struct Rejected {
    /// The refusal for the caller.
    pub(crate) answer: Refusal,
    /// The reason for the audit stream and the log. It has no secret.
    pub(crate) cause: String,
    /// The name of the user to whom the credentials belong, if it is known.
    pub(crate) user: Option<String>,
}

impl Rejected {
    pub(super) fn of(self, user: &v1::User) -> Rejected {
        let user = Some(user.name.clone());
        Rejected { user, ..self }
    }
}

impl From<Refusal> for Rejected {
    fn from(answer: Refusal) -> Rejected {
        let (cause, user) = (answer.get().why.clone(), None);
        Rejected {
            answer,
            cause,
            user,
        }
    }
}

/// Unknown keys, wrong secrets and signatures, and unknown, disabled or revoked users all get this answer. So nobody
/// learns from it whether a user or a key exists.
pub(super) fn wrong(cause: impl Into<String>) -> Rejected {
    let advice = "Check the profile and the variables DFSCTL_ACCESS_KEY, DFSCTL_SECRET_KEY and DFSCTL_TOKEN, or ask an \
                  administrator of the cluster for new credentials";
    Rejected {
        answer: refused("they are wrong, or were revoked").advice(advice),
        cause: cause.into(),
        user: None,
    }
}

pub(super) fn malformed() -> Rejected {
    wrong("they are neither an access key nor a token")
}

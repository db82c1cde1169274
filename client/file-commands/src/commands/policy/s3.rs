//! Answers `dfsctl policy can` for an action of S3: first by the policies, as a gateway does, and then by the permissions of
//! files.
use super::users;
use dfs_cli::failure::{Failure, Outcome};
use dfs_fs::v1::FileAction;
use dfs_fs::v1::object_request::Wanted;
use dfs_fs::{Address, Code, Fs, ObjectAddress, Refusal, Seen, When, v1};
use dfs_policy::{BucketRules, Facts, Holder, Policies, Policy, Request, User, is_condition_key};
use dfs_wire::objects::HIDDEN;

/// Stands for requests without a signature, unless a user has this name.
const ANONYMOUS: &str = "anonymous";

/// The value of a condition key.
#[derive(Clone, Debug)]
pub(super) struct Fact {
    key: String,
    value: String,
}

pub(super) fn parse_fact(text: &str) -> Result<Fact, String> {
    match text.split_once('=') {
        Some((key, value)) if is_condition_key(key) => Ok(Fact {
            key: key.to_owned(),
            value: value.to_owned(),
        }),
        _ => Err("write a condition key and its value, such as aws:SourceIp=10.0.0.7".to_owned()),
    }
}

pub(super) struct Question<'a> {
    pub(super) who: &'a str,
    /// Without `s3:`.
    pub(super) action: &'a str,
    pub(super) at: &'a Address,
    /// The directory whose subdirectories are the buckets.
    pub(super) root: Address,
    pub(super) facts: &'a [Fact],
}

impl Question<'_> {
    /// Returns the name of the bucket, and the key. Both are empty for the root.
    fn names(&self) -> Outcome<[String; 2]> {
        if !self.root.contains(self.at) {
            let what = format!("cannot ask about {}", self.at);
            let why = format!("it is not in {}, where the buckets are", self.root);
            return Err(Failure::usage(what, why, "Give the --root of the gateway"));
        }
        let below = self.at.names().skip(self.root.names().count());
        let mut names = below.map(String::from_utf8_lossy);
        let bucket = names.next().unwrap_or_default().into_owned();
        Ok([bucket, names.collect::<Vec<_>>().join("/")])
    }

    /// Returns the permission that the action needs beside that to search the bucket.
    fn file_action(&self, key: &str) -> FileAction {
        let action = self.action.to_ascii_lowercase();
        match (key.is_empty(), action.as_str()) {
            (true, "createbucket") => FileAction::Create,
            (true, "deletebucket") => FileAction::Remove,
            (true, other) if other.starts_with("list") => FileAction::List,
            (true, other) if other.starts_with("get") => FileAction::Stat,
            (true, _) => FileAction::Chmod,
            (false, "putobject" | "deleteobject" | "deleteobjectversion") => FileAction::Create,
            (false, other) if other.starts_with("get") => FileAction::Read,
            (false, other) if other.ends_with("tagging") => FileAction::Write,
            (false, _) => FileAction::Stat,
        }
    }

    /// Returns `None` if there is no entry whose permissions could be judged.
    async fn by_files(
        &self,
        fs: &Fs,
        name: &str,
        key: &str,
    ) -> Result<Option<v1::Verdict>, Refusal> {
        let (action, mut at) = (self.file_action(key), self.at.clone());
        // A look at any name in the bucket needs what a look at its settings needs.
        if key.is_empty() && action == FileAction::Stat {
            at = at.join(HIDDEN)?;
        }
        loop {
            match (fs.can(name, action, &at).await, at.parent()) {
                (Ok(seen), _) => return Ok(Some(seen.value)),
                (Err(refusal), _) if refusal.code() != Code::NotFound => return Err(refusal),
                // A put makes the missing directories.
                (Err(_), Some(parent)) if action == FileAction::Create => at = parent,
                (Err(_), _) => return Ok(None),
            }
        }
    }

    async fn rules(&self, fs: &Fs, name: &str) -> Result<BucketRules, Refusal> {
        if name.is_empty() {
            return Ok(BucketRules::default());
        }
        let (bucket, key) = (self.root.join(name)?, String::new());
        let at = ObjectAddress { bucket, key };
        match fs.objects(&at, When::Head, Wanted::Settings(true)).await {
            Ok(page) => Ok(BucketRules::of(&page.value.file.unwrap_or_default())),
            Err(refusal) if refusal.code() == Code::NotFound => Ok(BucketRules::default()),
            Err(refusal) => Err(refusal),
        }
    }

    pub(super) async fn answer(&self, fs: &Fs) -> Outcome<Seen<v1::Verdict>> {
        let ([bucket, key], seen) = (self.names()?, fs.access_seen().await?);
        let table = &seen.value;
        let row = match users::user(table, self.who) {
            Err(_) if self.who == ANONYMOUS => None,
            found => Some(found?),
        };
        if let Some(row) = row {
            // This also refuses a caller who cannot see the policy of that user.
            let own = fs
                .can(&row.name, FileAction::Stat, &Address::default())
                .await?;
            if !own.value.is_allowed {
                return Ok(own);
            }
        }
        let user = row.map(|row| User {
            name: &row.name,
            uid: row.uid,
            is_administrator: row.role() == v1::UserRole::Administer,
        });
        let mut facts = Facts::of(user, fs.env().wall_us() / 1_000_000);
        for Fact { key, value } in self.facts {
            facts.set(key, value.as_str());
        }
        let rules = Box::pin(self.rules(fs, &bucket)).await?;
        let policy = row.filter(|row| !row.policy.is_empty());
        let policy = policy.map(|row| Policy::stored(&row.policy, Holder::User));
        let policies = Policies {
            bucket: &rules,
            user: policy.as_ref(),
            session: None,
        };
        let decision = policies.decide(Request {
            user,
            action: self.action,
            bucket: &bucket,
            key: &key,
            facts: &facts,
            is_of_past: false,
        });
        let why = decision.to_string();
        let verdict = match decision.outcome {
            dfs_policy::Outcome::Denied => {
                no(why, "Change the policy of the bucket or of the user")
            }
            dfs_policy::Outcome::AsUser => joined(why, self.by_files(fs, self.who, &key).await?),
            dfs_policy::Outcome::AsOwner => self.as_owner(fs, table, &rules, &key, why).await?,
        };
        Ok(Seen {
            lsn: seen.lsn,
            log_time_us: seen.log_time_us,
            value: verdict,
        })
    }

    async fn as_owner(
        &self,
        fs: &Fs,
        table: &v1::Access,
        rules: &BucketRules,
        key: &str,
        why: String,
    ) -> Result<v1::Verdict, Refusal> {
        if table.security() == v1::Security::Off {
            return Ok(joined(why, None));
        }
        let is_owner = |user: &&v1::User| Some(user.uid) == rules.owner && !user.is_disabled;
        let Some(owner) = table.users.iter().find(is_owner) else {
            let why = format!("{why}, but the owner of the bucket is not an enabled user");
            return Ok(no(why, "Give the bucket to a user with `dfsctl chown -R`"));
        };
        let why = format!("{why}, with the permissions of its owner {}", owner.name);
        // Only administrators can ask about the owner. The answer for an administrator is about the role, which is not lent.
        if fs.is_restricted() || owner.role() == v1::UserRole::Administer {
            return Ok(joined(why, None));
        }
        Ok(joined(why, self.by_files(fs, &owner.name, key).await?))
    }
}

fn no(why: String, advice: &str) -> v1::Verdict {
    v1::Verdict {
        is_allowed: false,
        why,
        advice: advice.to_owned(),
    }
}

/// Puts the reason of the policies before the verdict of the file permissions.
fn joined(why: String, of_files: Option<v1::Verdict>) -> v1::Verdict {
    match of_files {
        Some(verdict) => v1::Verdict {
            why: format!("{why}; {}", verdict.why),
            ..verdict
        },
        None => v1::Verdict {
            is_allowed: true,
            why,
            advice: String::new(),
        },
    }
}

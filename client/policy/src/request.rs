//! Describes a request to a policy: its user, its action, and the values of the keys that conditions name.
use std::cell::Cell;

/// The keys without a variable part, in lower case.
const KEYS: [&str; 17] = [
    "aws:currenttime",
    "aws:epochtime",
    "aws:principalarn",
    "aws:principaltype",
    "aws:referer",
    "aws:securetransport",
    "aws:sourceip",
    "aws:useragent",
    "aws:userid",
    "aws:username",
    "s3:authtype",
    "s3:delimiter",
    "s3:max-keys",
    "s3:prefix",
    "s3:requestobjecttagkeys",
    "s3:signatureversion",
    "s3:versionid",
];
pub(crate) const EXISTING_TAG: &str = "s3:existingobjecttag/";
/// The name of a tag or of a header follows these.
const BEGINNINGS: [&str; 3] = [EXISTING_TAG, "s3:requestobjecttag/", "s3:x-amz-"];
/// The characters that one decision may compare. Without a limit, a policy full of wildcards could occupy a gateway.
const STEPS_MAX: u32 = 1 << 20;

/// The user who has signed a request.
#[derive(Clone, Copy, Debug)]
pub struct User<'a> {
    pub name: &'a str,
    pub uid: u32,
    pub is_administrator: bool,
}

/// An action on a bucket or a key.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    /// `None`: the request is not signed.
    pub user: Option<User<'a>>,
    /// Without `s3:`, such as `GetObject`.
    pub action: &'a str,
    /// Empty for the list of all buckets.
    pub bucket: &'a str,
    /// Empty for the bucket itself.
    pub key: &'a str,
    pub facts: &'a Facts,
    /// It reads an earlier state of the tree.
    pub is_of_past: bool,
}

/// The values of condition keys for one request. A key can have several values, or none.
#[derive(Clone, Debug, Default)]
pub struct Facts(Vec<(String, String)>);

/// Returns a key in lower case. The name of a tag keeps its case.
pub(crate) fn normal_key(key: &str) -> String {
    let (name, tag) = key.split_at(key.find('/').unwrap_or(key.len()));
    name.to_ascii_lowercase() + tag
}

/// Returns true if a gateway can supply a value for this key.
pub fn is_condition_key(key: &str) -> bool {
    let key = normal_key(key);
    KEYS.contains(&key.as_str()) || BEGINNINGS.iter().any(|it| key.starts_with(it))
}

impl Facts {
    /// Returns the facts about the user and the time.
    pub fn of(user: Option<User<'_>>, now_s: u64) -> Facts {
        let mut facts = Facts::default();
        facts.add("aws:CurrentTime", now_s.to_string());
        facts.add("aws:EpochTime", now_s.to_string());
        facts.add("aws:PrincipalType", user.map_or("Anonymous", |_| "User"));
        if let Some(user) = user {
            facts.add("aws:PrincipalArn", user.arn());
            facts.add("aws:username", user.name);
            facts.add("aws:userid", user.uid.to_string());
        }
        facts
    }

    pub fn add(&mut self, key: &str, value: impl Into<String>) {
        self.0.push((normal_key(key), value.into()));
    }

    /// Replaces all values of a key.
    pub fn set(&mut self, key: &str, value: impl Into<String>) {
        let key = normal_key(key);
        self.0.retain(|it| it.0 != key);
        self.0.push((key, value.into()));
    }

    /// `key` must be in lower case.
    pub fn values<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a str> {
        let of_key = self.0.iter().filter(move |it| it.0 == key);
        of_key.map(|it| it.1.as_str())
    }
}

impl User<'_> {
    pub fn arn(&self) -> String {
        format!("arn:aws:iam:::user/{}", self.name)
    }
}

/// A request while it is compared with policies.
pub(crate) struct Judging<'a> {
    pub(crate) request: Request<'a>,
    steps_left: Cell<u32>,
}

impl<'a> Judging<'a> {
    pub(crate) fn new(request: Request<'a>) -> Judging<'a> {
        Judging {
            request,
            steps_left: Cell::new(STEPS_MAX),
        }
    }

    /// Counts one comparison. Returns false once there were too many. No result can be trusted then.
    pub(crate) fn step(&self) -> bool {
        self.steps_left.set(self.steps_left.get().saturating_sub(1));
        !self.is_exhausted()
    }

    pub(crate) fn is_exhausted(&self) -> bool {
        self.steps_left.get() == 0
    }
}

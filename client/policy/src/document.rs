//! Reads the JSON of a policy. It refuses what it does not understand, because an ignored part could allow too much.
use crate::condition::Condition;
use crate::pattern::{Pattern, Style};
use crate::request::{Judging, User};
use dfs_wire::access::USER_POLICY_BYTES_MAX;
use serde_json::{Map, Value};

/// The limits of S3. The policy of a session is sent with each request.
const BUCKET_BYTES_MAX: usize = 20 << 10;
const SESSION_BYTES_MAX: usize = 2048;
const VERSIONS: [&str; 2] = ["2012-10-17", "2008-10-17"];
const OF_STATEMENT: [&str; 9] = [
    "Sid",
    "Effect",
    "Principal",
    "NotPrincipal",
    "Action",
    "NotAction",
    "Resource",
    "NotResource",
    "Condition",
];

/// The thing that has a policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holder {
    Bucket,
    User,
    Session,
}

#[derive(Debug, PartialEq)]
enum Principal {
    /// Also requests without a signature.
    Everybody,
    Name(String),
    Uid(u32),
}

/// The values of an element such as `Action`, or of its opposite `NotAction`.
#[derive(Debug)]
struct Set<T> {
    members: Vec<T>,
    is_negated: bool,
}

#[derive(Debug)]
pub(crate) struct Statement {
    /// Names it in messages.
    pub(crate) name: String,
    pub(crate) allows: bool,
    principals: Set<Principal>,
    actions: Set<Pattern>,
    resources: Set<Pattern>,
    conditions: Vec<Condition>,
}

/// The policy of a bucket, a user or a session.
#[derive(Debug)]
pub struct Policy {
    pub(crate) holder: Holder,
    pub(crate) statements: Vec<Statement>,
    /// The buckets that resources name without a wildcard.
    buckets: Vec<String>,
}

/// Reads one value or a list of them. Numbers and truth values become texts.
pub(crate) fn texts(name: &str, element: &Value) -> Result<Vec<String>, String> {
    let text = |value: &Value| match value {
        Value::String(text) => Some(text.clone()),
        Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
        _ => None,
    };
    let texts: Option<Vec<String>> = listed(element).iter().map(text).collect();
    let texts = texts.filter(|texts| !texts.is_empty());
    texts.ok_or_else(|| format!("{name} must be a text, or a list of at least one text"))
}

pub(crate) fn listed(element: &Value) -> &[Value] {
    match element {
        Value::Array(values) => values,
        value => std::slice::from_ref(value),
    }
}

fn object<'a>(value: &'a Value, known: &[&str]) -> Result<&'a Map<String, Value>, String> {
    let object = value.as_object().ok_or("a JSON object is expected")?;
    match object.keys().find(|name| !known.contains(&name.as_str())) {
        Some(name) => Err(format!("the element `{name}` is not supported")),
        None => Ok(object),
    }
}

/// Counts the elements of all objects in a value.
fn elements_in(value: &Value) -> usize {
    match value {
        Value::Array(values) => values.iter().map(elements_in).sum(),
        Value::Object(object) => object.len() + object.values().map(elements_in).sum::<usize>(),
        _ => 0,
    }
}

/// Counts the same in valid JSON. The parser keeps only the last of two elements with one name.
fn elements_written(text: &[u8]) -> usize {
    let (mut count, mut is_quoted, mut bytes) = (0, false, text.iter());
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => {
                bytes.next();
            }
            b'"' => is_quoted = !is_quoted,
            b':' if !is_quoted => count += 1,
            _ => {}
        }
    }
    count
}

/// Returns the service, the account and the resource of an ARN.
fn parts_of(arn: &str) -> Option<[&str; 3]> {
    match arn.splitn(6, ':').collect::<Vec<_>>()[..] {
        ["arn", _, service, _, account, resource] => Some([service, account, resource]),
        _ => None,
    }
}

impl Principal {
    /// Each user is an account of its own, whose id is the uid.
    fn parse(text: &str) -> Result<Principal, String> {
        let user = match parts_of(text) {
            None => Some(text),
            Some(["iam", account, "root"]) => Some(account),
            Some(["iam", _, resource]) => resource.strip_prefix("user/"),
            Some(_) => None,
        };
        match user.filter(|it| !it.is_empty() && !it.contains(['*', '?', ':', '/', '{'])) {
            None if text == "*" => Ok(Principal::Everybody),
            None => Err(format!(
                "the principal `{text}` is not `*`, and not of the form arn:aws:iam:::user/NAME"
            )),
            Some(user) => Ok(match user.parse::<u32>() {
                Ok(uid) => Principal::Uid(uid),
                Err(_) => Principal::Name(user.to_owned()),
            }),
        }
    }

    fn parse_all(element: &Value) -> Result<Vec<Principal>, String> {
        if element.as_str() == Some("*") {
            return Ok(vec![Principal::Everybody]);
        }
        let mut all = Vec::new();
        for (kind, values) in object(element, &["AWS", "CanonicalUser"])? {
            for text in texts(kind, values)? {
                all.push(Principal::parse(&text)?);
            }
        }
        match all.is_empty() {
            true => Err("it names no principal".to_owned()),
            false => Ok(all),
        }
    }

    fn is(&self, user: Option<User<'_>>) -> bool {
        match self {
            Principal::Everybody => true,
            Principal::Name(name) => user.is_some_and(|user| user.name == name.as_str()),
            Principal::Uid(uid) => user.is_some_and(|user| user.uid == *uid),
        }
    }
}

impl<T> Set<T> {
    fn parse(
        statement: &Map<String, Value>,
        name: &str,
        read: impl FnOnce(&Value) -> Result<Vec<T>, String>,
    ) -> Result<Set<T>, String> {
        let opposite = statement.get(format!("Not{name}").as_str());
        match (statement.get(name), opposite) {
            (Some(element), None) | (None, Some(element)) => Ok(Set {
                members: read(element)?,
                is_negated: opposite.is_some(),
            }),
            _ => Err(format!("it must have either {name} or Not{name}")),
        }
    }

    /// Returns the set of all things.
    fn all() -> Set<T> {
        Set {
            members: Vec::new(),
            is_negated: true,
        }
    }

    fn has(&self, is_it: impl Fn(&T) -> bool) -> bool {
        self.members.iter().any(is_it) != self.is_negated
    }
}

impl Statement {
    /// `resource` is `BUCKET` or `BUCKET/KEY`.
    pub(crate) fn applies(&self, resource: &str, judging: &Judging<'_>) -> bool {
        let request = &judging.request;
        self.principals.has(|it| it.is(request.user))
            && self.actions.has(|it| it.matches(request.action, judging))
            && self.resources.has(|it| it.matches(resource, judging))
            && self.conditions.iter().all(|it| it.holds(judging))
    }

    /// Returns true if its principal is `*`. Conditions are not considered.
    pub(crate) fn is_for_everybody(&self) -> bool {
        self.principals.members.contains(&Principal::Everybody)
    }

    pub(crate) fn is_public(&self) -> bool {
        self.allows
            && self.is_for_everybody()
            && !self.conditions.iter().any(Condition::excludes_public)
    }
}

impl Holder {
    fn bytes_max(self) -> usize {
        match self {
            Holder::Bucket => BUCKET_BYTES_MAX,
            Holder::User => USER_POLICY_BYTES_MAX,
            Holder::Session => SESSION_BYTES_MAX,
        }
    }

    pub(crate) fn word(self) -> &'static str {
        match self {
            Holder::Bucket => "bucket",
            Holder::User => "user",
            Holder::Session => "session",
        }
    }
}

impl Policy {
    /// # Errors
    /// The reason why this is not a policy for such a holder.
    pub fn parse(text: &[u8], holder: Holder) -> Result<Policy, String> {
        let policy = Policy::read(text, holder)?;
        crate::actions::check(text)?;
        Ok(policy)
    }

    /// Accepts unknown actions, because earlier builds have stored policies with them.
    fn read(text: &[u8], holder: Holder) -> Result<Policy, String> {
        let (bytes, most) = (text.len(), holder.bytes_max());
        if bytes > most {
            return Err(format!(
                "it has {bytes} bytes, and at most {most} are allowed"
            ));
        }
        let value: Value =
            serde_json::from_slice(text).map_err(|why| format!("it is not JSON: {why}"))?;
        if elements_in(&value) != elements_written(text) {
            return Err("an object in it has two elements with the same name".to_owned());
        }
        let top = object(&value, &["Version", "Id", "Statement"])?;
        let is_known = |it: &Value| it.as_str().is_some_and(|it| VERSIONS.contains(&it));
        if !top.get("Version").is_none_or(is_known) {
            return Err("its Version must be 2012-10-17".to_owned());
        }
        let mut policy = Policy {
            holder,
            statements: Vec::new(),
            buckets: Vec::new(),
        };
        let statements = top.get("Statement").map(listed).unwrap_or_default();
        for (value, number) in statements.iter().zip(1usize..) {
            let name = match value["Sid"].as_str().filter(|sid| !sid.is_empty()) {
                Some(sid) => format!("the statement `{sid}`"),
                None => format!("statement {number}"),
            };
            let statement = policy.statement(value, &name);
            let statement = statement.map_err(|why| format!("in {name}, {why}"))?;
            policy.statements.push(statement);
        }
        match policy.statements.is_empty() {
            true => Err("it has no Statement".to_owned()),
            false => Ok(policy),
        }
    }

    /// Reads a policy that is in force. If it is not valid, or a newer build has written it, it denies everything.
    pub fn stored(text: &[u8], holder: Holder) -> Policy {
        Policy::read(text, holder).unwrap_or_else(|_| Policy {
            holder,
            statements: vec![Statement {
                name: "a part that this build cannot read".to_owned(),
                allows: false,
                principals: Set::all(),
                actions: Set::all(),
                resources: Set::all(),
                conditions: Vec::new(),
            }],
            buckets: Vec::new(),
        })
    }

    fn statement(&mut self, value: &Value, name: &str) -> Result<Statement, String> {
        let elements = object(value, &OF_STATEMENT)?;
        let allows = match value["Effect"].as_str() {
            Some("Allow") => true,
            Some("Deny") => false,
            _ => return Err("Effect must be Allow or Deny".to_owned()),
        };
        let is_opposite = elements.contains_key("NotPrincipal");
        let principals = match self.holder {
            Holder::Bucket if allows && is_opposite => {
                return Err("NotPrincipal can be used only with Deny".to_owned());
            }
            Holder::Bucket => Set::parse(elements, "Principal", Principal::parse_all)?,
            _ if is_opposite || elements.contains_key("Principal") => {
                return Err("only the policy of a bucket can have a Principal".to_owned());
            }
            _ => Set::all(),
        };
        let conditions = elements.get("Condition").map(Condition::parse_all);
        Ok(Statement {
            name: name.to_owned(),
            allows,
            principals,
            actions: Set::parse(elements, "Action", |it| self.actions(it))?,
            resources: Set::parse(elements, "Resource", |it| self.resources(it))?,
            conditions: conditions.transpose()?.unwrap_or_default(),
        })
    }

    /// Policies of users often name other services too. No request matches these parts, so they are left out.
    /// A name such as `s*` or `S3` may be meant for S3, and a denial must not be lost.
    fn is_of_other_service(&self, service: &str) -> bool {
        let is_plain = |it: char| matches!(it, 'a'..='z' | '0'..='9' | '-');
        self.holder != Holder::Bucket && !service.is_empty() && service.chars().all(is_plain)
    }

    fn actions(&self, element: &Value) -> Result<Vec<Pattern>, String> {
        let mut patterns = Vec::new();
        for text in texts("Action", element)? {
            let lower = text.to_ascii_lowercase();
            let name = match lower.split_once(':') {
                None if text == "*" => "*",
                Some(("s3" | "*", name)) if !name.is_empty() => name,
                Some((service, name)) if !name.is_empty() && self.is_of_other_service(service) => {
                    continue;
                }
                _ => return Err(format!("the action `{text}` is not of the form s3:NAME")),
            };
            patterns.push(Pattern::parse(name, Style::WildcardsInAnyCase)?);
        }
        Ok(patterns)
    }

    fn resources(&mut self, element: &Value) -> Result<Vec<Pattern>, String> {
        let mut patterns = Vec::new();
        for text in texts("Resource", element)? {
            let path = match parts_of(&text) {
                None if text == "*" => "*",
                Some(["s3" | "*", _, path]) if !path.is_empty() => path,
                Some([service, _, path])
                    if !path.is_empty() && self.is_of_other_service(service) =>
                {
                    continue;
                }
                _ => {
                    return Err(format!(
                        "the resource `{text}` is not of the form arn:aws:s3:::BUCKET/KEY"
                    ));
                }
            };
            let bucket = path.split('/').next().unwrap_or_default();
            if !bucket.contains(['*', '?', '$']) {
                self.buckets.push(bucket.to_owned());
            }
            patterns.push(Pattern::parse(path, Style::Wildcards)?);
        }
        Ok(patterns)
    }

    /// Returns a bucket that a resource names, and that is not this one.
    pub fn other_bucket(&self, own: &str) -> Option<&str> {
        self.buckets
            .iter()
            .map(String::as_str)
            .find(|it| *it != own)
    }

    /// Returns true if it allows something to more than some fixed users or networks.
    pub fn is_public(&self) -> bool {
        self.statements.iter().any(Statement::is_public)
    }

    pub(crate) fn reads_tags(&self) -> bool {
        let mut conditions = self.statements.iter().flat_map(|it| &it.conditions);
        conditions.any(Condition::reads_tags)
    }
}

//! Decides a request by the policies of its bucket, its user and its session (FOLD-O7).
use crate::bucket::BucketRules;
use crate::document::{Holder, Policy, Statement};
use crate::request::{Judging, Request, User};
use std::fmt::{self, Display, Formatter};

/// The owner of a bucket can always repair its policy, and no statement gives these actions to everybody.
const ON_POLICY: [&str; 3] = ["GetBucketPolicy", "PutBucketPolicy", "DeleteBucketPolicy"];
/// No statement gives this to everybody either, but a denial binds the owner.
const ON_BLOCK: &str = "PutBucketPublicAccessBlock";

/// The policies that apply to one request.
#[derive(Clone, Copy, Debug)]
pub struct Policies<'a> {
    pub bucket: &'a BucketRules,
    pub user: Option<&'a Policy>,
    pub session: Option<&'a Policy>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Denied,
    /// The request has the file permissions of its own user.
    AsUser,
    /// The request has the file permissions of the owner of the bucket.
    AsOwner,
}

#[derive(Clone, Copy, Debug)]
enum Reason<'a> {
    Statement(Holder, &'a Statement),
    Rule(&'static str),
}

/// The outcome for a request. It displays as its reason.
#[derive(Clone, Copy, Debug)]
pub struct Decision<'a> {
    pub outcome: Outcome,
    reason: Reason<'a>,
}

impl Display for Decision<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.reason {
            Reason::Rule(text) => f.write_str(text),
            Reason::Statement(holder, statement) => {
                let (name, holder) = (&statement.name, holder.word());
                let verb = if statement.allows { "allows" } else { "denies" };
                write!(f, "{name} in the policy of the {holder} {verb} it")
            }
        }
    }
}

fn by_rule(outcome: Outcome, text: &'static str) -> Decision<'static> {
    Decision {
        outcome,
        reason: Reason::Rule(text),
    }
}

fn is_on_policy(request: &Request<'_>) -> bool {
    let mut actions = ON_POLICY.iter();
    actions.any(|it| it.eq_ignore_ascii_case(request.action))
}

fn is_for_owners(request: &Request<'_>) -> bool {
    is_on_policy(request) || ON_BLOCK.eq_ignore_ascii_case(request.action)
}

/// Returns the first statement that is wanted.
fn find<'a>(policy: Option<&'a Policy>, wanted: impl Fn(&Statement) -> bool) -> Option<Reason<'a>> {
    let policy = policy?;
    let statement = policy.statements.iter().find(|it| wanted(it))?;
    Some(Reason::Statement(policy.holder, statement))
}

impl<'a> Policies<'a> {
    fn all(&self) -> impl Iterator<Item = &'a Policy> + use<'a> {
        let rules: &'a BucketRules = self.bucket;
        let all = [rules.policy.as_ref(), self.user, self.session];
        all.into_iter().flatten()
    }

    /// Returns false if there is no policy. A decision needs no facts then.
    pub fn exist(&self) -> bool {
        self.all().next().is_some()
    }

    /// Returns true if a decision needs the tags that an object has.
    pub fn read_tags(&self) -> bool {
        self.all().any(Policy::reads_tags)
    }

    /// Returns true for the owner of the bucket, and for administrators.
    pub fn is_in_charge(&self, user: Option<User<'_>>) -> bool {
        user.is_some_and(|user| user.is_administrator || Some(user.uid) == self.bucket.owner)
    }

    pub fn decide(&self, request: Request<'_>) -> Decision<'a> {
        if !self.exist() {
            return self.without_statement(&request);
        }
        let judging = Judging::new(request);
        let decision = self.by_statements(&judging);
        match judging.is_exhausted() {
            true => by_rule(
                Outcome::Denied,
                "the wildcards in the policies need too many comparisons for this request",
            ),
            false => decision,
        }
    }

    fn by_statements(&self, judging: &Judging<'_>) -> Decision<'a> {
        let (request, rules): (&Request<'_>, &'a BucketRules) = (&judging.request, self.bucket);
        let resource = match request.key {
            "" => request.bucket.to_owned(),
            key => format!("{}/{key}", request.bucket),
        };
        let denies = |it: &Statement| !it.allows && it.applies(&resource, judging);
        let allows = |it: &Statement| it.allows && it.applies(&resource, judging);
        let is_in_charge = self.is_in_charge(request.user);
        let of_bucket = rules.policy.as_ref();
        let denial = find(
            of_bucket.filter(|_| !(is_in_charge && is_on_policy(request))),
            denies,
        )
        .or_else(|| find(self.user, denies))
        .or_else(|| find(self.session, denies));
        if let Some(reason) = denial {
            let outcome = Outcome::Denied;
            return Decision { outcome, reason };
        }
        if self.session.is_some() && find(self.session, allows).is_none() {
            let text = "the policy of the session does not allow it";
            return by_rule(Outcome::Denied, text);
        }
        let is_void = |it: &Statement| {
            (it.is_for_everybody() && is_for_owners(request))
                || (rules.block.restricts_policy && it.is_public())
        };
        let permission =
            find(self.user, allows).or_else(|| find(of_bucket, |it| !is_void(it) && allows(it)));
        let Some(reason) = permission else {
            return self.without_statement(request);
        };
        // The past has objects that were deleted, or that were private at that time.
        let is_lent = !is_in_charge
            && rules.owner.is_some()
            && !request.is_of_past
            && !request.action.eq_ignore_ascii_case("CreateBucket");
        let outcome = match (is_lent, request.user) {
            (true, _) => Outcome::AsOwner,
            (false, Some(_)) => Outcome::AsUser,
            (false, None) => return by_rule(Outcome::Denied, "only users may do this"),
        };
        Decision { outcome, reason }
    }

    fn without_statement(&self, request: &Request<'_>) -> Decision<'static> {
        let is_foreign = self.bucket.owner.is_some() && !self.is_in_charge(request.user);
        let text = if request.user.is_none() {
            "the request is not signed, and no policy allows it"
        } else if self.user.is_some() {
            "the user has a policy, and neither it nor that of the bucket allows it"
        } else if is_foreign && is_for_owners(request) {
            "only the owner of the bucket may do this, unless a policy allows it"
        } else {
            return by_rule(Outcome::AsUser, "no policy decides it");
        };
        by_rule(Outcome::Denied, text)
    }
}

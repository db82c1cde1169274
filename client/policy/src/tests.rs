//! Tests the language of policies, and the order in which they decide.
use crate::Outcome::{AsOwner, AsUser, Denied};
use crate::{BucketRules, Facts, Holder, Outcome, Policies, Policy, PublicBlock, Request, User};
use serde_json::{Value, json};

const fn user(name: &'static str, uid: u32) -> Option<User<'static>> {
    Some(User {
        name,
        uid,
        is_administrator: false,
    })
}

const OWNER: Option<User<'static>> = user("alice", 1);
pub(crate) const BOB: Option<User<'static>> = user("bob", 2);

/// The bucket `b` of alice, and the other policies of a request.
#[derive(Default)]
pub(crate) struct Case {
    pub(crate) bucket: BucketRules,
    user: Option<Policy>,
    session: Option<Policy>,
    pub(crate) facts: Facts,
    is_of_past: bool,
}

fn parse(holder: Holder, statements: Value) -> Result<Policy, String> {
    let text = json!({ "Version": "2012-10-17", "Statement": statements }).to_string();
    Policy::parse(text.as_bytes(), holder)
}

pub(crate) fn statement(effect: &str, principal: &str, action: &str, path: &str) -> Value {
    let resource = format!("arn:aws:s3:::{path}");
    let mut statement = json!({ "Effect": effect, "Action": action, "Resource": resource });
    if !principal.is_empty() {
        statement["Principal"] = json!({ "AWS": principal });
    }
    statement
}

fn public_if(condition: Value) -> Case {
    let mut public = statement("Allow", "*", "s3:*", "b/*");
    public["Condition"] = condition;
    Case::of(public)
}

impl Case {
    pub(crate) fn of(statements: Value) -> Case {
        let mut case = Case::default();
        case.bucket.owner = Some(1);
        case.bucket.policy = Some(parse(Holder::Bucket, statements).unwrap());
        case
    }

    pub(crate) fn ask(&self, user: Option<User<'_>>, action: &str, key: &str) -> Outcome {
        let policies = Policies {
            bucket: &self.bucket,
            user: self.user.as_ref(),
            session: self.session.as_ref(),
        };
        let request = Request {
            user,
            action,
            bucket: "b",
            key,
            facts: &self.facts,
            is_of_past: self.is_of_past,
        };
        policies.decide(request).outcome
    }
}

#[test]
fn a_denial_wins_and_a_permission_lends_those_of_the_owner() {
    let mut case = Case::of(json!([
        statement("Allow", "arn:aws:iam:::user/bob", "s3:get*", "b/*"),
        statement("Allow", "*", "s3:*", "b/home/${aws:username}/*"),
        statement("Allow", "*", "s3:GetObject", "b/public/?.txt"),
        statement("Deny", "*", "*", "b/*secret*"),
    ]));
    assert_eq!(case.ask(BOB, "GetObject", "k"), AsOwner);
    assert_eq!(case.ask(BOB, "PutObject", "k"), AsUser);
    assert_eq!(case.ask(BOB, "GetBucketAcl", ""), AsUser);
    assert_eq!(case.ask(BOB, "PutObject", "home/bob/k"), AsOwner);
    assert_eq!(case.ask(BOB, "PutObject", "home/alice/k"), AsUser);
    assert_eq!(case.ask(None, "PutObject", "home//k"), Denied);
    assert_eq!(case.ask(None, "GetObject", "public/é.txt"), AsOwner);
    assert_eq!(case.ask(None, "GetObject", "public/ab.txt"), Denied);
    assert_eq!(case.ask(OWNER, "GetObject", "public/a.txt"), AsUser);
    assert_eq!(case.ask(OWNER, "GetObject", "a/secret/k"), Denied);
    case.is_of_past = true;
    assert_eq!(case.ask(BOB, "GetObject", "k"), AsUser);
    assert_eq!(case.ask(None, "GetObject", "public/a.txt"), Denied);
}

#[test]
fn a_user_with_a_policy_needs_a_permission_and_a_session_only_narrows() {
    let mut case = Case::of(statement("Allow", "2", "s3:DeleteObject", "b/*"));
    let reads = || statement("Allow", "", "s3:GetObject", "b/*");
    case.user = Some(parse(Holder::User, reads()).unwrap());
    let all =
        |case: &Case| ["GetObject", "DeleteObject", "PutObject"].map(|it| case.ask(BOB, it, "k"));
    assert_eq!(all(&case), [AsOwner, AsOwner, Denied]);
    case.session = Some(parse(Holder::Session, reads()).unwrap());
    assert_eq!(all(&case), [AsOwner, Denied, Denied]);
    case.user = None;
    assert_eq!(all(&case), [AsUser, Denied, Denied]);
}

#[test]
fn the_owner_can_always_repair_the_policy_and_the_public_never_changes_it() {
    let mut case = Case::of(statement("Allow", "*", "*", "*"));
    assert_eq!(case.ask(None, "PutBucketPolicy", ""), Denied);
    assert_eq!(case.ask(BOB, "GetBucketPolicy", ""), Denied);
    assert_eq!(case.ask(BOB, "PutBucketPublicAccessBlock", ""), Denied);
    assert_eq!(case.ask(None, "ListBucket", ""), AsOwner);
    case.bucket.block = PublicBlock::parse(b"BlockPublicAcls,RestrictPublicBuckets");
    assert_eq!(
        PublicBlock::parse(case.bucket.block.stored().as_bytes()),
        case.bucket.block
    );
    assert_eq!(case.ask(None, "ListBucket", ""), Denied);
    case.bucket.policy = Some(Policy::stored(b"{", Holder::Bucket));
    assert_eq!(case.ask(OWNER, "GetObject", "k"), Denied);
    assert_eq!(case.ask(OWNER, "PutBucketPublicAccessBlock", ""), Denied);
    assert_eq!(case.ask(OWNER, "DeleteBucketPolicy", ""), AsUser);
}

#[test]
fn opposite_elements_match_everything_else() {
    let case = Case::of(json!({
        "Effect": "Deny", "NotPrincipal": { "CanonicalUser": "1" },
        "NotAction": "s3:Get*", "NotResource": "arn:aws:s3:::b/open/*",
    }));
    assert_eq!(case.ask(BOB, "PutObject", "k"), Denied);
    assert_eq!(case.ask(BOB, "PutObject", "open/k"), AsUser);
    assert_eq!(case.ask(BOB, "GetObject", "k"), AsUser);
    assert_eq!(case.ask(OWNER, "PutObject", "k"), AsUser);
}

#[test]
fn conditions_compare_the_facts() {
    // The operator, its value, the facts, and whether it holds.
    let table = "StringEquals a* a* yes|StringEquals a* ab no|StringEquals a - no|StringNotEquals a - yes|\
        StringNotEquals a a no|StringEqualsIgnoreCase É é yes|StringLike a*c abc yes|StringNotLike a*c abc no|\
        StringLike ${*} a no|StringLikeIfExists a - yes|StringLikeIfExists a b no|NumericLessThan 10 9 yes|\
        NumericLessThan 10 10 no|NumericGreaterThanEquals 10 10 yes|NumericEquals 1 x no|NumericNotEquals 1 2 yes|\
        DateLessThan 1970-01-02 86399 yes|DateGreaterThan 1970-01-01T02:00:00+01:00 3601 yes|Bool False false yes|\
        Bool true false no|Null true - yes|Null true a no|Null false a yes|IpAddress 10.0.0.0/8 10.1.2.3 yes|\
        IpAddress 10.0.0.0/8 11.0.0.0 no|IpAddress ::/0 10.0.0.1 no|NotIpAddress fd00::/8 fe00::1 yes|\
        ForAllValues:StringLike a* a,b no|ForAllValues:StringLike a* - yes|ForAnyValue:StringEquals a a,b yes|\
        ForAnyValue:StringNotEquals a a,b yes|ForAnyValue:StringNotEquals a - no";
    for row in table.split('|') {
        let words: Vec<&str> = row.split(' ').collect();
        let (operator, value) = (words[0], words[1]);
        let mut case = public_if(json!({ operator: { "S3:Prefix": value } }));
        for fact in words[2].split(',').filter(|it| *it != "-") {
            case.facts.add("s3:prefix", fact);
        }
        let holds = case.ask(None, "GetObject", "k") == AsOwner;
        assert_eq!(holds, words[3] == "yes", "{row}");
    }
}

#[test]
fn only_fixed_users_and_narrow_networks_are_not_public() {
    let is_public = |operator: &str, key: &str, value: &str| {
        let case = public_if(json!({ operator: { key: value } }));
        case.bucket.policy.unwrap().is_public()
    };
    assert!(!is_public("IpAddress", "aws:SourceIp", "10.0.0.0/8"));
    assert!(!is_public("StringEquals", "aws:username", "bob"));
    assert!(is_public("IpAddress", "aws:SourceIp", "0.0.0.0/1"));
    assert!(is_public("NotIpAddress", "aws:SourceIp", "10.0.0.1"));
    assert!(is_public("StringLike", "aws:username", "*"));
    assert!(is_public("StringEqualsIfExists", "aws:username", "bob"));
    assert!(is_public("StringEquals", "aws:Referer", "x"));
}

#[test]
fn what_could_be_misunderstood_is_refused() {
    let changes = [
        ("Effect", json!("allow"), "Effect"),
        ("Actions", json!("s3:*"), "`Actions`"),
        ("NotAction", json!("s3:*"), "either Action"),
        ("Action", json!([]), "at least one"),
        ("Action", json!("GetObject"), "s3:NAME"),
        ("Resource", json!("b/*"), "BUCKET/KEY"),
        ("Resource", json!("arn:aws:s3:::b/${x}"), "`x`"),
        ("NotPrincipal", json!("*"), "only with Deny"),
        ("Principal", json!({}), "no principal"),
        (
            "Principal",
            json!({ "AWS": "arn:aws:iam:::user/*" }),
            "user/NAME",
        ),
        (
            "Condition",
            json!({ "Bool": { "aws:Other": true } }),
            "aws:Other",
        ),
        (
            "Condition",
            json!({ "Like": { "s3:prefix": "a" } }),
            "`Like`",
        ),
        (
            "Condition",
            json!({ "IpAddress": { "aws:SourceIp": "1.2.3.4/33" } }),
            "network",
        ),
    ];
    for (name, value, expected) in changes {
        let mut changed = statement("Allow", "*", "s3:*", "b");
        changed[name] = value;
        let why = parse(Holder::Bucket, changed).unwrap_err();
        assert!(why.contains(expected), "{why}");
    }
    assert!(parse(Holder::User, statement("Allow", "*", "s3:*", "b")).is_err());
    assert!(parse(Holder::User, statement("Allow", "", "kms:Decrypt", "b")).is_ok());
    let twice = br#"{"Statement":{"Effect":"Deny","Effect":"Allow","Action":"*","Resource":"*"}}"#;
    let why = Policy::parse(twice, Holder::User).unwrap_err();
    assert!(why.contains("same name"), "{why}");
    let other = parse(Holder::Bucket, statement("Deny", "*", "s3:*", "c/*")).unwrap();
    assert_eq!(other.other_bucket("b"), Some("c"));
}

#[test]
fn a_denial_is_not_taken_for_that_of_another_service() {
    for (name, value) in [
        ("Action", "s*:Get*"),
        ("Action", " s3:GetObject"),
        ("Resource", "arn:aws:S3:::b/*"),
        ("Resource", "arn:aws:s?:::b/*"),
    ] {
        let mut denial = statement("Deny", "", "s3:*", "b/*");
        denial[name] = json!(value);
        assert!(parse(Holder::User, denial).is_err(), "{value}");
    }
}

#[test]
fn a_denial_that_is_too_costly_to_check_applies() {
    let costly = format!("b/*{}z", "a".repeat(1500));
    let case = Case::of(statement("Deny", "*", "s3:*", &costly));
    assert_eq!(case.ask(OWNER, "GetObject", &"a".repeat(100)), AsUser);
    assert_eq!(case.ask(OWNER, "GetObject", &"a".repeat(3000)), Denied);
}

#[test]
fn an_unknown_action_is_refused_unless_it_is_stored() {
    let denial = |action: &str| statement("Deny", "", action, "b/*");
    for known in [
        "s3:getobject",
        "s3:PutBucketLogging",
        "s3:Other*",
        "kms:Decrypt",
    ] {
        assert!(parse(Holder::User, denial(known)).is_ok(), "{known}");
    }
    let why = parse(Holder::User, denial("s3:GetObjekt")).unwrap_err();
    assert!(why.contains("`s3:GetObjekt`"), "{why}");
    let text = json!({ "Statement": statement("Allow", "", "s3:GetObjekt", "b/*") }).to_string();
    assert!(Policy::stored(text.as_bytes(), Holder::User).statements[0].allows);
}

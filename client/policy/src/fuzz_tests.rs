//! Gives seeded random policies to the parser, and compares decisions with rules that hold for all of them.
use crate::tests::{BOB, Case, statement};
use crate::{Holder, Outcome, Policy};
use proptest::collection::vec;
use proptest::prelude::{Strategy, any};
use proptest::sample::{Index, select};
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use serde_json::{Value, json};
use std::cell::Cell;

const VALID: &str = r#"{"Version":"2012-10-17","Statement":[{"Sid":"s","Effect":"Allow","Principal":{"AWS":["*","bob"]},
    "Action":["s3:Get*"],"Resource":"arn:aws:s3:::b/*","Condition":{"StringLike":{"s3:prefix":"${aws:username}/*"},
    "NotIpAddress":{"aws:SourceIp":"10.0.0.0/8"},"DateLessThanIfExists":{"aws:CurrentTime":"2030-01-01"}}}]}"#;
const PIECES: &str = r#"|"|\|\"|\u0000|\ud800|:|,|[|]|{|}|*|?|$|${|${*}|/|é|-|0|99999999999999999999|1e999|null|Not|IfExists|ForAllValues:|arn:|::"#;

fn run<S: Strategy>(cases: S, test: impl Fn(S::Value)) {
    let config = Config {
        cases: 1024,
        failure_persistence: None,
        ..Config::default()
    };
    let mut runner =
        TestRunner::new_with_rng(config, TestRng::deterministic_rng(RngAlgorithm::ChaCha));
    let ran = runner.run(&cases, |case| {
        test(case);
        Ok(())
    });
    ran.unwrap();
}

fn text(pieces: &'static str, most: usize) -> impl Strategy<Value = String> {
    vec(select(pieces.split('|').collect::<Vec<_>>()), 0..most).prop_map(|pieces| pieces.concat())
}

#[test]
fn a_damaged_policy_is_read_or_denies_everything() {
    let (read, refused) = (Cell::new(0), Cell::new(0));
    let damage = (any::<Index>(), 0..3usize, text(PIECES, 3));
    run((vec(damage, 1..3), text(PIECES, 4)), |(damages, fact)| {
        let mut bytes = VALID.as_bytes().to_vec();
        for (place, removed, added) in damages {
            let at = place.index(bytes.len() - removed);
            bytes = [&bytes[..at], added.as_bytes(), &bytes[at + removed..]].concat();
        }
        let mut case = Case::default();
        case.bucket.policy = Some(Policy::stored(&bytes, Holder::Bucket));
        for key in ["s3:prefix", "aws:SourceIp", "aws:CurrentTime"] {
            case.facts.add(key, fact.as_str());
        }
        let outcome = case.ask(BOB, "GetObject", &fact);
        if Policy::parse(&bytes, Holder::Bucket).is_ok() {
            read.set(read.get() + 1);
        } else {
            refused.set(refused.get() + 1);
            assert_eq!(outcome, Outcome::Denied);
        }
    });
    assert!(
        read.get() > 20 && refused.get() > 20,
        "{read:?} {refused:?}"
    );
}

/// Tries every length for each `*`.
fn is_like(pattern: &[char], text: &[char]) -> bool {
    match pattern {
        [] => text.is_empty(),
        ['*', rest @ ..] => (0..=text.len()).any(|taken| is_like(rest, &text[taken..])),
        [wanted, rest @ ..] => {
            let fits = |found: &char| *wanted == '?' || wanted == found;
            text.first().is_some_and(fits) && is_like(rest, &text[1..])
        }
    }
}

#[test]
fn statements_decide_as_in_a_plain_model_in_any_order() {
    let one = (select(vec!["Allow", "Deny"]), text("a|é|/|*|*|?", 5));
    run((vec(one, 1..4), text("a|é|/|*", 5)), |(all, key)| {
        let key = format!("{key}a");
        let letters = |text: &str| text.chars().collect::<Vec<_>>();
        let applies = |effect: &str| {
            let mut of_effect = all.iter().filter(|it| it.0 == effect);
            of_effect.any(|it| is_like(&letters(&it.1), &letters(&key)))
        };
        let expected = match (applies("Deny"), applies("Allow")) {
            (true, _) => Outcome::Denied,
            (false, true) => Outcome::AsOwner,
            (false, false) => Outcome::AsUser,
        };
        let mut statements: Vec<Value> = Vec::new();
        for (effect, path) in &all {
            statements.push(statement(effect, "bob", "s3:*", &format!("b/{path}")));
        }
        for _ in 0..2 {
            let case = Case::of(json!(statements));
            assert_eq!(case.ask(BOB, "GetObject", &key), expected);
            assert_eq!(case.ask(None, "GetObject", &key), Outcome::Denied);
            statements.reverse();
        }
    });
}

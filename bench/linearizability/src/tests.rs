//! Tests the checker with small histories, and compares it with a search through all orders.
use crate::search::check_within;
use crate::{Call, Operation, Shape, check, evidence, path};
use dfs_model::{Model, Tree};
use dfs_wire::v1::mutate::Op;
use dfs_wire::{Code, Refusal, v1};

const DIRECTORY: Shape = Shape {
    kind: v1::Kind::Directory,
    size: 0,
};

fn mkdir(at: &str) -> Op {
    Op::MakeDirectory(v1::MakeDirectory {
        path: Some(path(at)),
        ..v1::MakeDirectory::default()
    })
}

fn rename(from: &str, to: &str) -> Op {
    Op::Rename(v1::Rename {
        from: Some(path(from)),
        to: Some(path(to)),
        ..v1::Rename::default()
    })
}

fn write(value: &str) -> Op {
    Op::Commit(v1::Commit {
        path: Some(path("r")),
        content: Some(v1::Content {
            size: value.len() as u64,
            inline: value.as_bytes().to_vec().into(),
            ..v1::Content::default()
        }),
        mode: v1::CommitMode::Replace as i32,
        ..v1::Commit::default()
    })
}

fn done(op: Op) -> Call {
    Call::Done(Box::new(op))
}

fn read(value: &str) -> Call {
    Call::Read(path("r"), Ok(value.as_bytes().to_vec()))
}

fn list(at: &str, names: &[&str]) -> Call {
    let entries = names.iter().map(|it| (it.as_bytes().to_vec(), DIRECTORY));
    Call::List(path(at), Ok(entries.collect()))
}

fn during(start_us: u64, end_us: u64, call: Call) -> Operation {
    Operation {
        client: "c".into(),
        start_us,
        end_us,
        hint: 0,
        call,
    }
}

fn passes(history: &[Operation]) -> bool {
    check(history, None).is_ok()
}

#[test]
fn a_read_may_miss_a_write_only_while_they_overlap() {
    let history = |start_us| {
        [
            during(0, 1, done(write("old"))),
            during(2, 5, done(write("new"))),
            during(start_us, 9, read("old")),
        ]
    };
    assert!(passes(&[]));
    assert!(passes(&history(5)));
    let violation = check(&history(6), None).unwrap_err();
    assert_eq!(
        violation.to_string(),
        "the history is not linearizable: no order explains `read /r → \"old\"` of c at 9 µs"
    );
}

/// Each directory alone has a correct history in all four cases.
#[test]
fn a_name_that_moves_between_directories_is_seen_exactly_once() {
    let history = |first: Call, second: Call| {
        [
            during(0, 1, done(mkdir("a"))),
            during(0, 1, done(mkdir("b"))),
            during(2, 3, done(mkdir("a/x"))),
            during(4, 20, done(rename("a/x", "b/x"))),
            during(5, 6, first),
            during(7, 8, second),
        ]
    };
    assert!(passes(&history(list("a", &["x"]), list("b", &["x"]))));
    assert!(passes(&history(list("b", &[]), list("a", &[]))));
    assert!(!passes(&history(list("b", &["x"]), list("a", &["x"]))));
    assert!(!passes(&history(list("a", &[]), list("b", &[]))));
}

#[test]
fn two_directories_cannot_move_into_each_other() {
    let history = |second: Call| {
        [
            during(0, 1, done(mkdir("a"))),
            during(0, 1, done(mkdir("b"))),
            during(2, 5, done(rename("a", "b/a"))),
            during(2, 5, second),
        ]
    };
    let refused = |code| Call::Refused(Box::new(rename("b", "a/b")), code);
    assert!(passes(&history(refused(Code::NotFound))));
    assert!(!passes(&history(refused(Code::Exists))));
    assert!(!passes(&history(done(rename("b", "a/b")))));
}

#[test]
fn a_change_without_an_outcome_happens_late_or_never_but_not_twice() {
    let history = |values: [&str; 3]| {
        [
            during(0, 1, done(write("old"))),
            during(2, 3, Call::Unknown(Box::new(write("new")))),
            during(4, 5, read(values[0])),
            during(6, 7, read(values[1])),
            during(8, 9, done(write("last"))),
            during(10, 11, read(values[2])),
        ]
    };
    assert!(passes(&history(["old", "old", "last"])));
    assert!(passes(&history(["old", "new", "last"])));
    assert!(passes(&history(["old", "old", "new"])));
    assert!(!passes(&history(["new", "old", "last"])));
    assert!(!passes(&history(["new", "new", "new"])));
}

#[test]
fn only_refusals_about_the_tree_are_evidence() {
    let refusal = |code| Refusal::new(code, "a", "for a test");
    let call = |code| Call::of_change(mkdir("a"), Some(&refusal(code)));
    assert!(matches!(call(Code::Exists), Some(Call::Refused(..))));
    assert!(matches!(call(Code::TimedOut), Some(Call::Unknown(_))));
    assert!(call(Code::NoSpace).is_none());
    let answer = |code| evidence::<u8>(Err(&refusal(code)));
    assert_eq!(answer(Code::NotFound), Some(Err(Code::NotFound)));
    assert_eq!(answer(Code::TimedOut), None);
}

/// Eight concurrent writes, of which the one with the lowest hint is read afterwards.
fn concurrent_writes() -> Vec<Operation> {
    let mut history = vec![during(2, 3, read("0"))];
    for hint in 0..8 {
        let operation = during(0, 1, done(write(&hint.to_string())));
        history.push(Operation { hint, ..operation });
    }
    history
}

/// There are 40,320 orders, but fewer than 1,024 different points.
#[test]
fn wrong_hints_only_cost_time() {
    assert!(check_within(&concurrent_writes(), None, 1_024).is_ok());
}

#[test]
fn a_search_that_reaches_its_limit_does_not_pass() {
    let violation = check_within(&concurrent_writes(), None, 20).unwrap_err();
    assert!(!violation.is_proved);
    assert!(violation.to_string().contains("has reached its limit"));
}

#[test]
fn good_hints_need_no_second_attempt() {
    let mut history = Vec::new();
    for round in 0..50 {
        for writer in 0..20 {
            let operation = during(4 * round, 4 * round + 1, done(write(&writer.to_string())));
            let hint = 20 * round + 19 - writer;
            history.push(Operation { hint, ..operation });
        }
        history.push(during(4 * round + 2, 4 * round + 3, read("0")));
    }
    assert!(check_within(&history, None, history.len()).is_ok());
}

#[test]
fn names_stay_text_in_the_timeline() {
    let name = "<img src=x onerror='f()'>&\"";
    let mut history = [
        during(0, 1, done(mkdir(name))),
        during(2, 3, list("", &["<script>"])),
        during(2, 9, done(mkdir("later"))),
        during(2, 9, read("<b>")),
    ];
    history[1].client = "</table><i>".into();
    let page = check(&history, None).unwrap_err().timeline();
    for markup in ["<img", "<script", "<b>", "<i>"] {
        assert!(!page.contains(markup), "{page}");
    }
    assert!(page.contains("mkdir /&lt;img src=x"), "{page}");
    assert_eq!(page.matches("</table>").count(), 1);
    for (class, rows) in [("placed", 2), ("unexplained", 1), ("open", 1)] {
        let row = format!("<tr class=\"{class}\">");
        assert_eq!(page.matches(&row).count(), rows, "{page}");
    }
}

/// Tries every order, as the definition says.
fn has_order(model: &Model, tree: &Tree, left: &[&Operation]) -> bool {
    if left.iter().all(|it| matches!(it.call, Call::Unknown(_))) {
        return true;
    }
    (0..left.len()).any(|index| {
        let mut rest = left.to_vec();
        let next = rest.remove(index);
        if rest.iter().any(|other| other.latest_us() < next.start_us) {
            return false;
        }
        match next.call.after(model, tree) {
            Some(after) => has_order(model, &after, &rest),
            None => next.call.is_seen_in(model, tree) && has_order(model, tree, &rest),
        }
    })
}

/// Returns a function that gives random numbers below its argument.
fn dice(mut random: u64) -> impl FnMut(u64) -> u64 {
    move |end| {
        random = random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (random >> 33) % end
    }
}

#[test]
fn the_verdict_is_that_of_a_search_through_all_orders() {
    let mut below = dice(1);
    let model = Model::new(0, v1::Attr::default());
    let mut verdicts = [0; 2];
    for _ in 0..1_000 {
        let mut history = Vec::new();
        for _ in 0..5 {
            let (one, other) = [("a", "b"), ("b", "a")][below(2) as usize];
            let call = match below(8) {
                0 | 1 => done(mkdir(one)),
                2 => Call::Unknown(Box::new(mkdir(one))),
                3 => Call::Unknown(Box::new(rename(one, other))),
                4 => done(rename(one, other)),
                5 => Call::Stat(path(one), Ok(DIRECTORY)),
                6 => Call::Stat(path(one), Err(Code::NotFound)),
                _ => list("", &[one]),
            };
            let (start_us, hint) = (below(8), below(8));
            let operation = during(start_us, start_us + below(6), call);
            history.push(Operation { hint, ..operation });
        }
        let all: Vec<&Operation> = history.iter().collect();
        let expected = has_order(&model, model.now(), &all);
        assert_eq!(passes(&history), expected, "{history:#?}");
        verdicts[usize::from(expected)] += 1;
    }
    assert!(verdicts.iter().all(|count| *count > 50), "{verdicts:?}");
}

/// A correct history of 24 clients, each of which renames its own directory between `a` and `b`, and of listings.
/// In two of five rounds, no rename gets an outcome, and half of them happen. Each round overlaps the next one.
fn history_with_outages(seed: u64) -> Vec<Operation> {
    const CLIENTS: u64 = 24;
    let mut below = dice(seed);
    let model = Model::new(0, v1::Attr::default());
    let (mut history, mut tree) = (Vec::new(), model.now().clone());
    let names = (0..CLIENTS).map(|client| format!("a/{client}"));
    for name in ["a".to_owned(), "b".to_owned()].into_iter().chain(names) {
        let (call, now_us) = (done(mkdir(&name)), 2 * history.len() as u64);
        tree = call.after(&model, &tree).unwrap();
        history.push(during(now_us, now_us + 1, call));
    }
    for (round, client) in (1..=5).flat_map(|round| (0..CLIENTS).map(move |it| (round, it))) {
        let (from, to) = [("a", "b"), ("b", "a")][1 - round as usize % 2];
        let op = rename(&format!("{from}/{client}"), &format!("{to}/{client}"));
        let (start_us, end_us) = (100 * round, 100 * round + 150);
        let lsn = history.len() as u64;
        let after = done(op.clone()).after(&model, &tree);
        let (call, hint, happens) = match (round % 3 == 1, &after) {
            (true, _) => (Call::Unknown(Box::new(op)), u64::MAX, below(2) == 0),
            (false, Some(_)) => (done(op), lsn, true),
            (false, None) => (Call::Refused(Box::new(op), Code::NotFound), lsn, false),
        };
        tree = after.filter(|_| happens).unwrap_or(tree);
        let mut calls = vec![(call, hint)];
        if below(12) == 0 {
            let entries = tree.list(&path(to)).unwrap().into_iter();
            let entries = entries.map(|(name, _)| (name, DIRECTORY));
            calls.push((Call::List(path(to), Ok(entries.collect())), lsn));
        }
        for (call, hint) in calls {
            let operation = during(start_us, end_us, call);
            history.push(Operation { hint, ..operation });
        }
    }
    history
}

#[test]
fn many_changes_without_an_outcome_need_few_attempts() {
    for seed in 0..5 {
        let history = history_with_outages(seed);
        let verdict = check_within(&history, None, 2 * history.len());
        assert!(verdict.is_ok(), "seed {seed}: {}", verdict.unwrap_err());
    }
}

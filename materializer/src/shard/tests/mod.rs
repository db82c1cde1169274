//! Scenarios as text. A line is an event, and the indented lines below it are the actions that the shard requests.
//!
//! Each scenario is a file in this directory. If the shard behaves differently, the test shows the complete text that
//! would be correct for the new behaviour.
mod report;
mod world;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use world::World;

/// Returns the text of the scenario with the actions that the shard requests now.
fn played(scenario: &str) -> String {
    let mut world = World::new();
    let mut now = String::new();
    for line in scenario.lines().filter(|line| !line.starts_with("  ")) {
        now += &format!("{line}\n");
        if !line.is_empty() && !line.starts_with('#') {
            world.act(line);
            for action in world.take_told() {
                now += &format!("  {action}\n");
            }
        }
    }
    now
}

macro_rules! scenarios {
    ($($name:ident)*) => {
        $(#[test]
        fn $name() {
            let scenario = include_str!(concat!(stringify!($name), ".txt"));
            let now = played(scenario);
            assert_eq!(now, scenario, "now:\n{now}");
        })*
    };
}

scenarios! {
    a_cluster_is_made_and_taken_over
    a_lane_is_lost_with_records_in_flight
    a_refusal_waits_for_an_end
    a_retry_in_another_term
    a_retry_after_its_session
    a_full_store
    a_session_expires
    a_change_follows_the_opening_of_its_session
    a_change_opens_the_session
    a_newcomer_on_an_older_format
    sessions_end_together
    a_primary_that_is_stuck_steps_down
    a_primary_stays_after_an_outage_of_the_sequencer
    a_log_that_cannot_be_read
    a_shard_without_control
}

#[test]
fn ids_are_skipped_once_even_if_another_record_follows_the_promotion_first() {
    let takeover = "node 2 takes the shard\ncut";
    let said = played(&format!(
        "the log is followed\nlane 1 is open\ncut\nnode 2 joins\nwait 100 ms\ncut\n{takeover}\n\
         the last record is promoted\nnode 2 is given shard 1\ncut\n\
         node 2 is gone\nwait 100 ms\nlane 2 is open\ncut\n{takeover}\nwait 100 ms\nlane 3 is open"
    ));
    assert!(
        said.contains("lane 2: TermStarted, SessionOpened"),
        "{said}"
    );
    assert!(said.contains("lane 3: TermStarted\n"), "{said}");
}

/// FOLD-T2: it would give the ids of lost records again.
#[test]
fn no_other_shard_gets_a_term_between_a_promotion_and_the_skip_of_ids() {
    let takeover = "node 2 takes the shard\ncut\nwait 100 ms";
    let promoted = format!(
        "the log is followed\nlane 1 is open\ncut\nnode 2 joins\nwait 100 ms\ncut\n{takeover}\n\
         the last record is promoted\na shard is split off\ncut\nwait 100 ms"
    );
    let claims = |scenario: &str| played(scenario).contains("open a lane: OtherShard");
    assert!(!claims(&promoted));
    assert!(claims(&format!("{promoted}\n{takeover}")));
}

/// An event that can happen to a shard.
#[derive(Clone, Debug)]
enum Event {
    Line(&'static str),
    Mutate(String),
    OpenLane,
    LoseLane,
}

/// The most frequent events.
const OFTEN: [&str; 4] = [
    "cut",
    "wait 100 ms",
    "the end is heard",
    "anna opens a session",
];
const SELDOM: [&str; 12] = [
    "cut 1",
    "wait 3 s",
    "the end is heard, 1 records ahead",
    "node 2 takes the shard",
    "node 2 is gone",
    "node 2 joins",
    "the store is full",
    "the store has room",
    "the window is full",
    "the window is open",
    "anna keeps the session",
    "the log is followed",
];

fn event() -> impl Strategy<Value = Event> {
    let names = select(vec!["makes a", "makes b", "makes b/c", "removes a"]);
    let mutate = (0..3, 1..4, 1..4, names).prop_map(|(slot, seq, attempt, what)| {
        Event::Mutate(format!("anna {slot}/{seq}/{attempt} {what}"))
    });
    let names = select(vec!["a", "b", "b/c"]);
    let newcomer = (0..2, 1..3, 1..4, names).prop_map(|(slot, seq, attempt, name)| {
        Event::Mutate(format!("newcomer bert {slot}/{seq}/{attempt} makes {name}"))
    });
    prop_oneof![
        8 => select(OFTEN.to_vec()).prop_map(Event::Line),
        2 => select(SELDOM.to_vec()).prop_map(Event::Line),
        8 => mutate,
        4 => newcomer,
        2 => Just(Event::OpenLane),
        1 => Just(Event::LoseLane),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    /// Events happen in any order. Each request is answered and takes effect at most once, every change that was
    /// acknowledged is folded, and nothing is appended to a closed lane.
    #[test]
    fn every_request_is_answered_and_takes_effect_once(
        format in 3..5,
        events in vec(event(), 1..60),
    ) {
        let mut world = World::new();
        world.act(&format!("all understand format {format}"));
        let begin = ["the log is followed", "lane 1 is open", "cut", "node 2 joins", "wait 100 ms"];
        let session = ["anna opens a session", "cut"];
        begin.iter().chain(&session).for_each(|line| world.act(line));
        for event in &events {
            match event {
                Event::Line(line) => world.act(line),
                Event::Mutate(line) => world.act(line),
                Event::OpenLane => world.open_lane(),
                Event::LoseLane => world.lose_lane(),
            }
        }
        world.act("wait 61 s"); // longer than any deadline
        prop_assert_eq!(world.unanswered, 0, "{:?}", world.take_told());
    }
}

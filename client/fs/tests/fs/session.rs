//! Tests that a mutation is applied exactly once, even if requests and answers are lost or repeated (FS-F1).

use std::collections::BTreeMap;
use std::time::Duration;

use dfs_fs::{Address, AppendOptions, Code, Fs, FsConfig, Refusal, When, WriteOptions, source_of};
use dfs_wire::v1::{FileLock, LockMode};
use futures::future::join_all;

use crate::fake::{Chance, Cluster, Fate, LEASE_US};

fn log_path() -> Address {
    Address::new("/log").unwrap()
}

async fn make_log(fs: &Fs) {
    fs.write(&log_path(), source_of(""), WriteOptions::default())
        .await
        .unwrap();
}

/// Appends `<number>` in a form that cannot be mistaken.
async fn append(fs: &Fs, number: usize) -> Result<u64, Refusal> {
    let line = format!("<{number}>");
    let appended = fs
        .append(&log_path(), source_of(line), AppendOptions::default())
        .await;
    appended.map(|committed| committed.lsn)
}

async fn times(fs: &Fs, number: usize) -> usize {
    let all = fs
        .read(&log_path(), When::Head, None)
        .await
        .unwrap()
        .collect()
        .await
        .unwrap();
    String::from_utf8_lossy(&all)
        .matches(&format!("<{number}>"))
        .count()
}

#[tokio::test(start_paused = true)]
async fn no_append_is_lost_or_doubled_by_drops_delays_doubles_and_broken_streams() {
    let mut seen = BTreeMap::<String, usize>::new();
    for seed in 0..40 {
        let cluster = Cluster::new();
        let fs = cluster.fs().await;
        make_log(&fs).await;
        cluster.state.lock().chance = Some(Chance::new(seed));
        let appends = join_all((0..100).map(|number| append(&fs, number)));
        let fail_over = async {
            fs.env().sleep(Duration::from_millis(700 + 50 * seed)).await;
            cluster.fail_over();
        };
        let (outcomes, ()) = futures::join!(appends, fail_over);
        cluster.state.lock().chance = None;
        fs.env().sleep(Duration::from_secs(20)).await; // the late ones have arrived
        for (number, outcome) in outcomes.into_iter().enumerate() {
            let times = times(&fs, number).await;
            let code = outcome
                .as_ref()
                .map_or_else(|e| format!("{:?}", e.code()), |_| "Ok".into());
            *seen.entry(code).or_default() += 1;
            match outcome {
                Ok(_) => assert_eq!(times, 1, "seed {seed}: {number} was acknowledged"),
                Err(e) if e.code() == Code::TimedOut => {
                    assert!(times <= 1, "seed {seed}: {number}")
                }
                Err(e) => assert_eq!(times, 0, "seed {seed}: {number} was refused: {e:?}"),
            }
        }
        assert!(
            !cluster.state.lock().slots.sent_twice,
            "every send is a new attempt"
        );
    }
    assert!(seen["Ok"] > 3900, "{seen:?}");
}

/// The change that opens the session is done once, too.
#[tokio::test(start_paused = true)]
async fn no_first_change_is_lost_or_doubled() {
    let mut acknowledged = 0;
    for seed in 0..200 {
        let cluster = Cluster::new();
        cluster.state.lock().takes_newcomers = true;
        make_log(&cluster.fs().await).await;
        cluster.state.lock().chance = Some(Chance::new(seed));
        let clients = join_all((0..4).map(|_| cluster.fs())).await;
        let appends = join_all(
            clients
                .iter()
                .zip(0..)
                .map(|(fs, number)| append(fs, number)),
        );
        let fail_over = async {
            let ms = Duration::from_millis(20 * seed);
            cluster.env.sleep(ms).await;
            cluster.fail_over();
        };
        let (outcomes, ()) = futures::join!(appends, fail_over);
        cluster.state.lock().chance = None;
        cluster.env.sleep(Duration::from_secs(20)).await; // the late ones have arrived
        for ((fs, number), outcome) in clients.iter().zip(0..).zip(outcomes) {
            let times = times(fs, number).await;
            match outcome {
                Ok(_) => assert_eq!(times, 1, "seed {seed}: {number} was acknowledged"),
                Err(e) if e.code() == Code::TimedOut => assert!(times <= 1, "seed {seed}"),
                Err(e) => assert_eq!(times, 0, "seed {seed}: {number} was refused: {e:?}"),
            }
            acknowledged += times;
        }
        let state = cluster.state.lock();
        assert!(!state.slots.sent_twice, "every send is a new attempt");
        let sessions = state.slots.last_session;
        assert!(sessions <= 5, "seed {seed}: one for each client");
    }
    assert!(acknowledged > 750, "{acknowledged}");
}

/// Later changes are in the same session.
#[tokio::test(start_paused = true)]
async fn the_first_change_opens_the_session() {
    let cluster = Cluster::new();
    cluster.state.lock().takes_newcomers = true;
    let fs = cluster.fs().await;
    make_log(&fs).await;
    let messages = cluster.state.lock().messages;
    assert!(
        messages <= 2,
        "the first may go to the other one, which names the primary"
    );
    append(&fs, 1).await.unwrap();
    fs.env().sleep(Duration::from_micros(LEASE_US)).await;
    let large = vec![7; 100_000];
    let at = Address::new("/large").unwrap();
    fs.write(&at, source_of(large), WriteOptions::default())
        .await
        .unwrap();
    assert_eq!(cluster.state.lock().slots.last_session, 1);
    assert_eq!(cluster.count("open"), 0);
    assert!(cluster.state.lock().slots.kept > 0, "it is kept alive");
}

/// Clients read from any member, and send changes to the primary, without being refused by another one first.
#[tokio::test(start_paused = true)]
async fn the_first_request_to_change_something_goes_to_the_listed_primary() {
    for takes_newcomers in [true, false] {
        let cluster = Cluster::new();
        {
            let mut state = cluster.state.lock();
            (state.primary, state.lists_primary) = (1, true);
            state.takes_newcomers = takes_newcomers;
        }
        make_log(&cluster.fs().await).await;
        for number in 0..16 {
            append(&cluster.fs().await, number).await.unwrap();
        }
        let opened = if takes_newcomers { 0 } else { 17 };
        assert_eq!(
            (cluster.count("mutate"), cluster.count("open")),
            (17, opened)
        );
        // A list that is out of date costs an attempt, and no more.
        let fs = cluster.fs().await;
        cluster.fail_over();
        append(&fs, 16).await.unwrap();
        assert_eq!(times(&fs, 16).await, 1);
    }
}

/// FOLD-S1: a replica refused the first attempt, so nothing has happened when the primary opens no session by a change.
#[tokio::test(start_paused = true)]
async fn a_first_change_that_opens_no_session_is_repeated_in_an_open_one() {
    let cluster = Cluster::new();
    cluster.state.lock().takes_newcomers = true;
    make_log(&cluster.fs().await).await;
    cluster.state.lock().forgotten_lsn = u64::MAX;
    let fs = cluster.fs().await;
    cluster.fates(&[Fate::Refuse(Code::Moved)]);
    append(&fs, 1).await.unwrap();
    assert_eq!(times(&fs, 1).await, 1);
    assert_eq!(cluster.count("open"), 1);
}

/// FOLD-S1: its first change names an LSN that is as new as its last read.
#[tokio::test(start_paused = true)]
async fn a_client_that_has_only_read_for_long_opens_its_session_by_a_change() {
    let cluster = Cluster::new();
    cluster.state.lock().takes_newcomers = true;
    let (reader, writer) = (cluster.fs().await, cluster.fs().await);
    make_log(&writer).await;
    append(&writer, 1).await.unwrap();
    assert_eq!(times(&reader, 1).await, 1);
    {
        let mut state = cluster.state.lock();
        state.forgotten_lsn = state.namespace.lsn;
    }
    append(&reader, 2).await.unwrap();
    assert_eq!(times(&reader, 2).await, 1);
    assert_eq!(cluster.count("open"), 0);
}

/// FOLD-S1: a file that the first change holds would end with the session.
#[tokio::test(start_paused = true)]
async fn a_session_is_kept_alive_when_the_answer_that_names_it_is_lost() {
    let cluster = Cluster::new();
    cluster.state.lock().takes_newcomers = true;
    make_log(&cluster.fs().await).await;
    let fs = cluster.fs().await;
    let kept = cluster.state.lock().slots.kept;
    cluster.fates(&[Fate::DropAnswer; 2]); // one of them reaches the primary
    append(&fs, 1).await.unwrap();
    assert_eq!(times(&fs, 1).await, 1);
    fs.env().sleep(Duration::from_micros(LEASE_US)).await;
    assert_eq!(cluster.count("open"), 1, "it asks which session it has");
    assert_eq!(cluster.state.lock().slots.last_session, 2);
    assert!(cluster.state.lock().slots.kept > kept);
}

/// Success counts from any attempt: the first one's answer comes while the second is lost.
#[tokio::test(start_paused = true)]
async fn the_late_answer_of_an_earlier_attempt_counts() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    make_log(&fs).await;
    cluster.fates(&[Fate::DelayAnswer(4_000), Fate::Drop]);
    append(&fs, 1).await.unwrap();
    assert_eq!(times(&fs, 1).await, 1);
}

/// A refusal counts only from the last attempt: the first one's comes after the second was sent.
#[tokio::test(start_paused = true)]
async fn the_late_refusal_of_an_earlier_attempt_does_not() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    cluster.fates(&[Fate::DelayAnswer(3_200), Fate::Delay(1_000)]);
    let appending = append(&fs, 1);
    let making = async {
        fs.env().sleep(Duration::from_millis(3_100)).await;
        let node = cluster.state.lock().namespace.nodes[&Vec::new()].clone();
        cluster
            .state
            .lock()
            .namespace
            .nodes
            .insert(b"log".to_vec(), node);
    };
    let (appended, ()) = futures::join!(appending, making);
    appended.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_attempt_that_hangs_while_it_connects_does_not_block_the_next_one() {
    let cluster = Cluster::new();
    let (fs, at) = (cluster.fs().await, log_path());
    fs.session().await.unwrap();
    // The stream ends after its request was dropped, so the next mutation opens the new one.
    cluster.fates(&[Fate::Break]);
    let mut dropped = Box::pin(fs.mkdir(&at, None, false));
    assert!(futures::poll!(&mut dropped).is_pending());
    cluster.env.sleep(Duration::from_millis(10)).await;
    drop(dropped);
    cluster.state.lock().next_connection_hangs = true;
    fs.mkdir(&at, None, false).await.unwrap();
    assert!(cluster.state.lock().fates.is_empty());
    assert!(!cluster.state.lock().next_connection_hangs);
}

#[tokio::test(start_paused = true)]
async fn requests_that_wait_for_one_stream_share_the_refusal_of_their_credentials() {
    let cluster = Cluster::new();
    cluster.state.lock().refuses_sign_in = true;
    let (fs, root, began) = (cluster.fs().await, Address::root(0), cluster.env.now());
    let reads = join_all((0..20).map(|_| fs.stat(&root, When::Head)));
    for read in reads.await {
        assert!(read.is_err_and(|it| it.is_of_sign_in()));
    }
    assert!(cluster.env.now() - began < Duration::from_secs(2));
    cluster.state.lock().refuses_sign_in = false;
    fs.stat(&root, When::Head).await.unwrap();
}

/// The session of this client exists, but the one under which the extents were stored has ended. Only the caller that
/// has the bytes can store them again.
#[tokio::test(start_paused = true)]
async fn a_session_gone_that_is_not_the_own_one_ends_the_mutation() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    make_log(&fs).await;
    cluster.fates(&[Fate::Refuse(Code::SessionGone)]);
    let refusal = append(&fs, 1).await.unwrap_err();
    assert_eq!(refusal.code(), Code::SessionGone);
    assert_eq!(times(&fs, 1).await, 0);
}

/// A refused connection, or a node that cannot read the log, says nothing about an earlier attempt.
#[tokio::test(start_paused = true)]
async fn a_refusal_before_the_slot_leaves_an_unanswered_attempt_unknown() {
    for code in [Code::Mismatch, Code::Lost, Code::Corrupt, Code::LogWentBack] {
        let cluster = Cluster::new();
        let fs = cluster.fs().await;
        make_log(&fs).await;
        cluster.fates(&[Fate::Refuse(code), Fate::DropAnswer, Fate::Refuse(code)]);
        assert_eq!(append(&fs, 1).await.unwrap_err().code(), code);
        assert_eq!(append(&fs, 1).await.unwrap_err().code(), Code::TimedOut);
        assert_eq!(times(&fs, 1).await, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn what_cannot_be_known_is_said_with_what_to_do() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    make_log(&fs).await;
    cluster.fates(&[Fate::DropAnswer; 100]);
    let refusal = append(&fs, 1).await.unwrap_err();
    assert_eq!(refusal.code(), Code::TimedOut);
    assert!(
        refusal.get().advice.contains("before you repeat it"),
        "{}",
        refusal.get().advice
    );
    assert!(!refusal.get().not_done);
    cluster.state.lock().fates.clear();
    append(&fs, 2).await.unwrap();
    assert_eq!((times(&fs, 1).await, times(&fs, 2).await), (1, 1));
}

/// All attempts were answered with a refusal: then it is known that nothing happened.
#[tokio::test(start_paused = true)]
async fn what_is_refused_until_the_end_is_refused() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    make_log(&fs).await;
    cluster.fates(&[Fate::Refuse(Code::Busy); 1000]);
    let refusal = append(&fs, 1).await.unwrap_err();
    assert_eq!(refusal.code(), Code::Busy);
    assert!(refusal.get().not_done);
}

#[tokio::test(start_paused = true)]
async fn a_full_cluster_is_said_at_once() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    make_log(&fs).await;
    cluster.fates(&[Fate::Refuse(Code::NoSpace)]);
    let begun = fs.env().now();
    assert_eq!(append(&fs, 1).await.unwrap_err().code(), Code::NoSpace);
    assert!(fs.env().now() - begun < Duration::from_secs(1));
}

/// If a session was refused, the next mutation asks for it again.
#[tokio::test(start_paused = true)]
async fn a_refused_session_is_not_refused_for_ever() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    cluster.state.lock().full = true;
    let at = log_path();
    let write = || fs.write(&at, source_of(""), WriteOptions::default());
    assert_eq!(write().await.unwrap_err().code(), Code::NoSpace);
    cluster.state.lock().full = false;
    write().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn moved_goes_to_the_new_primary_under_its_term() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    make_log(&fs).await;
    for number in 0..6 {
        cluster.fail_over();
        append(&fs, number).await.unwrap();
        assert_eq!(times(&fs, number).await, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_primary_that_misses_one_request_is_not_left_for_a_silent_replica() {
    let cluster = Cluster::new();
    cluster.state.lock().lists_primary = true;
    let fs = cluster.fs().await;
    fs.session().await.unwrap();
    {
        let mut state = cluster.state.lock();
        let replica = 1 - state.primary;
        state.silent[replica] = true;
        state.fates.push_back(Fate::Drop);
    }
    let begun = cluster.env.now();
    fs.mkdir(&Address::new("/new").unwrap(), None, false)
        .await
        .unwrap();
    let (took, attempt) = (cluster.env.now() - begun, fs.config().attempt_timeout);
    assert!((attempt..attempt * 3 / 2).contains(&took), "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn a_primary_that_falls_silent_is_left_for_the_next() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    make_log(&fs).await;
    fs.session().await.unwrap();
    let silent = cluster.state.lock().primary;
    cluster.state.lock().silent[silent] = true;
    cluster.fail_over();
    let (begun, other) = (cluster.env.now(), Address::new("/other").unwrap());
    fs.mkdir(&other, None, false).await.unwrap();
    let (took, attempt) = (cluster.env.now() - begun, fs.config().attempt_timeout);
    assert!(took < attempt * 3 / 2, "it was asked twice: {took:?}");
    append(&fs, 1).await.unwrap();
    assert_eq!(times(&fs, 1).await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_renewal_at_a_silent_primary_does_not_prolong_the_pause() {
    // The renewal is due at another moment of the first attempt in each round.
    for second in 0..30 {
        let cluster = Cluster::new();
        cluster.state.lock().lists_primary = true;
        let fs = cluster.fs().await;
        fs.session().await.unwrap();
        cluster
            .env
            .sleep(Duration::from_millis(second * 1000 + 500))
            .await;
        let silent = cluster.state.lock().primary;
        cluster.state.lock().silent[silent] = true;
        cluster.fail_over();
        let (begun, new) = (cluster.env.now(), Address::new("/new").unwrap());
        fs.mkdir(&new, None, false).await.unwrap();
        let (took, attempt) = (cluster.env.now() - begun, fs.config().attempt_timeout);
        assert!(took < attempt * 5 / 4, "{took:?} in round {second}");
    }
}

/// FOLD-S1: on the first attempt nothing can have happened.
#[tokio::test(start_paused = true)]
async fn a_session_that_is_gone_is_replaced() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    make_log(&fs).await;
    cluster.fates(&[Fate::ForgetSession]);
    append(&fs, 1).await.unwrap();
    assert_eq!(times(&fs, 1).await, 1);
    assert_eq!(cluster.state.lock().slots.last_session, 2);
}

/// FOLD-N8: the change is not repeated in the next session.
#[tokio::test(start_paused = true)]
async fn a_change_that_is_bound_to_an_ended_session_is_refused() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    make_log(&fs).await;
    let session = fs.session().await.unwrap();
    let bound = fs.in_session(session);
    append(&bound, 1).await.unwrap();
    assert!(!fs.has_session_ended(session));
    cluster.fates(&[Fate::ForgetSession]);
    for number in [2, 3] {
        let refusal = append(&bound, number).await.unwrap_err();
        assert_eq!(refusal.code(), Code::SessionGone);
        assert_eq!(times(&fs, number).await, 0);
    }
    fs.session_ended(session).await;
    append(&fs, 4).await.unwrap();
    assert_ne!(fs.session().await.unwrap(), session);
}

/// FOLD-S1: on a later one the outcome is unknown.
#[tokio::test(start_paused = true)]
async fn a_session_that_is_gone_on_a_later_attempt_leaves_the_outcome_unknown() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    make_log(&fs).await;
    cluster.fates(&[Fate::DropAnswer, Fate::ForgetSession]);
    assert_eq!(append(&fs, 1).await.unwrap_err().code(), Code::TimedOut);
    assert_eq!(times(&fs, 1).await, 1);
}

#[tokio::test(start_paused = true)]
async fn at_most_as_many_mutations_as_slots_are_in_flight() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    make_log(&fs).await;
    cluster.state.lock().mutation_takes_us = 1000;
    let appended = join_all((0..500).map(|number| append(&fs, number))).await;
    assert!(appended.iter().all(Result::is_ok));
    assert_eq!(cluster.state.lock().mutating_most, 64);
}

#[tokio::test(start_paused = true)]
async fn the_session_opens_late_lives_on_and_is_closed() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    fs.stat(&Address::root(0), When::Head).await.unwrap();
    assert_eq!(
        cluster.state.lock().slots.last_session,
        0,
        "reads need no session"
    );
    make_log(&fs).await;
    fs.env().sleep(Duration::from_micros(10 * LEASE_US)).await;
    assert!(
        cluster.state.lock().slots.kept >= 20,
        "three times in every lease"
    );
    append(&fs, 1).await.unwrap();
    assert_eq!(cluster.state.lock().slots.last_session, 1);
    fs.close().await.unwrap();
    assert!(cluster.state.lock().slots.open.is_empty());
}

#[tokio::test(start_paused = true)]
async fn requests_that_wait_share_a_message() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    let root = Address::root(0);
    let stats = join_all((0..1000).map(|_| fs.stat(&root, When::Head))).await;
    assert!(stats.iter().all(Result::is_ok));
    let messages = cluster.state.lock().messages;
    assert!(messages < 50, "{messages} messages for 1,000 requests");
}

/// The second time-out must not lead back to the silent materializer.
#[tokio::test(start_paused = true)]
async fn reads_that_time_out_together_go_to_the_same_other_materializer() {
    for silent in [0, 1] {
        let cluster = Cluster::new();
        cluster.state.lock().silent[silent] = true;
        let (fs, root) = (cluster.fs().await, Address::root(0));
        let begun = fs.env().now();
        for _ in 0..3 {
            let reads = (0..2).map(|_| Box::pin(fs.stat(&root, When::Head)));
            futures::future::try_join_all(reads).await.unwrap();
        }
        let waited = fs.env().now() - begun;
        assert!(
            waited < 2 * FsConfig::default().attempt_timeout,
            "{waited:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_goes_elsewhere_when_one_is_silent_and_ends_when_both_are() {
    for silent in [0, 1] {
        let cluster = Cluster::new();
        cluster.state.lock().silent[silent] = true;
        let fs = cluster.fs().await;
        fs.stat(&Address::root(0), When::Head).await.unwrap();
        cluster.state.lock().silent = [true, true];
        let config = FsConfig::default();
        let begun = fs.env().now();
        let refusal = fs.stat(&Address::root(0), When::Head).await.unwrap_err();
        assert_eq!(refusal.code(), Code::Unavailable);
        let waited = fs.env().now() - begun;
        assert!(
            waited <= config.timeout + Duration::from_secs(1),
            "{waited:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_accepts_a_late_answer_and_asks_each_replica_once() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    cluster.state.lock().next_connection_hangs = true;
    cluster.state.lock().fate_of_reads = Some(Fate::DelayAnswer(14_000));
    fs.stat(&Address::root(0), When::Head).await.unwrap();
    assert_eq!(cluster.count("stat"), 2);
}

#[tokio::test(start_paused = true)]
async fn a_late_loss_does_not_end_a_read_that_another_replica_answers() {
    for ill in [0, 1] {
        let cluster = Cluster::new();
        let fs = cluster.fs().await;
        cluster.state.lock().ill[ill] = Some(Code::Lost);
        cluster.state.lock().fate_of_reads = Some(Fate::DelayAnswer(4_000));
        for _ in 0..4 {
            fs.stat(&Address::root(0), When::Head).await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn what_one_replica_has_lost_another_may_have() {
    for ill in [0, 1] {
        let cluster = Cluster::new();
        cluster.state.lock().ill[ill] = Some(Code::Lost);
        let fs = cluster.fs().await;
        let file = Address::new("/f").unwrap();
        let bytes = dfs_fs::source_of("bytes");
        fs.write(&file, bytes, Default::default()).await.unwrap();
        for _ in 0..4 {
            fs.stat(&Address::root(0), When::Head).await.unwrap();
        }
        cluster.state.lock().ill = [Some(Code::Lost); 2];
        let begun = fs.env().now();
        let refusal = fs.stat(&Address::root(0), When::Head).await.unwrap_err();
        assert_eq!(refusal.code(), Code::Lost, "both were asked");
        assert!(fs.env().now() - begun < Duration::from_secs(2));
        // Refused for a file on the way; whether that is a link cannot be found out.
        let below = file.join("below").unwrap();
        let refused = fs.mkdir(&below, None, false).await;
        assert_eq!(refused.unwrap_err().code(), Code::Lost);
    }
}

#[tokio::test(start_paused = true)]
async fn a_patient_read_goes_elsewhere_too() {
    for ill in [0, 1] {
        let cluster = Cluster::new();
        cluster.state.lock().ill[ill] = Some(Code::Unavailable);
        let fs = cluster.fs().await;
        let begun = fs.env().now();
        for _ in 0..4 {
            fs.digest(Some(1)).await.unwrap();
        }
        assert!(fs.env().now() - begun < Duration::from_secs(4));
    }
}

#[tokio::test(start_paused = true)]
async fn a_delayed_lock_does_not_take_effect_after_its_unlock() {
    let cluster = Cluster::new();
    let config = FsConfig {
        timeout: Duration::from_secs(1),
        ..FsConfig::default()
    };
    let (fs, at) = (cluster.fs_with(config).await, log_path());
    make_log(&fs).await;
    let inode = fs.stat(&at, When::Head).await.unwrap().value.inode;
    let lock = FileLock {
        mode: LockMode::Exclusive as i32,
        end: u64::MAX,
        ..FileLock::default()
    };
    // The unlock can reuse the slot of only one of them.
    cluster.fates(&[Fate::Delay(5000), Fate::Delay(5000)]);
    for locked in join_all([fs.try_lock(&at, lock), fs.try_lock(&at, lock)]).await {
        assert_eq!(locked.unwrap_err().code(), Code::TimedOut);
    }
    fs.unlock(at.tree(), inode, lock).await.unwrap();
    let mutations = cluster.state.lock().namespace.mutations;
    cluster.env.sleep(Duration::from_secs(10)).await;
    assert_eq!(cluster.state.lock().namespace.mutations, mutations);
}

#[tokio::test(start_paused = true)]
async fn unanswered_locks_wait_for_a_silent_primary_only_once() {
    let cluster = Cluster::new();
    let fs = cluster.fs().await;
    fs.session().await.unwrap();
    let silent = cluster.state.lock().primary;
    cluster.state.lock().silent[silent] = true;
    let unlock = |inode: u64| fs.unlock(log_path().tree(), inode, FileLock::default());
    let unanswered = join_all((100..112).map(unlock));
    let dropped = cluster.env.timeout(Duration::from_secs(1), unanswered);
    assert!(dropped.await.is_err());
    cluster.fail_over();
    unlock(100).await.unwrap();
}

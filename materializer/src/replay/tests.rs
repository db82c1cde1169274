//! Tests replays against the state of a planner that has folded the same frames, and the first record of a restore.
use super::{FrameAt, Namer, Replay, State, extents_of};
use crate::alone::{Alone, inline, make, op, owner, put};
use crate::plan::control::{self, DigestAt};
use crate::plan::lineage::first_record;
use crate::state;
use crate::view::{Keyspace, dump};
use bytes::Bytes;
use dfs_env::Env;
use dfs_wire::format::FORMAT;
use dfs_wire::v1::access_changed::Fact;
use dfs_wire::v1::mutation::Kind;
use dfs_wire::{Code, v1};
use futures::{StreamExt, stream};

fn frames(alone: &Alone) -> Vec<FrameAt> {
    let frames = alone.frames.iter().map(|it| FrameAt {
        first_lsn: it.first_lsn,
        cut_seq: it.cut_seq,
        log_time_us: it.log_time_us,
        frame: it.frame.clone(),
    });
    frames.collect()
}

fn replayed(frames: &[FrameAt]) -> Replay {
    let mut replay = Replay::new(None).unwrap();
    for frame in frames {
        replay.fold(frame).unwrap();
    }
    replay
}

fn paths(state: &State, lsn: u64) -> Vec<String> {
    let walk = state.walk(&v1::Path::default(), lsn).unwrap();
    let paths = walk.map(|walked| String::from_utf8(walked.unwrap().path).unwrap());
    paths.collect()
}

/// Writes a file with the extents that have these counters, and returns the LSN.
fn write(alone: &mut Alone, at: &str, counters: std::ops::Range<u64>) -> u64 {
    let extents: Vec<_> = counters.map(|it| alone.extent(it, 100)).collect();
    let content = v1::Content {
        size: 100 * extents.len() as u64,
        extents,
        ..v1::Content::default()
    };
    alone.act_in_session(put(at, content)).unwrap();
    alone.next_lsn - 1
}

fn counters(extents: impl IntoIterator<Item = v1::ExtentRef>) -> Vec<u64> {
    let counters = extents.into_iter().map(|it| it.extent.unwrap().counter);
    let mut counters: Vec<u64> = counters.collect();
    counters.sort_unstable();
    counters
}

#[test]
fn every_lsn_inside_a_frame_has_the_state_of_its_own_frame() {
    let (mut together, mut single) = (Alone::in_format(FORMAT), Alone::in_format(FORMAT));
    let mut digests = Vec::new();
    for name in ["a", "b", "c"] {
        let planned = together.plan(&op(make(name)), None, None).unwrap();
        together.fly(planned);
        single.act(make(name)).unwrap();
        digests.push(single.snapshot().stamp.digest);
    }
    together.land_all();
    let all = frames(&together);
    let (last, before) = all.split_last().unwrap();
    assert_eq!(last.frame.header.count, 3);
    let mut replay = replayed(before);
    for (nth, lsn) in (last.first_lsn..=last.last_lsn()).enumerate() {
        let state = replay.state_within(last, lsn).unwrap();
        assert_eq!(
            (state.stamp().lsn, state.stamp().digest),
            (lsn, digests[nth])
        );
        assert_eq!(paths(&state, lsn), ["", "a", "b", "c"][..nth + 2]);
    }
    assert!(replay.state_within(last, last.last_lsn() + 1).is_err());
    replay.fold(last).unwrap();
    replay.fold(last).unwrap();
    assert_eq!(
        dump(replay.state().unwrap().snapshot()),
        dump(together.snapshot())
    );
}

#[tokio::test]
async fn a_snapshot_and_the_frames_after_it_give_the_state_with_its_extents() {
    let mut alone = Alone::in_format(FORMAT);
    alone.act(make("d/e")).unwrap();
    write(&mut alone, "d/gone", 1..2);
    let floor = write(&mut alone, "d/gone", 2..3);
    let (base, based) = (
        replayed(&frames(&alone)).state().unwrap(),
        alone.frames.len(),
    );
    write(&mut alone, "d/gone", 3..4);
    write(&mut alone, "large", 4..200);
    alone.act(put("d/e/small", inline(b"small"))).unwrap();
    let moved = control::floor_moved(&alone.context(), floor);
    alone.fly(moved);
    alone.land_all();

    let (env, dir) = (Env::real(), tempfile::tempdir().unwrap());
    let parts: Vec<_> = base.snapshot_parts().collect();
    let cut = stream::iter(parts[..parts.len() - 1].to_vec()).boxed();
    let refused = Replay::load(&env, Some(dir.path().into()), cut).await.err();
    assert_eq!(refused.unwrap().code(), Code::Corrupt);
    let loaded = Replay::load(&env, Some(dir.path().into()), stream::iter(parts).boxed());
    let mut replay = loaded.await.unwrap();
    let mut brought = Vec::new();
    for frame in &frames(&alone)[based..] {
        replay.fold(frame).unwrap();
        brought.extend(extents_of(frame).unwrap());
    }
    let state = replay.state().unwrap();
    assert_eq!(state.stamp(), alone.snapshot().stamp);
    assert!(brought.iter().all(|extent| extent.group == 0));
    assert_eq!(counters(brought), Vec::from_iter(3..200));
    let needed: Vec<_> = state.extents().unwrap().map(Result::unwrap).collect();
    assert!(needed.contains(&alone.extent(2, 100)), "the floor needs it");
    assert_eq!(counters(needed), Vec::from_iter(2..200));

    assert_eq!(paths(&state, floor), ["", "d", "d/e", "d/gone"]);
    let walk = state.walk(&v1::Path::default(), state.stamp().lsn).unwrap();
    let contents: Vec<_> = walk.filter_map(|it| it.unwrap().entry.content).collect();
    assert_eq!(
        (&contents[0].inline[..], contents[2].extents.len()),
        (&b"small"[..], 196)
    );
}

/// FOLD-X4c
#[tokio::test]
async fn a_state_from_a_snapshot_of_an_older_build_is_checked() {
    let mut alone = Alone::in_format(FORMAT);
    alone.act(make("d")).unwrap();
    let parts = |replay: &Replay| State::new(replay.store().snapshot()).snapshot_parts();
    let mut older = replayed(&frames(&alone));
    older.state().unwrap();
    let sum = Bytes::from_static(&[state::keys::letter::ROW_SUM]);
    older
        .store()
        .forget(vec![(Keyspace::Control, sum)])
        .unwrap();

    let snapshot = stream::iter(Vec::from_iter(parts(&older))).boxed();
    let loaded = Replay::load(&Env::real(), None, snapshot).await.unwrap();
    assert!(parts(&loaded).all(|part| part.is_ok()));
    let (space, key, _) = dump(alone.snapshot()).remove(0);
    loaded.store().forget(vec![(space, key)]).unwrap();
    let refusal = parts(&loaded).find_map(Result::err).unwrap();
    assert_eq!(refusal.code(), Code::Corrupt);
}

#[test]
fn changes_behind_a_hole_have_the_paths_that_can_be_known() {
    let mut alone = Alone::in_format(FORMAT);
    alone.act(make("old")).unwrap();
    let state = replayed(&frames(&alone)).state().unwrap();
    alone.act(make("hidden")).unwrap();
    let (hidden, behind) = (alone.stat("hidden").unwrap().inode, alone.frames.len());
    alone.act(make("old/new")).unwrap();
    alone.act(put("old/new/f", inline(b"f"))).unwrap();
    alone.act(put("hidden/g", inline(b"g"))).unwrap();
    let (mut namer, mut named) = (Namer::new(state), Vec::new());
    for frame in &frames(&alone)[behind..] {
        let changes = namer.changes(frame).unwrap().into_iter();
        named.extend(changes.map(|change| String::from_utf8(change.path).unwrap()));
    }
    let unknown = format!("inode {hidden}/g");
    assert_eq!(named, ["/old/new", "/old/new/f", unknown.as_str()]);
}

#[test]
fn the_first_record_of_a_restore_ends_what_belonged_to_the_former_cluster() {
    let mut alone = Alone::in_format(FORMAT);
    let common = alone.snapshot().stamp;
    let key = v1::AccessKey {
        id: "key".into(),
        ..v1::AccessKey::default()
    };
    let changed = |fact| Kind::AccessChanged(v1::AccessChanged { fact: Some(fact) });
    let started = Kind::LineageStarted(v1::LineageStarted {
        cluster_id: Bytes::from_static(b"new"),
        former_cluster_id: Bytes::from_static(b"cluster"),
        common_lsn: common.lsn,
        common_digest: common.digest,
    });
    let kinds = [
        changed(Fact::Key(key)),
        changed(Fact::User(v1::User::default())),
        started,
    ];
    let mutations = kinds.map(|kind| v1::Mutation { kind: Some(kind) });
    for (node, is_void) in [(1, false), (2, true)] {
        let snapshot = v1::SnapshotTaken::default();
        alone.fly(first_record(mutations.to_vec(), 1, owner(node), snapshot));
        assert_eq!(alone.land_all()[0].void.is_some(), is_void);
    }
    let read = alone.snapshot();
    assert_eq!(state::cluster(read).unwrap().unwrap().cluster_id, "new");
    assert_eq!(state::term(read, 0).unwrap().unwrap().lsn, common.lsn + 1);
    assert_eq!(state::replicas(read, 0).unwrap(), [1]);
    assert_eq!(state::log_kept_from(read).unwrap().by_all, common.lsn);
    assert!(state::sessions(read).unwrap().is_empty() && state::groups(read).unwrap().is_empty());
    let table = state::access::table(read).unwrap();
    assert_eq!((table.keys.len(), table.users.len()), (0, 1));

    // A wrong digest counts against a replay until a replica reports the right one.
    for (digest, is_right) in [(!common.digest, false), (common.digest, true)] {
        let lsn = common.lsn;
        alone.fly(control::digest_taken(0, 1, DigestAt { lsn, digest }, lsn));
        alone.land_all();
        let digests = replayed(&frames(&alone)).digests();
        assert_eq!((digests.check().is_ok(), digests.different), (is_right, 1));
    }
}

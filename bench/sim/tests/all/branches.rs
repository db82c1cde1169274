//! Merges branches with random changes, and with conflicts (FOLD-J5, FOLD-J6).
#![allow(clippy::unwrap_used, reason = "a test fails by it")]

mod undo;

use dfs_fs::v1::{OperationId, UndoOutcome, Xattr};
use dfs_fs::{
    Address, AttrChange, Branch, Fs, MAIN_TREE, MergeOutcome, MergedEntry, UndoFilter, UndoTarget,
    When, WriteOptions, Writes, source_of,
};
use dfs_sim::quiet_with;
use std::collections::BTreeMap;

/// The mode, the size and the checksum of each entry, by path. The path of a directory ends with a slash.
type Tree = BTreeMap<String, (u32, u64, u32)>;

/// Runs a command such as `mv a b`, and returns whether it was accepted.
async fn run(fs: &Fs, tree: u64, command: &str) -> bool {
    let words: Vec<&str> = command.split(' ').collect();
    let at = Address::in_tree(tree, words[1]).unwrap();
    match words[0] {
        "put" => {
            let bytes = source_of(words[2].repeat(words[2].len().pow(4)));
            let put = fs.write(&at, bytes, WriteOptions::default());
            Box::pin(put).await.is_ok()
        }
        "mkdir" => Box::pin(fs.mkdir(&at, None, true)).await.is_ok(),
        "rm" => Box::pin(fs.remove(&at, true)).await.is_ok(),
        "mv" => {
            let to = Address::in_tree(tree, words[2]).unwrap();
            Box::pin(fs.rename(&at, &to, false)).await.is_ok()
        }
        "ln" => {
            let to = Address::in_tree(tree, words[2]).unwrap();
            Box::pin(fs.link(&at, &to)).await.is_ok()
        }
        "swap" => {
            let other = Address::in_tree(tree, words[2]).unwrap();
            Box::pin(fs.exchange(&at, &other)).await.is_ok()
        }
        "patch" => {
            let writes = Writes::at(words[2].parse().unwrap(), bytes::Bytes::from("ab"));
            Box::pin(fs.write_ranges(&at, writes)).await.is_ok()
        }
        "cut" => Box::pin(fs.truncate(&at, 50_000)).await.is_ok(),
        "tag" => {
            let (name, value) = ("user.tag".into(), "private".into());
            let set = fs.set_xattrs(&at, vec![Xattr { name, value }], Vec::new());
            Box::pin(set).await.is_ok()
        }
        verb => {
            let mode = match verb {
                "open" => 0o755,
                "share" => 0o775,
                "hide" => 0o600,
                _ => 0o700,
            };
            let change = AttrChange {
                mode: Some(mode),
                ..AttrChange::default()
            };
            Box::pin(fs.set_attr(&at, change)).await.is_ok()
        }
    }
}

async fn run_all(fs: &Fs, tree: u64, commands: &str) {
    for command in commands.split(", ") {
        assert!(run(fs, tree, command).await, "{command}");
    }
}

async fn read_tree(fs: &Fs, tree: u64) -> Tree {
    let (mut all, mut left) = (Tree::new(), vec![String::new()]);
    while let Some(directory) = left.pop() {
        let at = Address::in_tree(tree, &directory).unwrap();
        for entry in fs
            .list(&at, When::Head, b"", 0)
            .await
            .unwrap()
            .value
            .entries
        {
            let mut path = format!("{directory}{}", String::from_utf8_lossy(&entry.name));
            if entry.is_directory() {
                path.push('/');
                left.push(path.clone());
            }
            let size = if entry.is_file() { entry.size } else { 0 };
            all.insert(path, (entry.mode, size, entry.crc32c));
        }
    }
    all
}

async fn last_lsn(fs: &Fs) -> u64 {
    let root = Address::root(MAIN_TREE);
    Box::pin(fs.stat(&root, When::Head)).await.unwrap().lsn
}

async fn branch(fs: &Fs, name: &str) -> Branch {
    fs.create_branch(name, When::Head, false).await.unwrap();
    fs.branch(name).await.unwrap()
}

/// Returns the outcomes, sorted by path.
async fn merge(fs: &Fs, branch: &Branch) -> Vec<(String, MergeOutcome)> {
    let mut merge = Box::pin(fs.merge_branch(branch, When::Head)).await.unwrap();
    let mut all: Vec<MergedEntry> = Vec::new();
    while let Some(entries) = Box::pin(merge.next_steps()).await.unwrap() {
        all.extend(entries);
    }
    all.sort_by(|one, other| one.path.cmp(&other.path));
    let path = |it: &MergedEntry| String::from_utf8_lossy(&it.path).into_owned();
    all.iter().map(|it| (path(it), it.outcome)).collect()
}

/// Returns the paths of the conflicts.
async fn conflicts(fs: &Fs, branch: &Branch) -> Vec<String> {
    let all = merge(fs, branch).await.into_iter();
    all.filter(|it| it.1.is_conflict()).map(|it| it.0).collect()
}

/// Returns the number of skipped steps.
async fn undo(fs: &Fs, operation: OperationId) -> usize {
    Box::pin(undo_target(fs, UndoTarget::Operation(operation))).await
}

async fn undo_target(fs: &Fs, target: UndoTarget) -> usize {
    use UndoOutcome::{Already, Depends, Undone};
    let mut undo = fs.undo(&target, &UndoFilter::default());
    let mut skipped = 0;
    while let Some(done) = Box::pin(undo.next_steps()).await.unwrap() {
        let outcomes = done.steps.iter().map(|it| it.1);
        skipped += outcomes
            .filter(|it| ![Undone, Already, Depends].contains(it))
            .count();
    }
    skipped
}

/// Removes the branch of the last case, and everything in the main tree. Returns a new branch with these changes.
async fn next_case(fs: &Fs, at_fork: &str, in_branch: &str) -> Branch {
    let _ = fs.delete_branch("trial").await; // the first case has none
    for path in read_tree(fs, MAIN_TREE).await.keys() {
        run(fs, MAIN_TREE, &format!("rm {path}")).await;
    }
    run_all(fs, MAIN_TREE, at_fork).await;
    let trial = branch(fs, "trial").await;
    run_all(fs, trial.tree, in_branch).await;
    trial
}

/// Merges a branch while the main tree is still as at the fork, repeats that, and undoes it.
async fn merge_and_undo(fs: &Fs, branch: &Branch) {
    let before = read_tree(fs, MAIN_TREE).await;
    let wanted = read_tree(fs, branch.tree).await;
    let foreseen = merge(&fs.with_dry_run(true), branch).await;
    assert!(
        !foreseen.iter().any(|it| it.1.is_conflict()),
        "{foreseen:?}"
    );
    assert_eq!(read_tree(fs, MAIN_TREE).await, before);

    let operation = fs.new_operation();
    let merged = merge(&fs.with_operation(Some(&operation)), branch).await;
    assert!(!merged.iter().any(|it| it.1.is_conflict()), "{merged:?}");
    assert_eq!(read_tree(fs, MAIN_TREE).await, wanted);
    let again = merge(&fs.with_operation(Some(&operation)), branch).await;
    assert!(!again.iter().any(|it| it.1.is_conflict()), "{again:?}");
    assert_eq!(read_tree(fs, MAIN_TREE).await, wanted);

    undo(fs, operation.id()).await;
    assert_eq!(read_tree(fs, MAIN_TREE).await, before);
    assert_eq!(read_tree(fs, branch.tree).await, wanted);
}

fn random_command(chance: &mut u64) -> String {
    let mut below = |bound: u64| {
        *chance = xxhash_rust::xxh3::xxh3_64(&chance.to_le_bytes());
        (*chance % bound) as usize
    };
    let [one, other] = [(); 2].map(|()| {
        let depth = 1 + below(3);
        let names: Vec<&str> = (0..depth).map(|_| ["a", "b", "c"][below(3)]).collect();
        names.join("/")
    });
    match below(10) {
        0 | 1 => format!("put {one} {}", ["x", "yy", "in-extents"][below(3)]),
        2..=4 => format!("mkdir {one}"),
        5 => format!("rm {one}"),
        6 => format!("chmod {one}"),
        _ => format!("mv {one} {other}"),
    }
}

#[test]
fn a_merge_makes_the_main_tree_like_the_branch_and_can_be_undone() {
    quiet_with(1, |processes, [fs, _, _]| async move {
        processes.until_newest_format().await;
        for seed in 0..12u64 {
            println!("seed {seed}");
            let mut chance = seed;
            for _ in 0..15 {
                run(&fs, MAIN_TREE, &random_command(&mut chance)).await;
            }
            let trial = branch(&fs, "trial").await;
            for _ in 0..30 {
                run(&fs, trial.tree, &random_command(&mut chance)).await;
            }
            Box::pin(merge_and_undo(&fs, &trial)).await;
            fs.delete_branch("trial").await.unwrap();
        }
    });
}

#[test]
fn directories_may_wait_for_the_places_of_each_other() {
    quiet_with(2, |processes, [fs, _, _]| async move {
        processes.until_newest_format().await;
        run_all(
            &fs,
            MAIN_TREE,
            "mkdir a/c, mkdir b, put a/c/f x, put b/g yy",
        )
        .await;
        for commands in [
            "mv a t, mv b a, mv t b",
            "mv a/c t, rm a, mv t a",
            "mv a t, mkdir a, mv t a/old",
            "mv a/c t, mv a t/a, mv t a",
        ] {
            let trial = branch(&fs, "trial").await;
            run_all(&fs, trial.tree, commands).await;
            Box::pin(merge_and_undo(&fs, &trial)).await;
            fs.delete_branch("trial").await.unwrap();
        }
    });
}

#[test]
fn a_merge_keeps_the_changes_of_the_main_tree() {
    quiet_with(3, |processes, [fs, _, _]| async move {
        processes.until_newest_format().await;
        let made = "mkdir d, mkdir e, put both x, put gone x, put kept x, put mode x";
        run_all(&fs, MAIN_TREE, made).await;
        let trial = branch(&fs, "trial").await;
        let changed = "put both yy, put gone yy, rm kept, put mode yy, put new x, rm d, put e/f x";
        run_all(&fs, trial.tree, changed).await;
        let mut feed = fs.feed(&Address::root(MAIN_TREE), trial.tree);
        assert!(feed.next_page().await.unwrap().unwrap().is_empty());
        let changed = "put both zzz, rm gone, put kept yy, chmod mode, put new yy, put d/f x, rm e";
        run_all(&fs, MAIN_TREE, changed).await;

        let mut wanted = read_tree(&fs, MAIN_TREE).await;
        let (_, size, crc32c) = read_tree(&fs, trial.tree).await["mode"];
        wanted.insert("mode".to_owned(), (0o700, size, crc32c));
        let outcomes = [
            ("/both", MergeOutcome::Changed),
            ("/d", MergeOutcome::NotEmpty),
            ("/e/f", MergeOutcome::NoDirectory),
            ("/gone", MergeOutcome::Gone),
            ("/kept", MergeOutcome::Changed),
            ("/mode", MergeOutcome::Merged),
            ("/new", MergeOutcome::NameTaken),
        ];
        let outcomes = outcomes.map(|(path, outcome)| (path.to_owned(), outcome));
        assert_eq!(merge(&fs.with_dry_run(true), &trial).await, outcomes);
        assert_eq!(merge(&fs, &trial).await, outcomes);
        assert_eq!(read_tree(&fs, MAIN_TREE).await, wanted);
    });
}

#[test]
fn a_conflict_neither_loses_a_renamed_file_nor_mixes_permissions() {
    quiet_with(4, |processes, [fs, _, _]| async move {
        processes.until_newest_format().await;
        let made = "put f x, put log x, put log0 zzz, put mode x, mkdir empty, mkdir d";
        run_all(&fs, MAIN_TREE, made).await;
        let trial = branch(&fs, "trial").await;
        for commands in [
            "mv f g, mv log old, mv log0 log, put log0 yy, chmod mode, rm empty",
            "mkdir secret, chmod secret, put secret/f x, rm d, put d x",
        ] {
            run_all(&fs, trial.tree, commands).await;
        }
        let changed =
            "put g yy, put old yy, rm mode, put mode yy, chmod empty, mkdir secret, mv d e";
        run_all(&fs, MAIN_TREE, changed).await;

        let mut wanted = read_tree(&fs, MAIN_TREE).await;
        wanted.insert("d".to_owned(), read_tree(&fs, trial.tree).await["d"]);
        let mut conflicts = merge(&fs, &trial).await;
        conflicts.retain(|it| it.1.is_conflict());
        let outcomes = [
            ("/d", MergeOutcome::Gone),
            ("/empty", MergeOutcome::Changed),
            ("/f", MergeOutcome::NotRenamed),
            ("/g", MergeOutcome::NameTaken),
            ("/log", MergeOutcome::NotRenamed),
            ("/log0", MergeOutcome::NotRenamed),
            ("/mode", MergeOutcome::Changed),
            ("/old", MergeOutcome::NameTaken),
            ("/secret", MergeOutcome::NameTaken),
            ("/secret/f", MergeOutcome::NoDirectory),
        ];
        let outcomes = outcomes.map(|(path, outcome)| (path.to_owned(), outcome));
        assert_eq!(conflicts, outcomes);
        assert_eq!(read_tree(&fs, MAIN_TREE).await, wanted);
    });
}

#[test]
fn a_conflict_ends_when_a_copy_makes_both_sides_equal() {
    quiet_with(5, |processes, [fs, _, _]| async move {
        processes.until_newest_format().await;
        run_all(
            &fs,
            MAIN_TREE,
            "mkdir d, put gone x, put ours x, put theirs x",
        )
        .await;
        let trial = branch(&fs, "trial").await;
        let changed = "put d/f yy, put gone yy, put new yy, put ours yy, put theirs in-extents";
        run_all(&fs, trial.tree, changed).await;
        let changed = "rm d, rm gone, put new zzz, put ours zzz, put theirs zzz";
        run_all(&fs, MAIN_TREE, changed).await;
        run_all(&fs, MAIN_TREE, "mkdir d, put d/f zzz").await;
        let paths = ["/d/f", "/gone", "/new", "/ours", "/theirs"];
        for (settled, path) in paths.into_iter().enumerate() {
            let outcomes = merge(&fs, &trial).await;
            let conflicts = outcomes.iter().filter(|it| it.1.is_conflict());
            let conflicts: Vec<&str> = conflicts.map(|it| it.0.as_str()).collect();
            assert_eq!(conflicts, paths[settled..]);
            let trees = match path {
                "/ours" => [MAIN_TREE, trial.tree],
                _ => [trial.tree, MAIN_TREE],
            };
            let [from, to] = trees.map(|tree| Address::in_tree(tree, path).unwrap());
            Box::pin(fs.copy(&from, When::Head, &to, false))
                .await
                .unwrap();
        }
        let all = paths.map(|path| (path.to_owned(), MergeOutcome::Already));
        assert_eq!(merge(&fs, &trial).await, all);
        assert_eq!(
            read_tree(&fs, MAIN_TREE).await,
            read_tree(&fs, trial.tree).await
        );

        // This also holds for a write through a removed link, in a directory that was made again.
        let at_fork = "mkdir c, chmod c, put c/a x, ln c/a c/b";
        let trial = next_case(&fs, at_fork, "put c/a yy, rm c/a").await;
        run_all(&fs, MAIN_TREE, "rm c, mkdir c, chmod c").await;
        assert_eq!(conflicts(&fs, &trial).await, ["/c/b"]);
        let [from, to] = [trial.tree, MAIN_TREE].map(|tree| Address::in_tree(tree, "c/b").unwrap());
        let copy = fs.copy(&from, When::Head, &to, false);
        Box::pin(copy).await.unwrap();
        assert_eq!(conflicts(&fs, &trial).await, [""; 0]);
    });
}

#[test]
fn removed_links_and_moved_patches_are_no_conflicts() {
    quiet_with(7, |processes, [fs, _, _]| async move {
        processes.until_newest_format().await;
        for in_branch in [
            "put d/a yy, rm d",
            "put d/a yy, mv d/a g, rm d",
            "chmod d/a, rm d, put d x",
            "put d/a yy, mv d/a t, rm d, mv t d",
        ] {
            let trial = next_case(&fs, "mkdir d, put d/a x, ln d/a d/b", in_branch).await;
            Box::pin(merge_and_undo(&fs, &trial)).await;
        }
        let at_fork = "put f in-extents, patch f 10, patch f 50000";
        let trial = next_case(&fs, at_fork, "patch f 20").await;
        for _ in 0..2 {
            let job = fs.merge_extents(&Address::root(MAIN_TREE)).await.unwrap();
            fs.wait_for_conversion(job.lsn, |_| {}).await.unwrap();
            assert_eq!(conflicts(&fs, &trial).await, [""; 0]);
        }
    });
}

#[test]
fn private_entries_stay_out_of_a_directory_that_the_main_tree_has_opened() {
    quiet_with(8, |processes, [fs, _, _]| async move {
        processes.until_newest_format().await;
        let at_fork =
            "mkdir c/d/e, chmod c, chmod c/d/e, put c/d/f x, mkdir safe, chmod safe, mkdir p";
        let cases: [(&str, &str, &[&str]); 9] = [
            (
                "put c/d/g x, put c/d/f yy",
                "mv c/d d",
                &["/c/d/f", "/c/d/g"],
            ),
            (
                "mkdir c/d/n, put c/d/n/g x",
                "mv c/d d",
                &["/c/d/n", "/c/d/n/g"],
            ),
            ("open c/d/e", "mv c/d/e e", &["/c/d/e"]),
            ("put c/d/g x", "open c", &["/c/d/g"]),
            (
                "chmod p, put c/d/g x",
                "mv c/d p/d, share p",
                &["/c/d/g", "/p"],
            ),
            ("put c/d/g x", "mv c/d safe/d", &[]),
            ("put c/d/e/g x, hide c/d/f", "mv c/d d", &[]),
            ("chmod c/d, put c/d/g x", "mv c/d d", &[]),
            ("mv c/d/e e, open e, put e/g x", "open c", &[]),
        ];
        for (in_branch, in_main, skipped) in cases {
            let trial = next_case(&fs, at_fork, in_branch).await;
            run_all(&fs, MAIN_TREE, in_main).await;
            for fs in [&fs.with_dry_run(true), &fs, &fs] {
                assert_eq!(conflicts(fs, &trial).await, skipped, "{in_branch}");
            }
        }
        let trial = next_case(&fs, at_fork, "put c/d/g x").await;
        merge(&fs, &trial).await;
        run_all(&fs, MAIN_TREE, "mv c/d d").await;
        let already = ("/c/d/g".to_owned(), MergeOutcome::Already);
        assert_eq!(merge(&fs, &trial).await, [already]);
    });
}

#[test]
fn a_directory_whose_step_is_still_to_come_must_hide_an_entry_before_and_after_it() {
    quiet_with(13, |processes, [fs, _, _]| async move {
        processes.until_newest_format().await;
        let at_fork = "mkdir c/d, chmod c, mkdir p/q/r, chmod p";
        let (entry, both) = (["/c/d/g"], ["/c/d/g", "/p/q"]);
        // The last two are the conflicts of the first merge, and those of the second one.
        let cases: [(&str, &str, &[&str], &[&str]); 4] = [
            ("open p, chmod p/q", "mv c/d p/q/d", &entry, &[]),
            ("open p, chmod p/q", "mv c/d p/q/d, share p/q", &both, &both),
            ("share p/q, share p/q/r", "mv c/d p/q/r/d", &[], &[]),
            ("mv p/q q", "mv c/d p/q/d", &entry, &entry),
        ];
        for (in_branch, in_main, first, second) in cases {
            let trial = next_case(&fs, at_fork, &format!("{in_branch}, put c/d/g x")).await;
            run_all(&fs, MAIN_TREE, in_main).await;
            for (fs, skipped) in [(&fs.with_dry_run(true), first), (&fs, first), (&fs, second)] {
                let found = conflicts(fs, &trial).await;
                assert_eq!(found, skipped, "{in_branch}; {in_main}");
            }
        }
    });
}

#[test]
fn a_write_through_a_removed_link_stays_out_of_an_open_directory() {
    quiet_with(14, |processes, [fs, _, _]| async move {
        processes.until_newest_format().await;
        // The checksum of u/a is not known.
        let at_fork = "mkdir c, chmod c, put c/a x, ln c/a c/b, mkdir p, put p/a x, ln p/a p/b, \
            mkdir u, put u/a in-extents, cut u/a, ln u/a u/b";
        let (write, old, written) = ("put c/a yy, rm c/a", (0o644, 1), (0o644, 32));
        let (hide, closed, both) = ("hide c/a, rm c", (0o600, 1), (0o600, 32));
        // The last two are a name of the file in the main tree, and its mode and size after the merge.
        let cases: [(&str, &str, &[&str], &str, _); 18] = [
            (write, "open c", &["/c/b"], "c/b", old),
            (
                "chmod p, put p/a yy, rm p/a",
                "share p",
                &["/p", "/p/b"],
                "p/b",
                old,
            ),
            (
                "put c/a yy, mv c/a c/g, mv c/b c/h",
                "open c",
                &["", "/c/a", "/c/b", "/c/g", "/c/h"],
                "c/b",
                old,
            ),
            ("hide c/a, rm c/a", "open c", &[], "c/b", closed),
            (write, "share p", &[], "c/b", written),
            (write, "mv c/b b", &["/c/b"], "b", old),
            (write, "mv c/b b, rm c", &["/c/b"], "b", old),
            ("put c/a yy, rm c", "mv c/b b", &["/b"], "b", old),
            ("put c/a yy, rm c, put b z", "mv c/b b", &["/b"], "b", old),
            ("put c/a yy, rm c", "rm c", &[], "p/a", old),
            ("tag c/a, rm c/a", "mv c/b b", &["/c/b"], "b", old),
            ("tag c/b", "open c", &["/c/b"], "c/b", old),
            ("hide c/a, tag c/a, rm c", "mv c/b b", &["/b"], "b", old),
            (hide, "mv c/b b, put b yy", &["/c", "/c/a"], "b", both),
            ("hide u/a, rm u", "mv u/b b", &[], "b", (0o600, 50_000)),
            ("hide c/a, rm c/a", "mv c/b b", &[], "b", closed),
            (
                "hide p/a, mv p/a g",
                "put g x",
                &["/g", "/p/a"],
                "p/a",
                closed,
            ),
            (
                "put c/a yy, mv c/a g, rm c",
                "mv c d, put g x",
                &["", "/c", "/g"],
                "d/a",
                old,
            ),
        ];
        for (in_branch, in_main, skipped, path, wanted) in cases {
            let trial = next_case(&fs, at_fork, in_branch).await;
            run_all(&fs, MAIN_TREE, in_main).await;
            for fs in [&fs.with_dry_run(true), &fs, &fs] {
                let found = conflicts(fs, &trial).await;
                assert_eq!(found, skipped, "{in_branch}; {in_main}");
            }
            let (mode, size, _) = read_tree(&fs, MAIN_TREE).await[path];
            assert_eq!((mode, size), wanted, "{in_branch}; {in_main}");
        }
    });
}

#[test]
fn a_file_keeps_its_old_name_if_the_directory_under_its_new_one_stays() {
    quiet_with(4, |processes, [fs, _, _]| async move {
        processes.until_newest_format().await;
        run_all(&fs, MAIN_TREE, "put f x, mkdir d, mkdir e, put e/g yy").await;
        let trial = branch(&fs, "trial").await;
        run_all(&fs, trial.tree, "rm d, mv f d, mv e/g g, rm e, mv g e").await;
        run_all(&fs, MAIN_TREE, "put d/new x").await;
        let mut conflicts = merge(&fs, &trial).await;
        conflicts.retain(|it| it.1.is_conflict());
        let outcomes = [
            ("/d", MergeOutcome::NotEmpty),
            ("/f", MergeOutcome::NotRenamed),
        ];
        assert_eq!(conflicts, outcomes.map(|it| (it.0.to_owned(), it.1)));
        assert!(read_tree(&fs, MAIN_TREE).await.contains_key("f"));

        run_all(&fs, MAIN_TREE, "put g yy").await;
        let circle = branch(&fs, "circle").await;
        run_all(&fs, circle.tree, "mv g t, mv f g, mv d/new f, rm d, mv t d").await;
        run_all(&fs, MAIN_TREE, "put g zzz").await;
        let merged = merge(&fs, &circle).await;
        assert!(merged.iter().all(|it| it.1.is_conflict()), "{merged:?}");
    });
}

#[test]
fn a_rename_brings_no_file_back_that_the_main_tree_has_removed() {
    quiet_with(15, |processes, [fs, _, _]| async move {
        processes.until_newest_format().await;
        let at_fork = "mkdir d/e, put d/e/f x, put f yy, put other zzz";
        // The last two are the conflicts, and the files in the main tree after the merge.
        let cases: [(&str, &str, &[&str], &str); 15] = [
            ("mv f g", "rm f", &["/g"], "d/e/f other"),
            ("mv f g", "mv f h", &["/g"], "d/e/f h other"),
            ("mv f g", "mv f g", &[], "d/e/f g other"),
            ("mkdir n, mv f n/g", "rm f", &["/n/g"], "d/e/f other"),
            ("rm other, mv f other", "rm f", &["/other"], "d/e/f other"),
            ("mv d/e/f g", "rm d", &["/g"], "f other"),
            ("mv d/e/f g, rm d", "rm d", &["/g"], "f other"),
            ("mv d/e/f g", "mv d c", &[], "f g other"),
            ("mv d/e/f g, rm d", "mv d c", &["/d"], "c/e/f f g other"),
            (
                "mv d/e/f g, rm d",
                "mv d c, rm c/e/f",
                &["/d", "/g"],
                "f other",
            ),
            ("ln f g", "rm f", &[], "d/e/f g other"),
            ("mv f g, mv d f", "rm f", &["/g"], "f/e/f other"),
            (
                "mv f g, mkdir f",
                "put g x",
                &["/f", "/g"],
                "d/e/f f g other",
            ),
            ("mv f g, mkdir f", "rm f", &[], "d/e/f g other"),
            ("mv d/e/f t, rm d, mv t d", "rm d", &[], "d f other"),
        ];
        for (in_branch, in_main, skipped, wanted) in cases {
            let trial = next_case(&fs, at_fork, in_branch).await;
            run_all(&fs, MAIN_TREE, in_main).await;
            for fs in [&fs.with_dry_run(true), &fs, &fs] {
                let found = conflicts(fs, &trial).await;
                assert_eq!(found, skipped, "{in_branch}; {in_main}");
            }
            let paths = read_tree(&fs, MAIN_TREE).await.into_keys();
            let files: Vec<String> = paths.filter(|it| !it.ends_with('/')).collect();
            assert_eq!(files.join(" "), wanted, "{in_branch}; {in_main}");
        }
        // The file is still there if its directory was only made again.
        let trial = next_case(&fs, at_fork, "mv d/e/f g, rm d").await;
        run_all(&fs, MAIN_TREE, "rm d, mkdir d/e, put d/e/f x").await;
        assert_eq!(conflicts(&fs, &trial).await, ["/d"]);
    });
}

#[test]
fn a_merge_that_is_interrupted_after_each_round_renames_all_files() {
    quiet_with(16, |processes, [fs, _, _]| async move {
        processes.until_newest_format().await;
        for in_branch in [
            "mv d/f t, rm d, mv t d",
            "mv d/f t, mv e/g u, rm d, rm e, mv t e, mv u d",
            "mv d/f t, mkdir d/f, mv t d/f/old",
            "mv d/f t, mkdir d/f, mv e d/f/e, mv t d/f/e/old",
            "mv d/f t, mv e/g u, mkdir d/f, mkdir e/g, mv t e/g/f, mv u d/f/g",
            "mv d/f t, mv e/g d/f, mv t e/g",
            "mv d/f t, rm d, mv e d, mv t d/f",
        ] {
            for rounds in 1..=3 {
                let at_fork = "mkdir d, put d/f x, mkdir e, put e/g yy";
                let trial = next_case(&fs, at_fork, in_branch).await;
                let mut first = Box::pin(fs.merge_branch(&trial, When::Head)).await.unwrap();
                for _ in 0..rounds {
                    Box::pin(first.next_steps()).await.unwrap();
                }
                assert_eq!(conflicts(&fs, &trial).await, [""; 0], "{in_branch}");
                let wanted = read_tree(&fs, trial.tree).await;
                assert_eq!(read_tree(&fs, MAIN_TREE).await, wanted, "{in_branch}");
            }
        }
    });
}

//! Undoes merges and other operations whose names were taken later (FOLD-U3).

use dfs_fs::{MAIN_TREE, UndoTarget};
use dfs_sim::quiet_with;

use super::{last_lsn, merge, next_case, read_tree, run_all, undo, undo_target};

#[test]
fn an_undo_keeps_the_new_name_of_a_file_whose_old_name_is_taken() {
    quiet_with(6, |processes, [fs, _, _]| async move {
        processes.until_newest_format().await;
        for (in_branch, later) in [
            ("mv d/f new", "put d/f zzz"),
            ("mv d/f g", "put d/f zzz"),
            ("mv d/f new, rm d", "put d zzz"),
            ("mv d/f new, mkdir d/f", "put d/f/later zzz"),
            ("mv d/f t, mkdir d/f, mv t d/f/old", "put d/f/later zzz"),
            ("mkdir n, mv d/f n/f, chmod e, mv n e/n", "put d/f zzz"),
            ("mv d/f t, mv g d/f, mv t g", "put d/f zzz"),
            ("mv g t, mv d/f g, mv t d/f", "put g zzz"),
        ] {
            let at_fork = "mkdir d, mkdir e, put d/f in-extents, put g yy";
            let trial = next_case(&fs, at_fork, &format!("{in_branch}, put other x")).await;
            let before = read_tree(&fs, MAIN_TREE).await;
            let operation = fs.new_operation();
            merge(&fs.with_operation(Some(&operation)), &trial).await;
            let mistake = fs.new_operation();
            run_all(&fs.with_operation(Some(&mistake)), MAIN_TREE, later).await;

            let foreseen = undo(&fs.with_dry_run(true), operation.id()).await;
            assert_eq!(undo(&fs, operation.id()).await, foreseen, "{in_branch}");
            let after = read_tree(&fs, MAIN_TREE).await;
            // The later put itself has overwritten one of the swapped files.
            let file = before[if later == "put g zzz" { "g" } else { "d/f" }];
            assert!(
                after.values().any(|it| *it == file),
                "{in_branch}: {after:?}"
            );
            assert!(!after.contains_key("other"), "{in_branch}");
            let is_closed = after["e/"].0 == 0o700;
            assert_eq!(is_closed, after.contains_key("e/n/f"), "{in_branch}");
            assert_eq!(undo(&fs, mistake.id()).await, 0, "{in_branch}");
            assert_eq!(undo(&fs, operation.id()).await, 0, "{in_branch}");
            assert_eq!(read_tree(&fs, MAIN_TREE).await, before, "{in_branch}");
        }
    });
}

#[test]
fn an_undo_keeps_only_the_older_steps_that_may_hide_a_copy() {
    quiet_with(10, |processes, [fs, _, _]| async move {
        processes.until_newest_format().await;
        for (undone, path, mode) in [
            ("mv t c/t, put c/t zzz", "c/t", 0o644),
            ("open c, put c/g zzz", "c/", 0o700),
            ("mv c d, put d/g zzz", "c/", 0o700),
            ("mv e c/e, put c/e/g zzz", "c/e/", 0o755),
            ("swap c/d e, put c/d/g zzz", "c/d/g", 0o644),
            ("swap e c/d, put c/d/g zzz", "c/d/g", 0o644),
            ("swap t c/d, put g zzz", "t", 0o644),
        ] {
            next_case(
                &fs,
                "mkdir c/d, chmod c, mkdir e, put f zzz, put t x",
                "put t x",
            )
            .await;
            let operation = fs.new_operation();
            let undone = format!("{undone}, rm f");
            run_all(&fs.with_operation(Some(&operation)), MAIN_TREE, &undone).await;
            run_all(&fs, MAIN_TREE, "put f yy").await;
            undo(&fs, operation.id()).await;
            let after = read_tree(&fs, MAIN_TREE).await;
            assert_eq!(after.get(path).map(|it| it.0), Some(mode), "{undone}");
        }
    });
}

#[test]
fn a_file_that_came_back_is_missing_if_it_existed_before_the_undone_steps() {
    quiet_with(12, |processes, [fs, _, _]| async move {
        processes.until_newest_format().await;
        for has_existed in [true, false] {
            next_case(&fs, "put f zzz", "put f x").await;
            let existed = last_lsn(&fs).await;
            run_all(&fs, MAIN_TREE, "rm f").await;
            let removed = last_lsn(&fs).await;
            undo_target(&fs, UndoTarget::Lsns(existed + 1..=removed)).await;
            run_all(&fs, MAIN_TREE, "put copy zzz, rm f").await;
            let last = last_lsn(&fs).await;
            run_all(&fs, MAIN_TREE, "put f yy").await;
            let before = if has_existed { existed } else { removed };
            undo_target(&fs, UndoTarget::Lsns(before + 1..=last)).await;
            let after = read_tree(&fs, MAIN_TREE).await;
            assert_eq!(after.contains_key("copy"), has_existed);
        }
    });
}

#[test]
fn a_dry_run_of_an_undo_knows_both_entries_of_an_exchange() {
    quiet_with(11, |processes, [fs, _, _]| async move {
        processes.until_newest_format().await;
        for (first, by_others, last, skipped) in [
            ("put c yy", "put other x", "swap a c", 0),
            ("mkdir n, put n/c yy", "put other x", "swap n/c a", 0),
            ("swap a b", "put other x", "swap a b", 0),
            ("rm b", "put b zzz", "swap a b", 1),
        ] {
            next_case(&fs, "put a x, put b yy", "put a x").await;
            let operation = fs.new_operation();
            let within = fs.with_operation(Some(&operation));
            run_all(&within, MAIN_TREE, first).await;
            run_all(&fs, MAIN_TREE, by_others).await;
            run_all(&within, MAIN_TREE, last).await;
            for fs in [&fs.with_dry_run(true), &fs] {
                assert_eq!(undo(fs, operation.id()).await, skipped, "{first}");
            }
        }
    });
}

#[test]
fn an_undo_keeps_no_copy_of_a_file_that_is_not_missing() {
    quiet_with(9, |processes, [fs, _, _]| async move {
        processes.until_newest_format().await;
        run_all(&fs, MAIN_TREE, "mkdir a, put a/f x, put target yy").await;
        for (undone, later) in [
            ("put g x, rm a/f, mv a b, put b/f zzz", "other"),
            ("put new zzz, put target zzz, rm new", "new"),
        ] {
            let (before, operation) = (read_tree(&fs, MAIN_TREE).await, fs.new_operation());
            run_all(&fs.with_operation(Some(&operation)), MAIN_TREE, undone).await;
            run_all(&fs, MAIN_TREE, &format!("put {later} x")).await;
            undo(&fs, operation.id()).await;
            let mut after = read_tree(&fs, MAIN_TREE).await;
            after.remove(later);
            assert_eq!(after, before, "{undone}");
        }
    });
}

//! Names the kinds of requests in traces.

use dfs_wire::v1::mutate;
use dfs_wire::v1::request::Op;

pub(crate) fn kind_of(op: &Op) -> &'static str {
    match op {
        Op::Stat(_) => "stat",
        Op::List(_) => "list",
        Op::Search(_) => "search",
        Op::TestLock(_) => "test_lock",
        Op::Feed(_) => "feed",
        Op::PathHistory(_) => "path_history",
        Op::UndoList(_) => "undo_list",
        Op::BranchChanges(_) => "branch_changes",
        Op::Can(_) => "can",
        Op::Shards(_) => "shards",
        Op::Slices(_) => "slices",
        Op::Pins(_) => "pins",
        Op::Objects(_) => "objects",
        Op::Resolve(_) => "resolve",
        Op::Groups(_) => "groups",
        Op::Digest(_) => "digest",
        Op::Checkpoints(_) | Op::SignLog(_) => "checkpoints",
        Op::Access(_) => "access",
        Op::Place(_) => "place",
        Op::TakeSnapshot(_) => "take_snapshot",
        Op::ConfirmTime(_) => "confirm_time",
        Op::Space(_) | Op::References(_) => "space",
        Op::ForgetHistory(_) => "forget_history",
        Op::Plan(_) => "plan",
        Op::Mutate(mutate) => mutate.op.as_ref().map_or("mutate", mutation_of),
        _ => "session",
    }
}

fn mutation_of(op: &mutate::Op) -> &'static str {
    use mutate::Op;
    match op {
        Op::MakeDirectory(_) => "make_directory",
        Op::Commit(_) => "commit",
        Op::MakeSymlink(_) => "make_symlink",
        Op::Remove(_) => "remove",
        Op::Rename(_) => "rename",
        Op::SetAttr(_) => "set_attr",
        Op::Append(_) => "append",
        Op::Truncate(_) => "truncate",
        Op::Copy(_) => "copy",
        Op::Exchange(_) => "exchange",
        Op::MakeSpecial(_) => "make_special",
        Op::SetTimes(_) => "set_times",
        Op::Hold(_) => "hold",
        Op::MakeHeld(_) => "make_held",
        Op::WriteRanges(_) => "write_ranges",
        Op::CopyRange(_) => "copy_range",
        Op::SetLock(_) => "set_lock",
        Op::MakeUnnamed(_) => "make_unnamed",
        Op::Release(_) => "release",
        Op::Link(_) => "link",
        Op::SetSettings(_) => "set_settings",
        Op::ChangeAccess(_) => "change_access",
        Op::ChangeShards(_) => "change_shards",
        Op::ChangePin(_) => "change_pin",
        Op::ChangeRules(_) => "change_rules",
        Op::ChangeObject(_) => "change_object",
        Op::SetXattr(_) => "set_xattr",
        Op::SetAcl(_) => "set_acl",
        Op::Convert(_) | Op::ConvertCold(_) => "convert",
        Op::Merge(_) => "merge",
        Op::Undo(_) => "undo",
        Op::RestoreEntry(_) => "restore_entry",
        Op::MergeEntry(_) => "merge_entry",
        Op::CancelJob(_) => "cancel_job",
        Op::Splice(_) => "splice",
    }
}

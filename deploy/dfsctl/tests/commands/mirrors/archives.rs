//! Restores from the archive of a source that was rewound.
use super::{address, follows, pair, put};
use crate::backups::archived;
use crate::system::lsn;

#[test]
fn a_snapshot_is_not_restored_from_a_history_that_was_given_up() {
    let (east, west) = pair();
    let (at_east, at_west) = (address(&east), address(&west));
    let both = lsn(&east.steps("backup schedule ./archive; touch /both"));
    archived(&east, both);
    follows(&west, both);
    west.steps("repl promote west --force; touch /good; snapshot create / monday");
    let many: String = (0..40).map(|n| format!(" /{n}")).collect();
    archived(
        &east,
        lsn(&east.steps(&format!("mkdir{many}; touch /abandoned"))),
    );
    east.steps(&format!(
        "repl rewind east --peer {at_west} --export ./diverged"
    ));
    follows(&east, put(&west, "late"));
    west.steps(&format!("repl demote west --peer {at_east}"));
    archived(
        &east,
        lsn(&east.steps(&format!("repl promote east; mkdir{many}; touch /last"))),
    );
    let said = east.refused(
        12,
        "backup restore ./archive --at snap/monday --to-dir new".split(' '),
    );
    assert!(said.contains("no backup has the whole state"), "{said}");
}

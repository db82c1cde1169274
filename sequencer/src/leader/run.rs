//! Gives each run of the system a random mark, which distinguishes it from a copy of its directories.
use crate::board::Board;
use crate::order::command::BeginRun;
use crate::raft::standing::Standing;
use dfs_env::Env;
use dfs_wire::format::FIRST_FORMAT;

/// Returns the command that marks this run. `None` if a run was already marked since the start of this voter, because
/// an election is not a start.
///
/// A system without a mark cannot be distinguished from its copies. So the first run gets one, too, and a system of the
/// first release gets one when a newer format is switched on. `format`: the format in force when the command is
/// written.
pub(super) fn begin_run(
    env: &Env,
    board: &Board,
    standing: &Standing,
    format: u32,
) -> Option<BeginRun> {
    let newest = board.with(|seen| seen.order.lineage.as_ref().map(|lineage| lineage.index));
    let is_marked = newest.is_some_and(|index| index >= standing.began_at);
    (format > FIRST_FORMAT && !is_marked).then(|| BeginRun {
        mark: env.random_u64(),
    })
}

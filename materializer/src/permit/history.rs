//! Limits the history of a path to what stats and listings of the past would show (FOLD-M5, FOLD-R7).
use super::bits::{READ, SEARCH};
use super::reads::Reader;
use super::who::Who;
use crate::read::{At, Passage, Sight};
use dfs_wire::Refusal;

/// `None` is a caller whom permissions do not limit.
impl Sight for Option<Who<'_>> {
    fn check(&self, at: At<'_>, passage: Passage<'_>) -> Result<(), Refusal> {
        let Some(who) = *self else {
            return Ok(());
        };
        let wanted = match passage.knows_name {
            true => SEARCH,
            false => READ | SEARCH,
        };
        // A grant begins at an LSN at which no row changes, so the search for versions could not notice that.
        let who = Who { grants: &[], ..who };
        let reader = Reader::new(at, who, passage.operation.verb, passage.operation.path);
        let way = reader.way();
        way.need(passage.directory, wanted, passage.depth, passage.above)
    }
}

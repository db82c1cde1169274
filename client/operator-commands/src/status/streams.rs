//! Finds the reports of the streams that the primary runs.
use dfs_fs::Status;
use dfs_wire::v1;

pub(crate) fn reports(status: &Status) -> impl Iterator<Item = &v1::StreamReport> {
    let answers = status.materializers.iter();
    let answers = answers.filter_map(|(_, answer)| answer.as_ref().ok());
    answers.flat_map(|answer| &answer.streams)
}

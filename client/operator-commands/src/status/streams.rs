//! Finds and explains the reports of the streams that the primary runs.
use dfs_fs::Status;
use dfs_wire::v1;

pub(crate) fn reports(status: &Status) -> impl Iterator<Item = &v1::StreamReport> {
    let answers = status.materializers.iter();
    let answers = answers.filter_map(|(_, answer)| answer.as_ref().ok());
    answers.flat_map(|answer| &answer.streams)
}

/// Returns what happens after the advice at the end of `trouble` was followed. It continues a sentence.
pub(crate) fn afterwards(stream: &v1::StreamReport) -> String {
    match (stream.has_ended, stream.runner) {
        (true, _) => ", because the stream can never continue".to_owned(),
        // This cluster is its target.
        (false, 0) => String::new(),
        (false, _) => format!(
            "; unless you must delete the stream, it then continues by itself, or at once after: dfsctl repl resume {}",
            stream.name
        ),
    }
}

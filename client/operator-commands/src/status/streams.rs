//! Finds and explains the reports of the streams that the primary runs.
use dfs_cli::quote;
use dfs_fs::{Status, Stream};
use dfs_wire::v1;

pub(crate) fn reports(status: &Status) -> impl Iterator<Item = &v1::StreamReport> {
    let answers = status.materializers.iter();
    let answers = answers.filter_map(|(_, answer)| answer.as_ref().ok());
    answers.flat_map(|answer| &answer.streams)
}

/// Returns why a stream fails, and what to do.
pub(crate) fn cause_and_advice(stream: &v1::StreamReport) -> (String, String) {
    let (name, trouble) = (&stream.name, quote::one_line(&stream.trouble));
    if !stream.has_ended {
        let advice = format!(
            "Follow this advice. The stream then continues by itself, or at once after: dfsctl repl resume {name}"
        );
        return (trouble, advice);
    }
    let advice = Stream::advice_at_end(name);
    let cause = trouble.strip_suffix(&format!(". {advice}"));
    (cause.unwrap_or(&trouble).to_owned(), advice)
}

//! Finds and explains the reports of the streams that the primary runs.
use dfs_fs::Status;
use dfs_wire::v1;

pub(crate) fn reports(status: &Status) -> impl Iterator<Item = &v1::StreamReport> {
    let answers = status.materializers.iter();
    let answers = answers.filter_map(|(_, answer)| answer.as_ref().ok());
    answers.flat_map(|answer| &answer.streams)
}

pub(crate) fn report<'a>(status: &'a Status, name: &str) -> Option<&'a v1::StreamReport> {
    reports(status).find(|it| it.name == name)
}

/// Says why a stream does not advance: its last failure, or else that its target is silent.
pub(crate) fn trouble(stream: &v1::StreamReport) -> Option<&str> {
    let both = [stream.trouble.as_str(), stream.delay.as_str()];
    both.into_iter().find(|it| !it.is_empty())
}

/// Returns whether the primary has answered, and nobody runs the stream.
pub(crate) fn is_stopped(status: &Status, name: &str) -> bool {
    let mut answers = status.materializers.iter().flat_map(|(_, answer)| answer);
    answers.any(|it| it.is_primary()) && report(status, name).is_none()
}

/// Says what happens after the advice in `trouble` was followed.
pub(crate) fn outlook(stream: &v1::StreamReport) -> String {
    let is_of_target = stream.runner == 0;
    if stream.has_ended {
        "The stream can never continue".to_owned()
    } else if is_of_target {
        "Only its source knows the cause".to_owned()
    } else {
        format!(
            "The stream continues by itself when the cause is gone. To try again at once, or with other \
             credentials: dfsctl repl resume {}",
            stream.name
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_wire::{Code, Refusal};

    #[test]
    fn a_silent_primary_may_still_run_a_stream() {
        let running = v1::MaterializerStatusAnswer {
            role: "primary".into(),
            streams: vec![v1::StreamReport {
                name: "demo".into(),
                ..Default::default()
            }],
            ..Default::default()
        };
        let mut status = Status {
            sequencer: Default::default(),
            units: Vec::new(),
            materializers: vec![(v1::Member::default(), Ok(running))],
        };
        assert!(!is_stopped(&status, "demo") && is_stopped(&status, "other"));
        status.materializers[0].1 = Err(Refusal::new(Code::Unavailable, "it", "it is silent"));
        assert!(!is_stopped(&status, "demo"));
    }
}

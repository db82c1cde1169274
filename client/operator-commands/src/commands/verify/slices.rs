//! `dfsctl verify slices`: compares the copies of each slice by their digests (FOLD-D9).
use dfs_cli::call::Call;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::figures;
use dfs_cli::moment::Moment;
use dfs_cli::output::{Column, aligned_text};
use dfs_wire::{Code, Refusal, v1};
use serde_json::{Value, json};
use std::collections::BTreeSet;

const CANNOT: &str = "cannot compare the slices";

/// From the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    Equal,
    Single,
    Incomplete,
    Different,
}

impl Verdict {
    fn of(slice: &v1::SliceCopies) -> Verdict {
        match (slice.copies.len(), slice.missing_node_ids.len()) {
            _ if slice.differ() => Verdict::Different,
            (1, 0) => Verdict::Single,
            (2.., 0) => Verdict::Equal,
            _ => Verdict::Incomplete,
        }
    }

    fn word(self) -> &'static str {
        match self {
            Verdict::Equal => "equal",
            Verdict::Single => "single",
            Verdict::Incomplete => "incomplete",
            Verdict::Different => "different",
        }
    }
}

pub(super) async fn run(call: &Call) -> Outcome {
    if !matches!(call.options.at, None | Some(Moment::Head)) {
        return Err(Failure::new(
            Exit::Usage,
            CANNOT,
            "only their current entries have digests",
            "Leave out --at",
        ));
    }
    let fs = call.connections.cluster().await?.fs;
    let v1::SliceDigests { lsn, slices } = fs.slice_digests().await.map_err(explained)?;
    let word = worst(&slices).map_or("none", Verdict::word);
    let listed = Vec::from_iter(
        slices
            .iter()
            .enumerate()
            .map(|(place, it)| to_json(place, it)),
    );
    let fields = json!({ "result": word, "slices": listed });
    let text = table(&slices, call.output.is_wide()) + &summary(&slices, lsn);
    call.output
        .data("SliceDigests", lsn, fields, word.as_bytes(), &text)?;
    outcome(&slices)
}

fn explained(refusal: Refusal) -> Failure {
    match refusal.code() {
        Code::Invalid => Failure::new(
            Exit::State,
            CANNOT,
            "a materializer runs an older build",
            "Upgrade all materializers",
        ),
        Code::Unavailable | Code::TimedOut => refusal
            .advice("If dfsctl status says healthy, try again with a longer --timeout")
            .into(),
        _ => refusal.into(),
    }
}

fn worst(slices: &[v1::SliceCopies]) -> Option<Verdict> {
    slices.iter().map(Verdict::of).max()
}

fn count(slices: &[v1::SliceCopies], verdict: Verdict) -> u64 {
    slices
        .iter()
        .filter(|it| Verdict::of(it) == verdict)
        .count() as u64
}

fn outcome(slices: &[v1::SliceCopies]) -> Outcome {
    let worst = worst(slices).unwrap_or(Verdict::Equal);
    let some = figures::count(count(slices, worst), "slice", "slices");
    Err(match worst {
        Verdict::Equal => return Ok(()),
        Verdict::Single => Failure::new(
            Exit::Partial,
            format!("cannot compare {some}"),
            "there is no second copy",
            "A snapshot of the state also checks single copies: dfsctl log snapshot",
        ),
        Verdict::Incomplete => Failure::new(
            Exit::Partial,
            format!("cannot compare all copies of {some}"),
            "materializers are away, behind, or moving slices",
            "Solve the problems that dfsctl status lists. Then run dfsctl shard copies --wait, and this command again",
        ),
        Verdict::Different => Failure::new(
            Exit::Violation,
            format!("the copies of {some} differ"),
            "a store is damaged; all materializers compare their stores with the log, and the damaged one begins again",
            "Keep all materializers running, and run this command again in some minutes",
        ),
    })
}

fn summary(slices: &[v1::SliceCopies], lsn: u64) -> String {
    if slices.is_empty() {
        return "there are no slices, and every materializer stores all entries".to_owned();
    }
    let all = figures::count(slices.len() as u64, "slice", "slices");
    let verdicts = BTreeSet::from_iter(slices.iter().map(Verdict::of)).into_iter();
    let counts = Vec::from_iter(verdicts.map(|it| format!("{} {}", count(slices, it), it.word())));
    format!("{all}: {}  lsn {lsn}", counts.join(", "))
}

/// Has a row for each copy. Is empty if no slice needs to be shown.
fn table(slices: &[v1::SliceCopies], is_wide: bool) -> String {
    let mut rows = Vec::new();
    for (place, slice) in slices.iter().enumerate() {
        let verdict = Verdict::of(slice);
        let read = slice.copies.iter().map(|it| (it.node_id, it.digest));
        let all = read.chain(slice.missing_node_ids.iter().map(|id| (*id, None)));
        for (node_id, digest) in all.filter(|_| is_wide || verdict > Verdict::Single) {
            rows.push(vec![
                place.to_string(),
                verdict.word().to_owned(),
                format!("materializer/{node_id}"),
                digest.map_or("-".to_owned(), |it| it.entries.to_string()),
                digest.map_or("-".to_owned(), |it| format!("{:016x}", it.sum)),
            ]);
        }
    }
    let columns = [
        Column::figure("SLICE"),
        Column::text("RESULT"),
        Column::text("MATERIALIZER"),
        Column::figure("ENTRIES"),
        Column::text("DIGEST"),
    ];
    match rows.is_empty() {
        true => String::new(),
        false => aligned_text(&columns, rows) + "\n\n",
    }
}

fn to_json(place: usize, slice: &v1::SliceCopies) -> Value {
    let copies = slice.copies.iter().map(|copy| {
        let v1::EntriesDigest { entries, sum } = copy.digest.unwrap_or_default();
        json!({ "node_id": copy.node_id, "entries": entries, "digest": format!("{sum:016x}") })
    });
    json!({
        "slice": place, "result": Verdict::of(slice).word(), "copies": Vec::from_iter(copies),
        "missing_node_ids": slice.missing_node_ids,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slice(sums: &[u64], missing: &[u64]) -> v1::SliceCopies {
        let copies = (1..).zip(sums).map(|(node_id, sum)| v1::SliceCopy {
            node_id,
            digest: Some(v1::EntriesDigest {
                entries: 1,
                sum: *sum,
            }),
        });
        v1::SliceCopies {
            copies: copies.collect(),
            missing_node_ids: missing.to_vec(),
        }
    }

    #[test]
    fn the_worst_slice_decides_the_exit_code() {
        let exit = |second| {
            outcome(&[slice(&[5, 5], &[]), second])
                .err()
                .map(|it| it.exit)
        };
        assert_eq!(exit(slice(&[7, 7, 7], &[])), None);
        for unproven in [slice(&[7], &[]), slice(&[7, 7], &[3]), slice(&[], &[])] {
            assert_eq!(exit(unproven), Some(Exit::Partial));
        }
        assert_eq!(exit(slice(&[7, 7, 8], &[4])), Some(Exit::Violation));
        let mixed = [slice(&[7], &[]), slice(&[5, 5], &[])];
        assert_eq!(summary(&mixed, 9), "2 slices: 1 equal, 1 single  lsn 9");
    }
}

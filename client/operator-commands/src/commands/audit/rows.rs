//! Prints the rows of an audit. All of them begin with the time, the user, the proof and the address.
use super::Query;
use dfs_cli::call::Call;
use dfs_cli::failure::Outcome;
use dfs_cli::output::{Column, Item, List};
use dfs_cli::{calendar, quote};
use dfs_rpc::audit::{CLAIMED, address_of, proof_name};
use dfs_wire::v1;
use serde_json::{Value, json};

/// Says who did something, and when.
pub(super) struct Doer<'a> {
    time_us: u64,
    user: &'a str,
    proof: &'a str,
    key_id: &'a str,
    address: String,
}

impl<'a> Doer<'a> {
    pub(super) fn of_record(record: &'a v1::Record, time_us: u64) -> Doer<'a> {
        let verified = record.verified.as_ref();
        let address = verified.and_then(address_of).map(|it| it.to_string());
        Doer {
            time_us,
            user: &record.actor,
            proof: verified.map_or(CLAIMED, |it| proof_name(it.proof())),
            key_id: verified.map_or("", |it| it.key_id.as_str()),
            address: address.unwrap_or_default(),
        }
    }

    pub(super) fn of_event(event: &'a v1::AuditEvent) -> Doer<'a> {
        Doer {
            time_us: event.time_us,
            user: &event.user,
            proof: &event.proof,
            key_id: &event.key_id,
            address: event.address.clone(),
        }
    }

    pub(super) fn fields(&self) -> Value {
        json!({
            "time_us": self.time_us,
            "by": self.user,
            "verified": self.proof != CLAIMED,
            "proof": self.proof,
            "key_id": Some(self.key_id).filter(|id| !id.is_empty()),
            "from": Some(&self.address).filter(|address| !address.is_empty()),
        })
    }

    pub(super) fn cells(&self) -> Vec<String> {
        let proof = format!("{} {}", self.proof, self.key_id);
        let time = calendar::format(self.time_us);
        vec![
            time,
            cell(self.user),
            cell(proof.trim_end()),
            cell(&self.address),
        ]
    }
}

/// Marks a row that is about a branch.
pub(super) fn add_tree(tree: u64, json: &mut Value, text: &mut String) {
    if tree != 0 {
        json["tree"] = tree.into();
        text.push_str(&format!(" (in the branch made at lsn {tree})"));
    }
}

/// Makes text from users or from other processes harmless for a terminal.
pub(super) fn cell(text: &str) -> String {
    match text {
        "" => "-".into(),
        _ => quote::shown(text.as_bytes()),
    }
}

pub(super) struct Rows<'a> {
    call: &'a Call,
    kind: &'static str,
    /// `None` with `--json`.
    list: Option<List<'a>>,
    left: u64,
}

impl<'a> Rows<'a> {
    /// `kind` ends with `List`. `more` has the columns after those of the [`Doer`].
    pub(super) fn new(
        call: &'a Call,
        query: &Query,
        kind: &'static str,
        more: &[Column],
    ) -> Rows<'a> {
        let mut columns = ["TIME", "BY", "PROOF", "FROM"].map(Column::text).to_vec();
        columns.extend_from_slice(more);
        Rows {
            call,
            kind,
            list: (!query.is_json).then(|| call.output.list(kind, columns)),
            left: query.limit,
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.left == 0
    }

    pub(super) fn push(&mut self, lsn: u64, item: Item) -> Outcome {
        self.left = self.left.saturating_sub(1);
        let one = self.kind.trim_end_matches("List");
        match &mut self.list {
            Some(list) => list.push(lsn, item),
            None => self.call.output.object(one, lsn, item.json),
        }
    }

    pub(super) fn end(self, lsn: u64, more: bool) -> Outcome {
        self.list.map_or(Ok(()), |list| list.end(lsn, more))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_shown_with_its_proof() {
        let mut record = v1::Record {
            actor: "alice\n".into(),
            ..v1::Record::default()
        };
        let claimed = Doer::of_record(&record, 0);
        assert_eq!(claimed.cells()[1..], ["alice\\n", "claimed", "-"]);
        assert_eq!(claimed.fields()["verified"], false);
        record.verified = Some(v1::VerifiedActor {
            proof: v1::ProofKind::AccessKey as i32,
            key_id: "K1".into(),
            ipv4: 0x0a00_0007,
            port: 9,
            ..v1::VerifiedActor::default()
        });
        let verified = Doer::of_record(&record, 0);
        assert_eq!(verified.cells()[2..], ["key K1", "10.0.0.7:9"]);
        assert_eq!(verified.fields()["verified"], true);
    }
}

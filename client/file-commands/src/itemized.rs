//! Prints single entries before the result of undo or restore: those that were skipped, and all in a dry run.
use dfs_cli::Call;
use dfs_cli::failure::Outcome;
use dfs_cli::options::Format;
use serde_json::Value;

/// The most items in one JSON document, so that memory does not grow with the command. Other formats have all.
const KEPT_MAX: usize = 1000;

pub(crate) struct Itemized<'a> {
    call: &'a Call,
    kind: &'static str,
    kept: Vec<Value>,
    has_more: bool,
}

impl<'a> Itemized<'a> {
    pub(crate) fn new(call: &'a Call, kind: &'static str) -> Itemized<'a> {
        Itemized {
            call,
            kind,
            kept: Vec::new(),
            has_more: false,
        }
    }

    pub(crate) fn push(&mut self, line: &str, fields: Value) -> Outcome {
        let output = &self.call.output;
        if output.is_table() {
            return output.raw(format!("{line}\n").as_bytes());
        }
        if self.call.options.output == Format::Jsonl {
            return output.object(self.kind, 0, fields);
        }
        match self.kept.len() < KEPT_MAX {
            true => self.kept.push(fields),
            false => self.has_more = true,
        }
        Ok(())
    }

    /// Adds the items that were not printed yet to the fields of the result.
    pub(crate) fn end(self, mut fields: Value) -> Value {
        fields["items"] = self.kept.into();
        fields["more"] = self.has_more.into();
        if self.call.options.dry_run {
            fields["dry_run"] = true.into();
        }
        fields
    }
}

//! Prints the result of a write, or of a dry run: the path, its figures, and the LSN.
use crate::call::Call;
use crate::failure::Outcome;
use crate::json;
use crate::place::ResolvedAddress;
use serde_json::Value;

/// The result of a write: `made /a/b  lsn 12`.
pub struct Wrote<'a> {
    pub kind: &'static str,
    /// The first word of the line, such as `made` or `removed`.
    pub did: &'a str,
    pub place: &'a ResolvedAddress,
    /// The text after the path, such as `  1,204 entries`; may be empty.
    pub more: String,
    /// Further fields of the JSON.
    pub fields: Value,
    pub lsn: u64,
}

impl Call {
    pub fn wrote(&self, wrote: Wrote<'_>) -> Outcome {
        let dry_run = self.options.dry_run;
        if wrote.lsn > 0 {
            self.undoing.wrote();
        }
        let mut fields = json::at_path(wrote.place.at.path());
        if let Value::Object(further) = wrote.fields {
            for (key, value) in further {
                fields[key] = value;
            }
        }
        if dry_run {
            fields["dry_run"] = true.into();
        }
        let (did, place, more) = (wrote.did, &wrote.place.typed, wrote.more);
        let line = match dry_run {
            true => format!("would have {did} {place}{more}"),
            // There is no new record, because all entries existed already.
            false if wrote.lsn == 0 => format!("{did} {place}{more}"),
            false => format!("{did} {place}{more}  lsn {}", wrote.lsn),
        };
        let name = wrote.place.typed.name_of(wrote.place.at.path());
        self.output
            .result(wrote.kind, wrote.lsn, fields, &name, &line)
    }
}

//! Makes a FIFO, a socket or a device, as `mknod` does. The cluster only stores it (FOLD-N2).
use super::{FILE_MODE, Plan, kind_in_words, path_of};
use crate::plan::draft::RecordDraft;
use crate::plan::{Planned, Unplanned};
use crate::state::values::EntryValue;
use crate::state::walk::Operation;
use dfs_wire::v1::SpecialKind;
use dfs_wire::{Code, Refusal, v1};

pub(crate) fn plan(plan: &mut Plan<'_>, op: &v1::MakeSpecial) -> Result<Planned, Unplanned> {
    let path = path_of(&op.path);
    let operation = Operation {
        verb: "make",
        path: &path,
    };
    plan.check_posix(operation)?;
    let special = op.special.unwrap_or_default();
    check(operation, special)?;
    let located = plan.locate(operation)?;
    let attr = plan.attr(operation, op.attr, FILE_MODE)?;
    if let Some(there) = &located.entry {
        let why = format!("it already exists, and is {}", kind_in_words(&there.value));
        return Err(operation.refuse(Code::Exists, why).into());
    }
    let entry = EntryValue {
        kind: v1::Kind::File as i32,
        attr: Some(attr),
        special: Some(special),
        ..EntryValue::default()
    };
    let mut draft = RecordDraft::default();
    plan.make(operation, &mut draft, &located, entry)?;
    plan.finish(operation, draft)
}

fn check(operation: Operation<'_>, special: v1::Special) -> Result<(), Refusal> {
    let has_numbers = (special.major, special.minor) != (0, 0);
    let why = match special.kind() {
        SpecialKind::Unspecified => "the request does not name the kind of special file",
        SpecialKind::Fifo | SpecialKind::Socket if has_numbers => {
            "only devices have major and minor numbers"
        }
        _ => return Ok(()),
    };
    Err(operation.refuse(Code::Invalid, why))
}

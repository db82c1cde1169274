//! Checks the content that a client sends: whether it is complete, and which guards its commit needs (FOLD-S4).
use super::{Plan, lost};
use crate::control::placing;
use crate::plan::Unplanned;
use crate::plan::draft::RecordDraft;
use crate::state::walk::Operation;
use dfs_wire::format::COMPRESSED;
use dfs_wire::frame::crc32c;
use dfs_wire::limits::{EXTENT_BYTES_MAX, HOLE_BYTES_MAX, INLINE_BYTES_DEFAULT, INLINE_BYTES_MAX};
use dfs_wire::{CONTROL_SHARD, Code, Refusal, v1};

const STORE_AGAIN: &str = "Ask for a placement and store the extents again";

/// The content for a file.
pub(crate) struct Given {
    pub(crate) content: v1::Content,
    /// The extents that come before those in `content` (FOLD-W5).
    pub(crate) source: Option<v1::ContentSource>,
}

impl From<v1::Content> for Given {
    fn from(content: v1::Content) -> Given {
        Given {
            content,
            source: None,
        }
    }
}

/// Returns up to how many bytes a plan stores a content in its record. A client chooses inline content by the
/// settings that it knows, so inline content is accepted up to the general limit. If the setting was reduced in the
/// meantime, requests that were already sent are not refused.
pub(crate) fn inline_bytes_max(settings: &v1::Settings) -> u64 {
    let asked = match settings.inline_bytes_max {
        0 => INLINE_BYTES_DEFAULT as u64,
        asked => u64::from(asked),
    };
    asked.min(INLINE_BYTES_MAX as u64)
}

/// Checks the content and adds its guards. Its extents are already stored, but nothing has a hold on them yet.
pub(crate) fn take(
    plan: &Plan<'_>,
    operation: Operation<'_>,
    content: &v1::Content,
    draft: &mut RecordDraft,
) -> Result<(), Unplanned> {
    if content.patches.is_some() {
        let why = "its content has patches, which only the primary makes";
        let advice = "Copy the file that has this content instead";
        return Err(operation.refuse(Code::Invalid, why).advice(advice).into());
    }
    if content.extents.is_empty() {
        check_inline(operation, content)?;
        return Ok(check_guess(plan, operation, content)?);
    }
    let sum: u64 = content
        .extents
        .iter()
        .map(|extent| u64::from(extent.length))
        .sum();
    if !content.inline.is_empty() || sum != content.size {
        let why = format!(
            "its extents have {sum} bytes, but its size is {}",
            content.size
        );
        return Err(operation.refuse(Code::Invalid, why).into());
    }
    for extent in content.extents.iter().filter(|extent| !is_hole(extent)) {
        let id = check_extent(operation, extent)?;
        if extent.is_compressed() {
            placing::require_format("a compressed file", COMPRESSED, plan.planning.format()?)?;
        }
        draft.sessions.insert(id.session);
        draft.groups.insert((extent.group, extent.generation));
    }
    check_guards(plan, operation, draft)
}

fn check_inline(operation: Operation<'_>, content: &v1::Content) -> Result<(), Refusal> {
    let max = INLINE_BYTES_MAX as u64;
    if content.inline.len() as u64 != content.size {
        let why = format!(
            "{} bytes were sent, but its size is {}",
            content.inline.len(),
            content.size
        );
        return Err(operation.refuse(Code::Invalid, why));
    }
    if content.size > max {
        let why = format!(
            "it has {} bytes, and at most {max} can be stored in a record",
            content.size
        );
        return Err(operation
            .refuse(Code::Invalid, why)
            .advice("Store the bytes as extents first"));
    }
    if crc32c(&content.inline) != content.crc32c {
        let why = "its bytes do not match its checksum: they were damaged on the way";
        return Err(operation
            .refuse(Code::Invalid, why)
            .advice("Send it again from the source"));
    }
    Ok(())
}

/// Checks inline content of a new client. It does not know the settings yet, and uses the default.
fn check_guess(
    plan: &Plan<'_>,
    operation: Operation<'_>,
    content: &v1::Content,
) -> Result<(), Refusal> {
    let max = inline_bytes_max(plan.context.settings);
    let newcomer = plan.context.slot.and_then(|slot| slot.newcomer);
    if newcomer.is_none() || content.size <= max {
        return Ok(());
    }
    let why = format!(
        "it has {} bytes, and this cluster stores at most {max} in a record",
        content.size
    );
    Err(operation
        .refuse(Code::State, why)
        .because(v1::StateCause::NeedsExtents)
        .advice("Store the bytes as extents first"))
}

/// Returns whether the extent is a hole: it has only a length, and its zeros are not stored.
fn is_hole(extent: &v1::ExtentRef) -> bool {
    let hole = v1::ExtentRef {
        length: extent.length,
        ..v1::ExtentRef::default()
    };
    *extent == hole && (1..=HOLE_BYTES_MAX).contains(&extent.length.into())
}

fn check_extent(operation: Operation<'_>, extent: &v1::ExtentRef) -> Result<v1::ExtentId, Refusal> {
    let end = u64::from(extent.skip) + u64::from(extent.length);
    let bytes = u64::from(extent.content_length()).min(EXTENT_BYTES_MAX as u64);
    match extent.extent {
        Some(id) if extent.length > 0 && extent.group > 0 && end <= bytes && is_known(extent) => {
            Ok(id)
        }
        _ => Err(operation.refuse(Code::Invalid, "one of its extents is not valid")),
    }
}

/// Returns whether this build can decode the extent and let older clients read it.
fn is_known(extent: &v1::ExtentRef) -> bool {
    let is_marked = extent.extent.and_then(v1::ExtentId::to_decode).is_some();
    let is_stored = (1..=EXTENT_BYTES_MAX as u32).contains(&extent.stored_length);
    let has_codec = match v1::Codec::try_from(extent.codec) {
        Ok(v1::Codec::None) => (extent.whole_length, extent.whole_crc32c) == (0, 0),
        Ok(_) => is_stored,
        Err(_) => false,
    };
    has_codec && !is_marked && extent.storage_class == 0
}

/// Refuses a plan immediately if its frame would certainly be void.
fn check_guards(
    plan: &Plan<'_>,
    operation: Operation<'_>,
    draft: &RecordDraft,
) -> Result<(), Unplanned> {
    for session in &draft.sessions {
        if !plan.planning.session_is_open(*session)? {
            let why = format!("session {session}, which stored its extents, has ended");
            return Err(operation.refuse(Code::SessionGone, why).into());
        }
    }
    check_groups(plan, operation, draft)
}

/// Refuses if groups are frozen, and names all of them (FOLD-B1). The client then stores its extents from these
/// groups in other groups, and repeats the request.
fn check_groups(
    plan: &Plan<'_>,
    operation: Operation<'_>,
    draft: &RecordDraft,
) -> Result<(), Unplanned> {
    let mut frozen = Vec::new();
    for (group, generation) in &draft.groups {
        let found = plan.planning.group(*group)?;
        if let Some(why) = found.as_ref().and_then(|it| lost::of_group(plan, it)) {
            let refusal = operation.refuse(Code::Lost, why);
            return Err(refusal.advice("Store it again; nothing was changed").into());
        }
        match found {
            Some(found) if found.frozen => frozen.push(*group),
            Some(found) if found.generation == *generation => {}
            // FOLD-L9: only the primary of the cluster knows all groups at once.
            None if plan.context.shard != CONTROL_SHARD => {
                let why = format!("group {group} is not known here yet");
                return Err(operation.refuse(Code::NotYet, why).into());
            }
            _ => {
                let why = format!("group {group} has changed since generation {generation}");
                let refusal = operation.refuse(Code::Conflict, why);
                return Err(refusal.advice(STORE_AGAIN).into());
            }
        }
    }
    let Some(first) = frozen.first() else {
        return Ok(());
    };
    let why = format!("group {first} no longer accepts extents");
    let refusal = operation.refuse(Code::Conflict, why).advice(STORE_AGAIN);
    Err(refusal.frozen_groups(frozen).into())
}

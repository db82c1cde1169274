//! Describes what the space is used for and what is freed, as text and as JSON.
use dfs_cli::figures;
use dfs_cli::output::{Column, aligned_text};
use dfs_fs::{Space, Unused};
use dfs_wire::jobs::GarbageKept;
use dfs_wire::v1;
use serde_json::{Value, json};

pub(super) struct Report {
    pub(super) space: Space,
    /// `None`: the primary does not know them.
    pub(super) copies: Option<v1::UnneededCopies>,
    pub(super) kept: Option<GarbageKept>,
    /// Too few materializers can confirm deletions (FOLD-H6).
    pub(super) awaits_holder: bool,
    pub(super) is_dry_run: bool,
}

/// A kind of unused extents, with its names in the text and in JSON.
struct Kind<'a> {
    word: &'static str,
    field: &'static str,
    unused: &'a Unused,
}

impl Report {
    fn kinds(&self) -> [Kind<'_>; 3] {
        let kinds = [
            ("garbage", "garbage", &self.space.garbage),
            ("waiting", "awaits_sessions", &self.space.awaits_sessions),
            (
                "removed",
                "below_removed_directories",
                &self.space.awaits_floor,
            ),
        ];
        kinds.map(|(word, field, unused)| Kind {
            word,
            field,
            unused,
        })
    }

    pub(super) fn fields(&self) -> Value {
        let sum = |sum: v1::ExtentSum| json!({ "extents": sum.extents, "bytes": sum.bytes, "stored_bytes": sum.stored_bytes });
        let ids = self.space.garbage.extents.iter().map(|it| shown(it.id));
        let mut fields = json!({
            "live": sum(self.space.live), "history": sum(self.space.history), "garbage_extents": ids.collect::<Vec<_>>(),
        });
        let mut extents = Vec::new();
        for Kind { field, unused, .. } in self.kinds() {
            fields[field] = sum(unused.sum);
            extents.extend(unused.extents.iter().map(|it| {
                json!({ "extent": shown(it.id), "use": field, "bytes": it.length, "stored_bytes": it.stored_bytes })
            }));
        }
        fields["unused_extents"] = extents.into();
        fields["unneeded_copies"] = self.copies.as_ref().map(copy_fields).into();
        fields
    }

    pub(super) fn text(&self, is_wide: bool) -> String {
        let line = |name: &str, sum: v1::ExtentSum, what: &str| {
            let (bytes, stored) = (figures::bytes(sum.bytes), figures::bytes(sum.stored_bytes));
            let extents = figures::count(sum.extents, "extent", "extents");
            format!("{name:8} {bytes} in {extents}, {stored} with all copies: {what}")
        };
        let space = &self.space;
        let mut lines: Vec<String> = is_wide
            .then(|| self.table())
            .flatten()
            .into_iter()
            .collect();
        lines.push(line(
            "live",
            space.live,
            "existing files and snapshots of the state need it",
        ));
        lines.push(line("history", space.history, "needed to read the past"));
        if space.awaits_sessions.sum.extents > 0 {
            let what =
                "nothing needs it, but it is kept until the clients that stored it have ended";
            lines.push(line("waiting", space.awaits_sessions.sum, what));
        }
        if space.awaits_floor.sum.extents > 0 {
            let what = "it was below removed directories, and is freed when the retention has passed once more, or by \
                        another gc run --keep 0s after job/collect has emptied them";
            lines.push(line("removed", space.awaits_floor.sum, what));
        }
        let fate = match (self.kept, self.is_dry_run) {
            (Some(kept), _) => format!("nothing needs it, but it is kept until {}", kept.until()),
            (None, _) if self.awaits_holder => {
                "nothing needs it, but a second materializer must confirm that".into()
            }
            (None, true) => "nothing needs it, and it would be freed".into(),
            (None, false) => "nothing needs it, and it is being freed".into(),
        };
        lines.extend(self.copy_lines(&fate));
        lines.push(line("garbage", space.garbage.sum, &fate));
        lines.join("\n")
    }

    /// Returns the notes about space that one deletion of the whole history does not free.
    pub(super) fn further_steps(&self) -> impl Iterator<Item = String> {
        let steps = [
            (
                &self.space.awaits_sessions,
                "the clients that stored it have ended their sessions",
                "wait: a minute for a command, about an hour for a mount or a gateway. To free it sooner, unmount, or restart the gateway",
            ),
            (
                &self.space.awaits_floor,
                "job/collect has emptied the removed directories, and the history of that is deleted too",
                "if you need the space now, repeat this command until this note is gone; each run deletes the newer history too",
            ),
        ];
        let open = steps.into_iter().filter(|it| it.0.sum.extents > 0);
        open.map(|(unused, until, step)| {
            let bytes = figures::bytes(unused.sum.stored_bytes);
            format!("note: {bytes} are not freed until {until}\n  do: {step}")
        })
    }

    fn copy_lines(&self, fate: &str) -> Vec<String> {
        let Some(copies) = &self.copies else {
            return vec!["orphaned copies are unknown: no primary has reported which copies the units are to delete".into()];
        };
        let mut lines = Vec::new();
        let (orphaned, moved) = (copies.garbage_bytes, copies.left_behind_bytes);
        if orphaned > 0 || copies.is_searching {
            let bytes = figures::bytes(orphaned);
            let so_far = if copies.is_searching {
                " found so far"
            } else {
                ""
            };
            lines.push(format!(
                "orphaned {bytes}{so_far} in copies of deleted files and unfinished uploads: {fate}"
            ));
        }
        if moved > 0 {
            let bytes = figures::bytes(moved);
            lines.push(format!(
                "moved    {bytes} in old copies of files that were moved or converted: job/collect deletes them when the new \
                 copies are complete"
            ));
        }
        lines
    }

    /// Lists each extent and each copy that nothing needs. `None` if there is none.
    fn table(&self) -> Option<String> {
        let size = |bytes: u64| match bytes {
            0 => "-".to_owned(),
            bytes => bytes.to_string(),
        };
        let mut rows = Vec::new();
        for Kind { word, unused, .. } in self.kinds() {
            rows.extend(unused.extents.iter().map(|it| {
                vec![
                    shown(it.id),
                    word.into(),
                    "all".into(),
                    size(it.length.into()),
                    size(it.stored_bytes),
                ]
            }));
        }
        if let Some(copies) = &self.copies {
            let mut rest = copies.garbage_bytes + copies.left_behind_bytes;
            for copy in &copies.copies {
                rest = rest.saturating_sub(copy.disk_bytes);
                let word = if copy.is_left_behind {
                    "moved"
                } else {
                    "orphaned"
                };
                let unit = copy.unit_id.to_string();
                rows.push(vec![
                    shown(copy.extent),
                    word.into(),
                    unit,
                    size(0),
                    size(copy.disk_bytes),
                ]);
            }
            if rest > 0 {
                rows.push(vec![
                    "other copies".into(),
                    "-".into(),
                    "-".into(),
                    size(0),
                    size(rest),
                ]);
            }
        }
        let columns = [
            Column::text("EXTENT"),
            Column::text("USE"),
            Column::text("UNIT"),
            Column::figure("BYTES"),
            Column::figure("STORED"),
        ];
        (!rows.is_empty()).then(|| aligned_text(&columns, rows) + "\n")
    }
}

fn shown(id: Option<v1::ExtentId>) -> String {
    let id = id.unwrap_or_default();
    format!("{}/{}", id.session, id.counter)
}

fn copy_fields(copies: &v1::UnneededCopies) -> Value {
    let named = copies.copies.iter().map(|copy| {
        json!({
            "extent": shown(copy.extent), "unit": copy.unit_id, "stored_bytes": copy.disk_bytes, "moved": copy.is_left_behind,
        })
    });
    json!({
        "orphaned_bytes": copies.garbage_bytes, "moved_bytes": copies.left_behind_bytes, "searching": copies.is_searching,
        "copies": named.collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wide_list_accounts_for_every_byte_that_is_freed() {
        let id = |counter| {
            Some(v1::ExtentId {
                session: 7,
                counter,
            })
        };
        let mut space = Space::default();
        space.garbage.extents.push(v1::ExtentSize {
            id: id(1),
            length: 100,
            stored_bytes: 300,
            in_open_session: false,
        });
        let copy = v1::UnneededCopy {
            extent: id(2),
            unit_id: 3,
            disk_bytes: 4096,
            is_left_behind: false,
        };
        let report = Report {
            space,
            copies: Some(v1::UnneededCopies {
                garbage_bytes: 4096,
                left_behind_bytes: 8192,
                copies: vec![copy],
                is_searching: false,
            }),
            kept: None,
            awaits_holder: false,
            is_dry_run: true,
        };
        let text = report.text(true);
        let rows = text.lines().skip(1).take(3);
        let rows = rows.map(|row| row.split_whitespace().collect::<Vec<_>>().join(" "));
        let expected = [
            "7/1 garbage all 100 300",
            "7/2 orphaned 3 - 4096",
            "other copies - - - 8192",
        ];
        assert_eq!(rows.collect::<Vec<_>>(), expected);
        let text = report.text(false);
        let words = text.lines().filter_map(|line| line.split(' ').next());
        assert_eq!(
            words.collect::<Vec<_>>(),
            ["live", "history", "orphaned", "moved", "garbage"]
        );
        assert_eq!(report.fields()["garbage_extents"], json!(["7/1"]));
    }
}

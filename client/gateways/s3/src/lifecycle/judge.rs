//! Decides which entries of a listing have expired. It sees the versions of each key from the newest to the oldest.
use super::rules::{Calendar, Rules, Subject};
use dfs_wire::objects::NEWER_VERSIONS_MAX;
use dfs_wire::v1::{self, Expiry};

/// The end of a version or an upload, with everything that the planner must find unchanged (FOLD-O4).
pub(super) struct Verdict {
    pub(super) key: String,
    pub(super) expire: v1::ExpireObject,
}

/// The versions of the present key that stay.
#[derive(Default)]
struct Staying {
    key: String,
    /// The newest ones that count: the latest version, and earlier ones that are no delete markers.
    newest: Vec<v1::JudgedVersion>,
    /// The last one, and the time at which it was made. That is when the next version stopped being current.
    last: Option<(v1::JudgedVersion, u64)>,
    /// It applies if no other version of the key stays.
    marker: Option<v1::ExpireObject>,
}

pub(super) struct Judge<'r> {
    rules: &'r Rules,
    calendar: Calendar,
    now_us: u64,
    staying: Staying,
    pub(super) verdicts: Vec<Verdict>,
}

impl<'r> Judge<'r> {
    pub(super) fn new(rules: &'r Rules, calendar: Calendar, now_us: u64) -> Judge<'r> {
        Judge {
            rules,
            calendar,
            now_us,
            staying: Staying::default(),
            verdicts: Vec::new(),
        }
    }

    /// Judges a page that was read at `seen_lsn`.
    pub(super) fn page(&mut self, set: v1::ObjectSet, page: &v1::ObjectPage, seen_lsn: u64) {
        for (object, age) in page.objects.iter().zip(&page.ages) {
            if self.staying.key != object.key {
                self.end_key();
                self.staying.key.clone_from(&object.key);
            }
            self.judge(set, object, age, seen_lsn);
        }
        if page.next.is_none() {
            self.end_key();
        }
    }

    fn end_key(&mut self) {
        let Staying { key, marker, .. } = std::mem::take(&mut self.staying);
        self.verdicts
            .extend(marker.map(|expire| Verdict { key, expire }));
    }

    /// Returns the earliest time at which a rule ends an entry, and the number of earlier versions that this rule keeps.
    fn due(&self, expiry: Expiry, subject: &Subject<'_>, since_us: u64) -> Option<(u64, usize)> {
        let after = |days| self.calendar.after(since_us, days);
        let rules = self.rules.selecting(subject).into_iter();
        let all = rules.filter_map(|rule| match expiry {
            Expiry::Upload => Some((after(rule.upload_days?), 0)),
            Expiry::Earlier => {
                let kept = rule.earlier_kept;
                let has_enough = kept == 0 || self.staying.newest.len() > kept;
                has_enough.then_some((after(rule.earlier_days?), kept))
            }
            Expiry::Marker if rule.removes_markers => Some((0, 0)),
            _ => Some((rule.due_us(self.calendar, since_us)?, 0)),
        });
        all.min()
    }

    fn judge(
        &mut self,
        set: v1::ObjectSet,
        object: &v1::Object,
        age: &v1::ObjectAge,
        seen_lsn: u64,
    ) {
        let info = object.info.clone().unwrap_or_default();
        let last = self.staying.last;
        let (expiry, since_us) = match (set, object.is_latest, info.is_delete_marker) {
            (v1::ObjectSet::Uploads, ..) => (Expiry::Upload, age.created_us),
            (_, true, true) => (Expiry::Marker, age.created_us),
            (_, true, false) => (Expiry::Current, age.created_us),
            // The next version may be gone, or have an old time after a restore or a move. This one was changed when it
            // stopped being current.
            _ => (
                Expiry::Earlier,
                last.map_or(0, |it| it.1).max(age.changed_us),
            ),
        };
        let judged = v1::JudgedVersion {
            number: match expiry {
                Expiry::Upload => object.order,
                _ => info.version,
            },
            inode: age.inode,
        };
        let subject = Subject {
            key: &object.key,
            size: object.size,
            tags: &info.tags,
        };
        let due = self.due(expiry, &subject, since_us);
        let due = due.filter(|(due_us, _)| *due_us <= self.now_us && !age.is_exempt);
        if let Some((due_us, kept)) = due {
            let mut expire = v1::ExpireObject {
                expiry: expiry.into(),
                judged: Some(judged),
                seen_lsn,
                due_us,
                newer: Vec::new(),
            };
            if expiry == Expiry::Earlier {
                let counted = self
                    .staying
                    .newest
                    .iter()
                    .take(kept + usize::from(kept > 0));
                expire.newer = counted.copied().chain(last.map(|it| it.0)).collect();
            }
            let key = object.key.clone();
            match expiry {
                Expiry::Marker => self.staying.marker = Some(expire),
                _ => self.verdicts.push(Verdict { key, expire }),
            }
            if matches!(expiry, Expiry::Earlier | Expiry::Upload) {
                return;
            }
        }
        let staying = &mut self.staying;
        if !object.is_latest {
            staying.marker = None;
        }
        let counts = object.is_latest || !info.is_delete_marker;
        if counts && staying.newest.len() <= NEWER_VERSIONS_MAX {
            staying.newest.push(judged);
        }
        staying.last = Some((judged, age.created_us));
    }
}

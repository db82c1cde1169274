//! Decides which entries of the target a sync must leave as they are. Its dry run and its question ask the same.

use dfs_fs::{Kind, ObjectAddress, When};
use dfs_wire::objects::HIDDEN;
use dfs_wire::v1::Versioning;
use dfs_wire::v1::object_request::Wanted;
use dfs_wire::{Code, Refusal, Subject};

use crate::compare::{Node, Side, Spared};

/// The reason why an entry of the target stays, with everything below it.
#[derive(Debug)]
pub enum Obstacle {
    /// It has versions or uploads of a bucket, and the source has nothing there. This is no failure.
    Spared,
    /// The source has another entry there.
    Refused(Refusal),
}

/// Judges the entries of a comparison. It must see them in their order.
pub struct Obstacles {
    target: Side,
    delete: bool,
    spared: Spared,
}

impl Obstacles {
    /// `delete` is [`SyncOptions::delete`](super::SyncOptions::delete).
    pub fn at(target: Side, delete: bool) -> Obstacles {
        Obstacles {
            spared: Spared::at(&target),
            target,
            delete,
        }
    }

    /// Returns why the entry of the target must not become like that of the source. `is_equal`: both have the same
    /// contents. The caller reports entries that cannot be read.
    pub async fn find(
        &mut self,
        source: Option<&Node>,
        target: Option<&Node>,
        is_equal: bool,
    ) -> Option<Obstacle> {
        if self.spared.has(source, target) {
            let refused = |source| Obstacle::Refused(self.over_spared(source));
            return Some(source.map_or(Obstacle::Spared, refused));
        }
        // A rename can make a path that is too long to be written.
        if let (Side::Remote(_, root, _), Some(source), false) = (&self.target, source, is_equal)
            && let Err(refusal) = root.join(&source.path)
        {
            return Some(Obstacle::Refused(refusal));
        }
        let (source, target) = source.zip(target)?;
        if is_equal || source.unreadable.is_some() || target.unreadable.is_some() {
            return None;
        }
        let refusal = if source.kind == target.kind {
            self.check_version(&target.path).await.err()
        } else {
            let may_replace = self.delete && !target.path.is_empty();
            (!may_replace).then(|| self.other_kind(source, target))
        };
        refusal.map(Obstacle::Refused)
    }

    fn over_spared(&self, source: &Node) -> Refusal {
        source.unreadable.clone().unwrap_or_else(|| {
            let why = "it has versions or uploads of a bucket, and the source has another type of entry there";
            self.refusal(Code::WrongKind, &source.path, why, "Add --exclude .s3")
        })
    }

    fn other_kind(&self, source: &Node, target: &Node) -> Refusal {
        let (is, must) = (target.kind.name(), source.kind.name());
        let advice = match target.kind {
            _ if !target.path.is_empty() => "Remove it first, or add --delete",
            Kind::Directory => "Name the copy itself as the target, not the directory that gets it",
            Kind::Symlink => "Name the entry that the link points to, or another target",
            _ => "Name another target",
        };
        let why = format!("it is a {is}, and must be a {must}");
        self.refusal(Code::WrongKind, &target.path, &why, advice)
    }

    /// Refuses if the file at this path is an earlier version of an object. Two buckets can have different ones under
    /// the same name. A copy of a bucket has no versioning, and may change.
    async fn check_version(&self, path: &[u8]) -> Result<(), Refusal> {
        let Side::Remote(fs, root, _) = &self.target else {
            return Ok(());
        };
        let names: Vec<&[u8]> = path.split(|byte| *byte == b'/').collect();
        let Some(depth) = names
            .windows(2)
            .position(|it| it == [HIDDEN.as_bytes(), b"versions"])
        else {
            return Ok(());
        };
        let at = ObjectAddress {
            bucket: root.join(names[..depth].join(&b'/'))?,
            key: String::new(),
        };
        match Box::pin(fs.objects(&at, When::Head, Wanted::Settings(true))).await {
            Err(refusal) if !refusal.is_final() => Err(refusal),
            Ok(page) if page.versioning() != Versioning::Off => {
                let why =
                    "it is an earlier version of an object, and the source has another file there";
                Err(self.refusal(Code::Conflict, path, why, "Add --exclude .s3/versions"))
            }
            _ => Ok(()),
        }
    }

    fn refusal(&self, code: Code, path: &[u8], why: &str, advice: &str) -> Refusal {
        let refusal = Refusal::new(code, self.target.shown(path), why);
        refusal.advice(advice).about(Subject::Entry)
    }
}

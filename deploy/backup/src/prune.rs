//! Deletes backups, and the packs that no other backup names. FORMAT.md says why this is safe beside writers and readers.
use std::collections::BTreeSet;

use dfs_wire::{Code, Refusal};

use crate::archive::Archive;
use crate::catalog::{
    Backup, Catalog, base_name, check_name, directories, mark_name, missing_packs,
};
use crate::lease::Leases;
use crate::messages::Place;

/// The backups to delete.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Surplus {
    /// All but the newest ones.
    Beyond(u32),
    Only(u64),
}

/// A prune that is planned.
pub(crate) struct Prune {
    archive: Archive,
    catalog: Catalog,
    /// The backups that it deletes.
    pub(crate) deleted: Vec<u64>,
    /// The backups that stay for now, because they are being read.
    pub(crate) in_use: Vec<u64>,
}

impl Prune {
    pub(crate) async fn plan(archive: &Archive, surplus: Surplus) -> Result<Prune, Refusal> {
        let catalog = Catalog::read(archive).await?;
        let chosen = match surplus {
            Surplus::Beyond(keep) => {
                let count = catalog.live.len().saturating_sub(keep.max(1) as usize);
                catalog.live[..count].to_vec()
            }
            Surplus::Only(number) if catalog.pruned.contains(&number) => Vec::new(),
            Surplus::Only(number) => catalog.select(archive, Some(number))?,
        };
        if chosen.contains(&catalog.newest) || catalog.pruned.contains(&catalog.newest) {
            let what = format!("cannot prune backup {}", catalog.newest);
            let why = "it is the newest one, which the next backup builds on";
            let advice = "Make another one first: dfsctl backup create TARGET";
            return Err(Refusal::new(Code::State, what, why).advice(advice));
        }
        let mut prune = Prune {
            archive: archive.clone(),
            catalog,
            deleted: chosen,
            in_use: Vec::new(),
        };
        prune.spare_those_in_use().await?;
        Ok(prune)
    }

    async fn spare_those_in_use(&mut self) -> Result<(), Refusal> {
        let held = Leases::read(&self.archive).await?.held;
        self.in_use
            .extend(self.deleted.extract_if(.., |it| held.contains(it)));
        self.in_use.sort_unstable();
        Ok(())
    }

    /// Returns the bytes that [`Prune::run`] would free.
    pub(crate) async fn bytes(&self) -> Result<u64, Refusal> {
        Box::pin(self.check_kept()).await?;
        let held = Leases::read(&self.archive).await?.held;
        Ok(self.garbage(&held).await?.bytes)
    }

    /// Also finishes the work of interrupted prunes. Returns the bytes that it has freed.
    pub(crate) async fn run(&mut self) -> Result<u64, Refusal> {
        Box::pin(self.check_kept()).await?;
        Box::pin(self.run_after_check()).await
    }

    /// Does the rest of [`Prune::run`] after [`Prune::check_kept`].
    pub(crate) async fn run_after_check(&mut self) -> Result<u64, Refusal> {
        self.spare_those_in_use().await?; // a restore may have started during the check, or during a question
        let (archive, store) = (&self.archive, &self.archive.store);
        for number in &self.deleted {
            archive.create(&mark_name(*number), &()).await?;
        }
        let leases = Leases::read(archive).await?;
        let Garbage {
            mut names,
            directories,
            bytes,
        } = self.garbage(&leases.held).await?;
        names.extend(leases.expired);
        let mut checks = store.numbers("checks").await?;
        checks.pop();
        names.extend(checks.into_iter().map(check_name));
        store.delete(names).await?;
        for directory in directories {
            store.delete_unfinished(&directory).await;
        }
        Ok(bytes)
    }

    /// A mark is for ever. So the bases and indexes of the other backups must be readable first, and the newest base must
    /// have its packs.
    pub(crate) async fn check_kept(&self) -> Result<(), Refusal> {
        let Some(pack) = Box::pin(self.missing_pack()).await? else {
            return Ok(());
        };
        let what = format!("cannot prune {}", self.archive.store.target);
        let why = format!(
            "the newest backup needs {pack}, which is missing or too short, so an older one may be the only sound one"
        );
        let advice = "Make a new backup first: dfsctl backup create TARGET";
        Err(Refusal::new(Code::Corrupt, what, why).advice(advice))
    }

    /// Returns a pack whose loss stops this prune: the newest base needs it. Fails if a backup that stays is unreadable.
    pub(crate) async fn missing_pack(&self) -> Result<Option<String>, Refusal> {
        if self.deleted.is_empty() {
            return Ok(None);
        }
        let (archive, mut of_newest) = (&self.archive, Vec::new());
        for number in self.kept() {
            of_newest = Backup::read(archive, number).await?.places().await?;
        }
        Ok(missing_packs(archive, &of_newest).await?.pop_first())
    }

    pub(crate) fn kept(&self) -> Vec<u64> {
        let mut kept = self.catalog.live.clone();
        kept.retain(|number| !self.deleted.contains(number));
        kept
    }

    /// `held` has the backups that are being read.
    async fn garbage(&self, held: &BTreeSet<u64>) -> Result<Garbage, Refusal> {
        let (archive, store) = (&self.archive, &self.archive.store);
        let mut with_files = BTreeSet::new();
        for kind in ["bases", "log", "index", "packs"] {
            with_files.extend(store.numbers(kind).await?);
        }
        let (mut kept, mut gone) = (self.kept(), Vec::new());
        for number in [&self.catalog.pruned[..], &self.deleted[..]].concat() {
            if held.contains(&number) {
                kept.push(number);
            } else if with_files.contains(&number) {
                // A foreign file with the name of a mark must not delete a backup.
                archive.blocks(&mark_name(number)).await?;
                gone.push(number);
            }
        }
        let mut garbage = Garbage::default();
        if gone.is_empty() {
            return Ok(garbage);
        }
        let named = named_packs(archive, kept).await?;
        for number in gone {
            garbage.bytes += store.size(&base_name(number)).await?.unwrap_or(0);
            garbage.names.push(base_name(number));
            for directory in directories(number) {
                for file in store.list(&directory).await? {
                    if !named.contains(&file.name) {
                        garbage.bytes += file.bytes;
                        garbage.names.push(file.name);
                    }
                }
                garbage.directories.push(directory);
            }
        }
        Ok(garbage)
    }
}

#[derive(Default)]
struct Garbage {
    names: Vec<String>,
    directories: Vec<String>,
    bytes: u64,
}

/// Returns the packs that the bases of these backups name. Their chunks name no others, but for packs of their own.
async fn named_packs(archive: &Archive, backups: Vec<u64>) -> Result<BTreeSet<String>, Refusal> {
    let mut named = BTreeSet::new();
    for number in backups {
        let mut places = Backup::read(archive, number).await?.places().await?;
        places.dedup_by_key(|place| place.pack);
        named.extend(places.iter().map(Place::pack_name));
    }
    Ok(named)
}

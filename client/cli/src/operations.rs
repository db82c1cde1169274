//! The operation of a command: one id for all its records in a cluster (FOLD-U1).
use dfs_fs::{Fs, Operation, v1};
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The operations of a command, by the profiles of their clusters.
#[derive(Default)]
pub(crate) struct Operations(Mutex<BTreeMap<Option<String>, Operation>>);

/// An operation that has records.
pub(crate) struct Recorded {
    pub(crate) id: v1::OperationId,
    pub(crate) profile: Option<String>,
    pub(crate) may_have_changes: bool,
}

impl Operations {
    fn all(&self) -> MutexGuard<'_, BTreeMap<Option<String>, Operation>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the client of a cluster, with changes that belong to the command.
    pub(crate) fn join(&self, fs: &Fs, profile: Option<&str>) -> Fs {
        let mut all = self.all();
        let known = all.entry(profile.map(str::to_owned));
        let operation = known.or_insert_with(|| fs.new_operation());
        fs.with_operation(Some(&*operation))
    }

    /// Returns the operations that have records. Usually a command changes only one cluster.
    pub(crate) fn recorded(&self) -> Vec<Recorded> {
        let all = self.all();
        let recorded = all.iter().filter(|(_, operation)| operation.has_records());
        let recorded = recorded.map(|(profile, operation)| Recorded {
            id: operation.id(),
            profile: profile.clone(),
            may_have_changes: operation.may_have_changes(),
        });
        recorded.collect()
    }
}

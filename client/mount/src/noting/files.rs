//! Turns inodes and open files into notes, and back.

use std::sync::Arc;

use dfs_fs::{Entry, Fs};
use dfs_wire::Refusal;

use crate::keeper::records::{self, File, Handle, Lock, Node, Record, Reserved};
use crate::mount::{Mount, OpenFile, State};
use crate::ops::list::Listing;
use crate::ops::locks::{LockOwner, LockState, NO_HANDLE};
use crate::ops::open::Opened;
use crate::rules::notes::Notes;
use crate::rules::table::{Name, Passed, Past, Table};

/// Each process gets a range of this size for the numbers of its handles.
const HANDLES_OF_ONE: u64 = 1 << 40;

pub(crate) fn adopt_nodes(table: &mut Table, fs: &Fs, notes: &Notes) -> Result<(), Refusal> {
    for (ino, mut node) in Node::all(notes) {
        fs.adopt_grants(std::mem::take(&mut node.entry.grants), false);
        let name_of = |records::Name { parent, name }: records::Name| Name { parent, name };
        let (view, mut names) = (node.view, node.names.into_iter().map(name_of));
        let Some(at) = names.next() else {
            continue;
        };
        let passed = Passed {
            entry: Entry::from_wire(node.entry)?,
            past: node.past_lsn.map(|lsn| Past { lsn, view }),
            at,
            other_names: names.collect(),
            lookups: node.lookups,
        };
        fs.keep_grants(ino, passed.entry.is_directory());
        table.adopt(ino, passed);
    }
    Ok(())
}

impl Mount {
    /// Notes the inodes and files that have changed.
    pub(crate) fn note_changed(&self, state: &mut State) {
        let mut inodes = std::mem::take(&mut state.table.unnoted);
        inodes.dedup();
        for ino in inodes {
            let passed = state.table.passed(ino);
            if self.options.restricted.is_some() {
                self.fs.keep_grants(
                    ino,
                    passed.as_ref().is_some_and(|it| it.entry.is_directory()),
                );
            }
            match passed {
                Some(passed) => self.noting.put(ino, &self.note_of_node(passed)),
                None => self.noting.delete::<Node>(ino),
            }
        }
        for ino in std::mem::take(&mut state.unnoted) {
            match state.files.get(&ino) {
                Some(file) => self.noting.put(ino, &self.note_of_file(ino, file)),
                None => self.noting.delete::<File>(ino),
            }
        }
        self.noting.flush();
    }

    fn note_of_node(&self, passed: Passed) -> Node {
        let mut entry = passed.entry.to_wire();
        entry.grants = self.fs.grants_of(entry.inode);
        let names = [passed.at].into_iter().chain(passed.other_names);
        let names = names.map(|Name { parent, name }| records::Name { parent, name });
        Node {
            entry,
            past_lsn: passed.past.map(|past| past.lsn),
            view: passed.past.map_or(0, |past| past.view),
            names: names.collect(),
            lookups: passed.lookups,
        }
    }

    fn note_of_file(&self, ino: u64, file: &OpenFile) -> File {
        let locks = file.changing_locks.iter().chain(&file.locks);
        let locks = locks.map(|(by, lock)| Lock {
            owner: by.owner,
            is_flock: by.is_flock,
            handle: lock.handle,
            is_in_doubt: lock.is_in_doubt,
        });
        File {
            has_unsaved: file.unsaved.weight() > 0,
            last_write: file.last_write,
            lost_until: file.lost_until,
            held_in: file.held_in.or(file.is_releasing.then_some(0)),
            locks: locks.collect(),
            session: file.session,
            grants: self.fs.grants_of(ino),
            quota: file.quota,
        }
    }

    /// Takes over the open files and directories of the earlier processes.
    pub(crate) fn adopt_files(self: &Arc<Self>, notes: &Notes, generation: u64) {
        self.with(|state| {
            state.handles = generation * HANDLES_OF_ONE;
            state.adopted_until = state.handles;
            for (handle, listing) in records::Listing::all(notes) {
                let listing = tokio::sync::Mutex::new(Listing::at(listing.lsn));
                state.listings.insert(handle, Arc::new(listing));
            }
            for (handle, note) in Handle::all(notes) {
                let file = state.files.entry(note.ino).or_default();
                (file.handles, file.was_read) = (file.handles + 1, true);
                file.adopted.insert(handle, note.request);
                file.openers.adopt(handle, note.opener);
            }
            for (ino, note) in File::all(notes) {
                self.adopt_file(state, ino, note);
            }
            // The next write replaces such a reservation, or it is given back.
            for (directory, _) in Reserved::all(notes) {
                state.set_credit(directory, 0, self.env.elapsed_us());
            }
        });
    }

    fn adopt_file(self: &Arc<Self>, state: &mut State, ino: u64, note: File) {
        self.fs.adopt_grants(note.grants, note.held_in.is_some());
        let file = state.files.entry(ino).or_default();
        (file.held_in, file.session) = (note.held_in, note.session);
        (file.last_write, file.lost_until) = (note.last_write, note.lost_until);
        (file.was_stored, file.quota) = (note.held_in.is_some(), note.quota);
        file.is_incomplete = note.has_unsaved;
        for lock in note.locks {
            let (owner, is_flock) = (lock.owner, lock.is_flock);
            let is_open = file.adopted.contains_key(&lock.handle);
            let handle = if is_open { lock.handle } else { NO_HANDLE };
            let adopted = LockState {
                handle,
                is_in_doubt: lock.is_in_doubt,
            };
            file.add_lock(LockOwner { owner, is_flock }, adopted);
        }
        // The earlier process has ended during its release.
        if file.handles == 0 {
            file.handles = 1;
            let (own, handle) = (self.clone(), NO_HANDLE);
            let opened = Opened { ino, handle };
            self.spawn("close", async move { own.close(opened).await });
        }
        if note.has_unsaved {
            self.lose(state, ino, "the mount process was killed");
        }
    }
}

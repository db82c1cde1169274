//! Makes, moves, lists and removes named pins, which keep a part of the past beyond the retention (FOLD-K1).

use std::collections::BTreeSet;

use bytes::Bytes;
use dfs_wire::v1::answer::Body;
use dfs_wire::v1::change_pin::Change;
use dfs_wire::v1::request::Op;
use dfs_wire::v1::{NamedPinKind, PinId, mutate};
use dfs_wire::{Code, Refusal, v1};

use crate::address::Address;
use crate::entry::{Committed, Seen};
use crate::fs::Fs;
use crate::when::{Consistency, When};

impl Fs {
    /// Makes a pin for the entry at `at`, which must begin at the root and lead through no symlink. With [`When::Head`], the
    /// LSN of the pin is that of the answer. This LSN is also the pin's first version.
    ///
    /// `Exists` if there is a pin of this kind and name. `Trimmed` if the moment, or for a range pin the log since then, is
    /// no longer kept.
    pub async fn create_pin(
        &self,
        id: &PinId,
        at: &Address,
        when: When,
        options: v1::PinOptions,
    ) -> Result<Committed, Refusal> {
        let path = at.to_wire();
        if path.base_inode != 0 {
            let why = "the path of a pin must begin at the root";
            return Err(Refusal::new(Code::Invalid, at.to_string(), why));
        }
        let create = v1::CreatePin {
            tree: path.tree,
            path: path.path,
            lsn: self.lsn_to_pin(when).await?,
            position: Bytes::new(),
            options: Some(options),
        };
        self.change_pin(id, Change::Create(create)).await
    }

    /// Changes the options that are present. The version of the pin stays.
    pub async fn set_pin(&self, id: &PinId, options: v1::PinOptions) -> Result<Committed, Refusal> {
        self.change_pin(id, Change::Set(options)).await
    }

    /// Moves a range pin forward to `to.lsn`, the last LSN that its user has processed. The LSN of the answer is the pin's
    /// next version. This also works on full log units and in safe mode.
    ///
    /// `Conflict` if the pin no longer has this version. `Trimmed` if its policy has dropped or restarted it: [`Fs::pin`]
    /// says what was lost, and [`Fs::seek_pin`] makes it active again.
    ///
    /// The advance is a record itself. Do not advance only to pass it, or an idle log never comes to rest.
    pub async fn advance_pin(
        &self,
        id: &PinId,
        version: u64,
        to: v1::MovePin,
    ) -> Result<Committed, Refusal> {
        let fs = self.with_if_lsn(Some(version));
        fs.change_pin(id, Change::Advance(to)).await
    }

    /// Moves a range pin to any moment that is still kept, and makes it active. The LSN of the answer is its next version.
    pub async fn seek_pin(
        &self,
        id: &PinId,
        when: When,
        position: Bytes,
    ) -> Result<Committed, Refusal> {
        let lsn = self.lsn_to_pin(when).await?;
        self.change_pin(id, Change::Seek(v1::MovePin { lsn, position }))
            .await
    }

    /// Removes a pin. What only it has kept is then deleted.
    pub async fn remove_pin(&self, id: &PinId) -> Result<Committed, Refusal> {
        self.change_pin(id, Change::Remove(true)).await
    }

    /// Returns a pin. `NotFound` if there is none that this user may see.
    pub async fn pin(&self, id: &PinId) -> Result<Seen<v1::PinReport>, Refusal> {
        let mut page = self.pins_page(id.kind(), &id.name, None).await?;
        let Some(report) = page.value.pins.pop().filter(|_| !id.name.is_empty()) else {
            let kind = id.kind().word();
            let what = format!("no {kind} `{}`", id.name);
            let why = format!("no {kind} has this name");
            let refusal = Refusal::new(Code::NotFound, what, why).at(page.lsn);
            return Err(refusal.advice(match id.kind() {
                NamedPinKind::Snapshot => "dfsctl snapshot list shows all snapshots",
                NamedPinKind::Branch => "dfsctl branch list shows all branches",
                NamedPinKind::Consumer => "dfsctl feed consumer list shows all consumers",
                NamedPinKind::Stream => "dfsctl repl list shows all streams",
                NamedPinKind::Mirror => "dfsctl repl list shows all mirrors",
                _ => "dfsctl pin list shows all pins",
            }));
        };
        Ok(page.map(|_| report))
    }

    /// Returns the pins that this user may see, sorted by kind and name. `Unspecified`: those of all kinds.
    pub async fn pins(&self, kind: NamedPinKind) -> Result<Seen<Vec<v1::PinReport>>, Refusal> {
        let (mut all, mut from) = (Vec::new(), None);
        loop {
            let mut page = self.pins_page(kind, "", from).await?;
            all.append(&mut page.value.pins);
            from = page.value.next.take();
            if from.is_none() {
                return Ok(page.map(|_| all));
            }
        }
    }

    /// Returns whether all these pins of an earlier state still exist. A new pin with the same name is another one.
    pub async fn has_pins(&self, earlier: &[v1::NamedPin]) -> Result<bool, Refusal> {
        let fs = self.with_consistency(Consistency::Linearizable);
        let present = fs.pins(NamedPinKind::Unspecified).await?.value;
        let present = present.iter().filter_map(|it| it.pin.as_ref());
        let present: BTreeSet<_> = present.map(|it| (it.created_lsn, &it.name)).collect();
        Ok(earlier
            .iter()
            .all(|it| present.contains(&(it.created_lsn, &it.name))))
    }

    /// Returns the pins that keep a state before an LSN, even if that history is given up.
    pub async fn pins_before(&self, lsn: u64) -> Result<Vec<v1::NamedPin>, Refusal> {
        let all = match self.pins(NamedPinKind::Unspecified).await {
            // An older build has no pins.
            Err(refusal) if refusal.code() == Code::Mismatch => return Ok(Vec::new()),
            all => all?.value,
        };
        let keeps = |pin: &v1::NamedPin| pin.point().or(pin.cursor()).is_some_and(|it| it < lsn);
        Ok(all
            .into_iter()
            .filter_map(|it| it.pin)
            .filter(keeps)
            .collect())
    }

    /// Returns the moment of a snapshot, for any read or copy.
    pub async fn at_snapshot(&self, name: &str) -> Result<When, Refusal> {
        let report = self.pin(&PinId::new(NamedPinKind::Snapshot, name)).await?;
        Ok(When::Lsn(report.value.pin.unwrap_or_default().lsn))
    }

    /// Returns 0 for the present: the record then pins its own LSN.
    pub(crate) async fn lsn_to_pin(&self, when: When) -> Result<u64, Refusal> {
        if when == When::Head {
            return Ok(0);
        }
        match self.resolve(when).await?.lsn {
            0 => {
                let why = "the cluster did not exist then";
                Err(Refusal::new(
                    Code::NotFound,
                    "cannot keep the state of this moment",
                    why,
                ))
            }
            lsn => Ok(lsn),
        }
    }

    pub(crate) async fn change_pin(
        &self,
        id: &PinId,
        change: Change,
    ) -> Result<Committed, Refusal> {
        let op = mutate::Op::ChangePin(Box::new(v1::ChangePin {
            id: Some(id.clone()),
            change: Some(change),
        }));
        Box::pin(self.mutate_there(id, op)).await
    }

    async fn pins_page(
        &self,
        kind: NamedPinKind,
        name: &str,
        from: Option<PinId>,
    ) -> Result<Seen<v1::Pins>, Refusal> {
        let request = v1::PinsRequest {
            kind: kind as i32,
            name: name.to_owned(),
            from,
            stream_row: None,
        };
        let page = self.ask("pins", Op::Pins(request), |body| match body {
            Body::Pins(page) => Some(page),
            _ => None,
        });
        page.await
    }
}

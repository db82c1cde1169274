//! The keeper opens the session, finds the new primary when asked to, and renews the lease.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dfs_rpc::trace::within;
use dfs_wire::v1::answer::Body;
use dfs_wire::v1::request::Op;
use dfs_wire::{CONTROL_SHARD, Code, Refusal, v1};
use tokio::sync::watch;

use super::{Fresh, Grant, Opened, State, Unopened, Wanted};
use crate::dialog::{Dialog, Pauses, Retried, asks_again, silent};

/// The lease is renewed after a third of its length, so two renewals may fail.
const RENEW_AT: u64 = 3;

pub(super) struct Keeper {
    dialog: Arc<Dialog>,
    publish: watch::Sender<State>,
    demand: watch::Receiver<Wanted>,
    generation: u64,
    granted: Option<Grant>,
    /// The session that is opened next. A repeated OpenSession opens the same session.
    unopened: Unopened,
    fresh: Arc<Fresh>,
}

impl Keeper {
    pub(super) fn new(
        dialog: Arc<Dialog>,
        publish: watch::Sender<State>,
        demand: watch::Receiver<Wanted>,
        unopened: Unopened,
        fresh: Arc<Fresh>,
    ) -> Keeper {
        Keeper {
            dialog,
            publish,
            demand,
            generation: 0,
            granted: None,
            unopened,
            fresh,
        }
    }

    /// `continued` names the session of an earlier process, which is renewed instead of opening one.
    pub(super) async fn run(mut self, continued: Option<Grant>) {
        self.granted = continued;
        loop {
            let generation = self.generation;
            let renewal = self.granted.as_ref().map(|grant| grant.lease_us / RENEW_AT);
            let env = self.dialog.env.clone();
            let (asker, opened) = tokio::select! {
                biased;
                demanded = self.demand.wait_for(|wanted| wanted.generation > generation) => {
                    match demanded {
                        Ok(wanted) => (wanted.asker, wanted.opened.clone()),
                        Err(_) => return, // no caller is left
                    }
                }
                // A renewal belongs to no request, so it is in no trace.
                () = env.sleep(Duration::from_micros(renewal.unwrap_or(0))), if renewal.is_some() => (None, None),
            };
            let is_first =
                |opened: &Opened| self.granted.is_none() && opened.nonce == self.unopened.nonce;
            match opened.filter(is_first) {
                Some(opened) => {
                    let grant = self.grant(opened.granted, opened.settings_lsn, opened.primary);
                    self.publish(Ok(grant));
                }
                None => within(asker, self.renew()).await,
            }
        }
    }

    /// Retries until the primary grants a session or refuses with a permanent reason.
    async fn renew(&mut self) {
        let (mut pauses, mut retried) = (Pauses::default(), Retried::default());
        let mut is_first = true;
        loop {
            let refusal = match self.ask(&mut retried).await {
                Ok(grant) => return self.publish(Ok(grant)),
                Err(refusal) => refusal,
            };
            let code = refusal.code();
            let is_led = is_first && code == Code::Moved && !refusal.get().primary.is_empty();
            is_first = false;
            match code {
                Code::SessionGone => self.forget(),
                code if asks_again(code) => {}
                _ => return self.publish(Err(refusal)),
            }
            self.publish
                .send_modify(|state| state.trouble = Some(retried.why(&self.dialog, refusal)));
            if !is_led {
                let far = self.dialog.deadline();
                pauses.pause(&self.dialog.env, far).await;
            }
        }
    }

    fn forget(&mut self) {
        self.granted = None;
        self.publish.send_modify(|state| state.open = 0);
        self.unopened = Unopened::new(&self.dialog.env);
    }

    fn publish(&mut self, granted: Result<Grant, Refusal>) {
        self.generation += 1;
        let generation = self.generation;
        let granted = granted.map(|grant| Grant {
            generation,
            ..grant
        });
        if let Ok(grant) = &granted {
            self.dialog.places.set_primary(grant.shard, &grant.primary);
            self.granted = Some(grant.clone());
        }
        let state = State {
            generation,
            unopened: self.unopened.clone(),
            granted: Some(granted),
            open: self.granted.as_ref().map_or(0, |grant| grant.session),
            trouble: None,
        };
        self.publish.send_replace(state);
    }

    async fn ask(&mut self, retried: &mut Retried) -> Result<Grant, Refusal> {
        let dialog = self.dialog.clone();
        let patience = dialog.config.attempt_timeout;
        let deadline = dialog.env.now() + patience;
        let request = self.request();
        let placed = dialog
            .env
            .timeout(patience, dialog.place_for_changes(CONTROL_SHARD))
            .await;
        let address = placed.map_err(|_| silent("the sequencer"))??;
        let sent = dialog.env.now();
        let asked = dialog.ask_at(&address, request, None, deadline);
        let heard = tokio::select! {
            biased;
            heard = dialog.answer_of(&address, sent, patience, asked) => heard,
            // Changes wait for the keeper, so it stops waiting when another request has learned of a successor.
            () = dialog.places.until_replaced(CONTROL_SHARD, &address) => return Err(silent(&address)),
        };
        let answered = match heard {
            Some(Ok(answer)) => match answer.body {
                Some(Body::Session(session)) => {
                    self.fresh.heard(sent, answer.settings_lsn);
                    Ok((session, answer.settings_lsn))
                }
                Some(Body::Refusal(refusal)) => Err(retried.refused(&dialog, refusal)),
                _ => Err(crate::ops::unexpected_answer("the session")),
            },
            Some(Err(failed)) => Err(failed.into_refusal()),
            None => Err(silent(&address)),
        };
        match answered {
            Ok((granted, settings_lsn)) => Ok(self.grant(granted, settings_lsn, address)),
            Err(refusal) => {
                // A materializer of another cluster may have taken the address of a replica.
                let may_be_stranger = matches!(refusal.code(), Code::Mismatch | Code::Denied);
                if asks_again(refusal.code()) || may_be_stranger {
                    let deadline = dialog.env.now() + patience;
                    dialog
                        .look_elsewhere(CONTROL_SHARD, &address, &refusal, deadline)
                        .await;
                }
                Err(refusal)
            }
        }
    }

    fn request(&self) -> Op {
        match &self.granted {
            Some(grant) => Op::KeepSession(v1::KeepSession {
                session: grant.session,
            }),
            None => Op::OpenSession(v1::OpenSession {
                client_nonce: Bytes::copy_from_slice(&self.unopened.nonce.to_be_bytes()),
            }),
        }
    }

    fn grant(&self, granted: v1::SessionGranted, settings_lsn: u64, primary: String) -> Grant {
        let same = self
            .granted
            .as_ref()
            .filter(|grant| grant.session == granted.session);
        let lease_us = match granted.lease_us {
            0 => dfs_wire::limits::SESSION_LEASE_US,
            lease_us => lease_us,
        };
        Grant {
            generation: 0,
            nonce: self.unopened.nonce,
            session: granted.session,
            shard: granted.shard,
            term: granted.term,
            lease_us,
            primary,
            settings: granted.settings.unwrap_or_default(),
            settings_lsn,
            slots: self.unopened.slots.clone(),
            extents: same.map_or_else(Arc::default, |grant| grant.extents.clone()),
        }
    }
}

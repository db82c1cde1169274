//! Passes the table of users between the members, over their keep-alive streams (FOLD-A4).
use super::SequencerRole;
use crate::board::Board;
use dfs_rpc::access::Gate;
use dfs_rpc::caller::{Authentication, Caller};
use dfs_wire::v1;
use tokio::sync::mpsc;

/// The interval at which a member gets the time. Clocks drift far less in it than expiries allow for.
const TIME_EVERY_US: u64 = 1_000_000;

/// The part of a beat that is about the table.
pub(super) struct Offer {
    table: Option<Box<v1::Access>>,
    member_lsn: u64,
}

impl Offer {
    /// Takes the table out of the beat, because the board keeps the last beat of each member.
    pub(super) fn take(beat: &mut v1::Beat) -> Offer {
        Offer {
            table: beat.access.take(),
            member_lsn: beat.access_lsn,
        }
    }
}

/// The sequencer's side of one stream.
pub(super) struct Relay {
    gate: Gate,
    authentication: Authentication,
    news: mpsc::Sender<v1::AccessNews>,
    /// The LSN of the last table that this stream has carried, in either direction.
    carried_lsn: u64,
    /// The time in the last news.
    sent_us: Option<u64>,
}

/// Returns true if a caller may take part in the exchange. A process without a certificate proves nothing, but until
/// credentials are required it may read and change the table anyway.
fn is_trusted(gate: &Gate, authentication: Authentication) -> bool {
    match authentication {
        Authentication::Member | Authentication::OwnProcess => true,
        Authentication::Asserted => gate.access().security() != v1::Security::Required,
        Authentication::User => false,
    }
}

/// Returns true if the table of a caller is accepted. The own table may be outdated, and credentials may be required
/// by now. So only a certificate counts once security has been on: `security on` gives every member one before it
/// changes the table.
fn may_offer(gate: &Gate, authentication: Authentication) -> bool {
    let access = gate.access();
    // The first access key is made by `security on`, and `security off` keeps the keys.
    let has_been_on = access.security() != v1::Security::Off || !access.table().keys.is_empty();
    let needs_certificate = has_been_on && gate.secret().is_some();
    is_trusted(gate, authentication)
        && !(needs_certificate && authentication == Authentication::Asserted)
}

impl SequencerRole {
    /// Returns the table for a process that registers, so that it has it before its roles serve.
    pub(super) fn table_for(&self, caller: &Caller) -> Option<Box<v1::Access>> {
        let gate = self.config.gate.as_ref()?;
        let is_given = gate.lsn() > 0 && is_trusted(gate, caller.authentication());
        is_given.then(|| Box::new(gate.access().table().clone()))
    }
}

impl Relay {
    /// Returns `None` if the caller takes no part.
    pub(super) fn new(
        gate: Option<&Gate>,
        caller: &Caller,
        news: mpsc::Sender<v1::AccessNews>,
    ) -> Option<Relay> {
        let authentication = caller.authentication();
        let gate = gate.filter(|gate| is_trusted(gate, authentication))?;
        Some(Relay {
            gate: gate.clone(),
            authentication,
            news,
            carried_lsn: 0,
            sent_us: None,
        })
    }

    /// Handles one beat. Returns false if the stream must end.
    pub(super) fn exchange(&mut self, board: &Board, offer: Offer) -> bool {
        let member_lsn = offer.member_lsn;
        let (next_lsn, now_us) = board.with(|seen| {
            // The process of this sequencer may not have registered yet.
            self.gate.hear_renewals(&seen.order.renewals);
            (seen.order.next_lsn, board.clock_us(seen))
        });
        self.receive(offer, next_lsn);
        self.answer(member_lsn, now_us)
    }

    /// Puts the table of a member in force, if it is newer. No table can be newer than the log.
    fn receive(&mut self, offer: Offer, next_lsn: u64) {
        if let Some(table) = offer.table
            && table.lsn < next_lsn
            && may_offer(&self.gate, self.authentication)
        {
            self.carried_lsn = self.carried_lsn.max(table.lsn);
            self.gate.hear(*table);
        }
    }

    /// Answers a beat, if there is news. A cluster that never had users has none.
    ///
    /// Returns false if the stream must end, because credentials are required now. The transport ends it at the same
    /// time, so the member may not get the table that says so.
    fn answer(&mut self, member_lsn: u64, now_us: u64) -> bool {
        let goes_on = is_trusted(&self.gate, self.authentication);
        let access = self.gate.access();
        let lsn = access.lsn();
        let lacks = lsn > member_lsn.max(self.carried_lsn);
        let is_due = |sent_us: u64| now_us.abs_diff(sent_us) >= TIME_EVERY_US;
        let has_news = lacks || lsn.max(member_lsn) > 0 && self.sent_us.is_none_or(is_due);
        // If the member has not read the last news, a later beat tries again.
        if has_news && let Ok(room) = self.news.try_reserve() {
            let table = lacks.then(|| access.table().clone());
            room.send(v1::AccessNews { lsn, now_us, table });
            self.carried_lsn = self.carried_lsn.max(lsn);
            self.sent_us = Some(now_us);
        }
        goes_on
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dfs_env::Env;

    fn table(lsn: u64, security: v1::Security) -> v1::Access {
        v1::Access {
            lsn,
            security: security.into(),
            ..v1::Access::default()
        }
    }

    #[tokio::test]
    async fn a_member_gets_each_table_once_and_the_time_every_second() {
        let (gate, (sender, mut news)) = (Gate::new(Env::real()), mpsc::channel(1));
        let mut relay = Relay::new(Some(&gate), Caller::own(), sender).expect("trusted");
        let mut beat = |member_lsn, now_us| {
            assert!(relay.answer(member_lsn, now_us));
            news.try_recv().ok().map(|news| news.table.is_some())
        };
        assert_eq!(beat(0, 0), None, "a cluster without users sends nothing");
        gate.hear(table(5, v1::Security::Off));
        assert_eq!(beat(0, 100), Some(true));
        assert_eq!(beat(0, 200), None);
        assert_eq!(beat(5, 100 + TIME_EVERY_US), Some(false));
    }

    #[tokio::test]
    async fn a_caller_without_a_certificate_takes_part_until_credentials_are_required() {
        let (gate, (sender, _news)) = (Gate::new(Env::real()), mpsc::channel(1));
        let caller = Caller::member(3);
        let mut relay = Relay::new(Some(&gate), &caller, sender.clone()).expect("trusted");
        let mut send = |table| {
            let mut beat = v1::Beat {
                access: Some(Box::new(table)),
                ..v1::Beat::default()
            };
            relay.receive(Offer::take(&mut beat), 10);
            gate.lsn()
        };
        assert_eq!(send(table(10, v1::Security::Off)), 0);
        assert_eq!(send(table(4, v1::Security::Optional)), 4);
        assert_eq!(send(table(5, v1::Security::Required)), 5);
        assert_eq!(send(table(6, v1::Security::Off)), 5);
        assert!(!relay.answer(5, 0));
        assert!(Relay::new(Some(&gate), &caller, sender).is_none());
    }

    #[tokio::test]
    async fn a_table_needs_a_certificate_once_security_has_been_on() {
        let gate = Gate::new(Env::real());
        gate.set_secret(dfs_keys::Secret::random());
        let mut off_again = table(3, v1::Security::Off);
        off_again.keys.push(v1::AccessKey::default());
        for (own, is_open) in [
            (table(1, v1::Security::Off), true),
            (table(2, v1::Security::Optional), false),
            (off_again, false),
        ] {
            gate.hear(own);
            assert_eq!(may_offer(&gate, Authentication::Asserted), is_open);
            assert!(may_offer(&gate, Authentication::Member));
        }
    }
}

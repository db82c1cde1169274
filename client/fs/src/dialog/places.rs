//! The addresses of materializers: the list from the sequencer, and the primary of each shard if it is known.

use std::collections::BTreeMap;
use std::time::Duration;

use dfs_rpc::trace::waits_for;
use dfs_wire::format::ONE_COMMIT;
use dfs_wire::{CONTROL_SHARD, Code, Refusal, v1};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::{Dialog, Pauses};

#[derive(Default)]
pub(crate) struct Places {
    state: Mutex<State>,
    /// Wakes those that wait for another primary.
    primary_named: Notify,
}

#[derive(Default)]
struct State {
    /// The addresses, live members first.
    addresses: Vec<String>,
    /// By shard: the member that has granted the session, or that another one has named. It gets all requests, unless it is slow.
    primaries: BTreeMap<u64, String>,
    /// By shard: the primary according to the list of members. It gets changes, and reads go to any member.
    listed_primaries: BTreeMap<u64, String>,
    /// Selects an address. It moves to the next one whenever the current one failed.
    turn: usize,
    asked: Option<Instant>,
    /// The newest LSN that the sequencer or a refusal has named.
    last_lsn: u64,
    /// The data format that the whole cluster understands.
    format: u32,
    is_mirror: bool,
}

impl State {
    fn current(&self) -> Option<&String> {
        self.addresses.get(self.turn % self.addresses.len().max(1))
    }

    fn primary(&self, shard: u64) -> Option<&String> {
        self.primaries
            .get(&shard)
            .or(self.listed_primaries.get(&shard))
    }
}

/// The shortest time between two questions to the sequencer, however many requests fail at once.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(100);

impl Places {
    /// `chance` selects the first member, so that clients begin at different ones.
    pub(crate) fn new(chance: u64) -> Places {
        let state = State {
            turn: (chance % 1024) as usize,
            ..State::default()
        };
        Places {
            state: Mutex::new(state),
            primary_named: Notify::new(),
        }
    }

    /// Returns the address to ask now. This is the primary if it is known, because one stream then carries
    /// everything.
    pub(crate) fn known(&self, shard: u64) -> Option<String> {
        let state = self.state.lock();
        state.primaries.get(&shard).or(state.current()).cloned()
    }

    /// Returns the address to send a change to now.
    pub(crate) fn known_for_changes(&self, shard: u64) -> Option<String> {
        let state = self.state.lock();
        state.primary(shard).or(state.current()).cloned()
    }

    /// Returns once another member is known as the primary.
    pub(crate) async fn until_replaced(&self, shard: u64, address: &str) {
        let is_replaced = || {
            self.state
                .lock()
                .primary(shard)
                .is_some_and(|it| it != address)
        };
        loop {
            let named = self.primary_named.notified();
            if is_replaced() {
                return;
            }
            named.await;
        }
    }

    /// Returns all addresses from the current one on, so that clients which leave a member spread over the others.
    pub(super) fn in_turn(&self) -> Vec<String> {
        let state = self.state.lock();
        let mut all = state.addresses.clone();
        all.rotate_left(state.turn % state.addresses.len().max(1));
        all
    }

    /// Returns how many materializers could be asked.
    pub(crate) fn count(&self) -> usize {
        self.state.lock().addresses.len()
    }

    pub(crate) fn set_primary(&self, shard: u64, address: &str) {
        self.state
            .lock()
            .primaries
            .insert(shard, address.to_owned());
        self.primary_named.notify_waiters();
    }

    /// Notes that this address did not serve a request, so that another one is asked next.
    pub(crate) fn failed(&self, address: &str) {
        let mut state = self.state.lock();
        state.primaries.retain(|_, it| it.as_str() != address);
        state
            .listed_primaries
            .retain(|_, it| it.as_str() != address);
        // Several requests may fail there at once, and must not lead back to it.
        if state.current().is_some_and(|current| current == address) {
            state.turn = state.turn.wrapping_add(1);
        }
        // The list of members may already name a successor.
        self.primary_named.notify_waiters();
    }

    /// Returns whether the sequencer may be asked again. If so, notes that it was asked now.
    fn is_due(&self, now: Instant) -> bool {
        let mut state = self.state.lock();
        let due = state
            .asked
            .is_none_or(|asked| now - asked >= ASK_AGAIN_AFTER);
        if due {
            state.asked = Some(now);
        }
        due
    }

    /// Notes that the log has this LSN.
    pub(crate) fn heard_of(&self, lsn: u64) {
        let mut state = self.state.lock();
        state.last_lsn = state.last_lsn.max(lsn);
    }

    /// Returns the address for a change that opens the session itself, and the LSN by which the change is routed.
    /// `None`: this cluster requires an open session before the first change. `answered_lsn`: the newest LSN of all
    /// answers.
    pub(crate) fn for_unopened_session(&self, answered_lsn: u64) -> Option<(String, u64)> {
        let address = self.known_for_changes(CONTROL_SHARD)?;
        let state = self.state.lock();
        let last_lsn = state.last_lsn.max(answered_lsn);
        let takes = state.format >= ONE_COMMIT && last_lsn > 0;
        takes.then_some((address, last_lsn))
    }

    pub(crate) fn is_mirror(&self) -> bool {
        self.state.lock().is_mirror
    }

    fn learn(&self, members: &v1::Members) {
        self.state.lock().is_mirror = members.is_mirror;
        let mut listed: Vec<&v1::Member> = members
            .members
            .iter()
            .filter(|member| member.is_materializer())
            .collect();
        if listed.is_empty() {
            // A sequencer that has just started knows no members yet. The known ones may still answer.
            return;
        }
        listed.sort_by_key(|member| (member.gone, member.rank, member.node_id));
        let live = listed.iter().filter(|member| !member.gone).count();
        listed.truncate(live.max(1)); // if all members are gone, the list may be out of date
        let mut state = self.state.lock();
        state.addresses = listed.iter().map(|member| member.address.clone()).collect();
        state.listed_primaries.clear();
        // If two members claim a shard, the first one in the list stays.
        for member in listed.iter().take(live).rev() {
            for shard in &member.primary_of {
                state
                    .listed_primaries
                    .insert(*shard, member.address.clone());
            }
        }
        state.format = members.format;
        self.primary_named.notify_waiters();
    }
}

impl Dialog {
    /// Returns the newest LSN that this client has heard of.
    pub(crate) fn last_lsn(&self) -> u64 {
        self.places.state.lock().last_lsn.max(self.newest.lsn())
    }

    /// Like [`Places::for_unopened_session`], with the newest LSN that this client has seen.
    pub(crate) fn for_unopened_session(&self) -> Option<(String, u64)> {
        self.places.for_unopened_session(self.newest.lsn())
    }

    /// Asks the sequencer for the members. Keeps the old list if it does not answer.
    pub(crate) async fn refresh_places(&self) -> Result<(), Refusal> {
        let status = self.connector.sequencer().await?.status().await?;
        let members = status.members.unwrap_or_default();
        self.gone
            .send_modify(|it| it.learn(&members, self.env.now()));
        self.places.learn(&members);
        self.places.heard_of(status.next_lsn.saturating_sub(1));
        Ok(())
    }

    /// Does the same after a failure, but not too often.
    pub(crate) async fn refresh_failed_places(&self) -> Result<(), Refusal> {
        match self.places.is_due(self.env.now()) {
            true => self.refresh_places().await,
            false => Ok(()),
        }
    }

    /// Returns the address to ask now. Asks the sequencer if no address is known.
    pub(crate) async fn place(&self, shard: u64) -> Result<String, Refusal> {
        if let Some(address) = self.places.known(shard) {
            return Ok(address);
        }
        self.learn_places().await?;
        self.places.known(shard).ok_or_else(no_place)
    }

    /// Does the same for a change.
    pub(crate) async fn place_for_changes(&self, shard: u64) -> Result<String, Refusal> {
        if let Some(address) = self.places.known_for_changes(shard) {
            return Ok(address);
        }
        self.learn_places().await?;
        self.places.known_for_changes(shard).ok_or_else(no_place)
    }

    async fn learn_places(&self) -> Result<(), Refusal> {
        waits_for(|| "the sequencer, for the list of members".into());
        self.refresh_places().await
    }
}

fn no_place() -> Refusal {
    let why = "the cluster has no materializer that is running";
    Refusal::new(Code::Unavailable, "the file system does not answer", why)
}

impl Dialog {
    /// Asks for the members for the first time. Retries, so that a cluster that is just starting is found.
    pub(crate) async fn find_members(&self) -> Result<(), Refusal> {
        let deadline = self.deadline();
        let mut pauses = Pauses::default();
        loop {
            let found = self
                .env
                .timeout(self.left(deadline), self.refresh_places())
                .await;
            let refusal = match found {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(refusal)) => refusal,
                Err(_) => return Err(super::silent("the sequencer")),
            };
            if !super::asks_again(refusal.code()) || !pauses.pause(&self.env, deadline).await {
                return Err(refusal);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Places;
    use dfs_wire::v1;

    #[test]
    fn each_shard_has_its_own_primary() {
        let primary_of = |shard: u64| v1::Member {
            node_id: shard + 1,
            address: format!("primary-{shard}"),
            roles: vec!["materializer".into()],
            primary_of: vec![shard],
            ..v1::Member::default()
        };
        let places = Places::new(0);
        places.learn(&v1::Members {
            members: vec![primary_of(0), primary_of(1)],
            ..v1::Members::default()
        });
        let address = |shard| places.known_for_changes(shard).unwrap();
        assert_eq!([address(0), address(1)], ["primary-0", "primary-1"]);
        places.set_primary(1, "another");
        assert_eq!([address(0), address(1)], ["primary-0", "another"]);
        places.failed("another");
        assert_eq!([address(0), address(1)], ["primary-0", "primary-1"]);
    }

    #[test]
    fn a_list_without_materializers_leaves_the_known_ones() {
        let places = Places::new(0);
        let member = v1::Member {
            address: "known".into(),
            roles: vec!["materializer".into()],
            ..v1::Member::default()
        };
        places.learn(&v1::Members {
            members: vec![member],
            ..v1::Members::default()
        });
        places.learn(&v1::Members::default());
        assert_eq!(places.known(0).as_deref(), Some("known"));
    }
}

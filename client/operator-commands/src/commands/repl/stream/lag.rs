//! Finds the oldest change that a stream has not sent. The lag of its pin does not say this: the pin stays before the
//! records of the stream itself, and the log time of an idle cluster does not advance.
use dfs_fs::{Address, Fs, Stream};
use dfs_wire::v1;
use prost::Message;

/// A paused stream can be far behind in a log that has only changes of other directories. The search then ends early, and
/// the lag is an upper bound.
const PAGES_MAX: u32 = 16;

/// How far the other cluster is behind the changes of this one.
#[derive(Clone, Copy, Default)]
pub(super) struct Lag {
    /// The records since the oldest change that waits, including it.
    pub(super) records: u64,
    pub(super) us: u64,
    /// The entries that existed at the creation of the stream are not all sent.
    pub(super) is_copying: bool,
}

/// Returns the lag at `lsn`, or `None` if the user cannot read the settings or the changes.
pub(super) async fn at(fs: &Fs, pin: &v1::NamedPin, lsn: u64, now_us: u64) -> Option<Lag> {
    let settings = Stream::settings_of(pin).ok()?;
    if settings.is_target && !settings.is_two_way {
        return Some(Lag::default());
    }
    let position = v1::StreamPosition::decode(&pin.position[..]).ok()?;
    let cursor = match settings.is_target {
        true => position.target,
        false => position.source,
    };
    let since = |first_lsn: u64, time_us: u64| Lag {
        records: (lsn + 1).saturating_sub(first_lsn),
        us: now_us.saturating_sub(time_us),
        is_copying: first_lsn == pin.created_lsn,
    };
    let Some(cursor) = cursor.filter(|it| it.lsn > pin.created_lsn) else {
        return Some(since(pin.created_lsn, pin.created_us));
    };
    let top = Address::new(&pin.path).ok()?;
    let mut feed = fs.feed(&top, cursor.lsn).until(lsn);
    for _ in 0..PAGES_MAX {
        let Some(events) = Box::pin(feed.next_page()).await.ok()? else {
            return Some(Lag::default());
        };
        if let Some(first) = events.iter().find(|it| !has_arrived_by(it, &pin.name)) {
            return Some(since(first.lsn, first.log_time_us));
        }
    }
    Some(since(feed.cursor().lsn, feed.cursor().log_time_us))
}

/// Returns whether the stream has brought this change from the other cluster.
fn has_arrived_by(event: &v1::FeedEvent, stream: &str) -> bool {
    (event.origin.as_deref()).is_some_and(|it| it.stream == stream && !it.via.is_empty())
}

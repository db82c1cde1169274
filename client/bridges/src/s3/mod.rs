//! Turns the feed below the root of a gateway into the events of S3 that its buckets have asked for.
//!
//! An event of the feed only says which keys may have changed. The states before and after its record say how, and the
//! consumer keeps both until the event is acknowledged. So an event gives the same messages in every attempt.
//!
//! - `places.rs`: finds the key of a path
//! - `step.rs`: compares the two states of a key, and writes the message
mod places;
mod step;

use crate::relay::Message;
use dfs_cli::{Exit, Failure, Outcome};
use dfs_fs::v1::FeedAction;
use dfs_fs::v1::object_request::Wanted;
use dfs_fs::{Address, Fs, ObjectAddress, Refusal, When, is_unfinished, v1};
use dfs_wire::objects::{
    EVENT_TARGET, KEY_BYTES_MAX, NOTIFICATIONS, NOTIFICATIONS_MAX, PAGE_OBJECTS_MAX,
};
use futures::TryStreamExt;
use futures::future::try_join_all;
use prost::Message as _;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use step::{Side, Step, if_usable};

/// The keys that are looked up together.
const STEPS_AT_ONCE: usize = 32;
/// The settings of a bucket can have 64 KiB.
const BUCKETS_MAX: usize = 1024;

type Notifications = Arc<Vec<v1::BucketNotification>>;

pub(crate) struct Notifier {
    fs: Fs,
    target: String,
    root: Address,
    events: VecDeque<Arc<v1::FeedEvent>>,
    steps: VecDeque<Step>,
    /// The notifications of buckets for this target, as of the first of `events`.
    buckets: BTreeMap<String, Notifications>,
}

/// Returns true if the event stands for everything below a directory too.
fn moves_keys(event: &v1::FeedEvent) -> bool {
    match event.action() {
        FeedAction::Rename | FeedAction::Restore => true,
        // A deletion also removes the directories that it has emptied. They follow its own event.
        FeedAction::Remove => event.index == 0,
        _ => false,
    }
}

impl Notifier {
    /// Returns `None` if the consumer with this pin is no target of buckets.
    pub(crate) fn of(fs: &Fs, pin: v1::NamedPin) -> Outcome<Option<Notifier>> {
        if pin.settings != EVENT_TARGET {
            return Ok(None);
        }
        if fs.is_restricted() {
            let what = format!("cannot send the events of S3 for {}", pin.name);
            let why = "only an administrator sees the changes in all buckets";
            let advice = "Run the bridge as a user with the role administer";
            return Err(Failure::new(Exit::Denied, what, why, advice));
        }
        Ok(Some(Notifier {
            fs: fs.clone(),
            root: Address::new(&pin.path)?,
            target: pin.name,
            events: VecDeque::new(),
            steps: VecDeque::new(),
            buckets: BTreeMap::new(),
        }))
    }

    pub(crate) fn take(&mut self, events: Vec<v1::FeedEvent>) {
        self.events.extend(events.into_iter().map(Arc::new));
    }

    pub(crate) fn is_done(&self) -> bool {
        self.events.is_empty() && self.steps.is_empty()
    }

    /// Returns the next messages, which may be none. It can be repeated after a refusal.
    pub(crate) async fn next_messages(&mut self) -> Result<Vec<Message>, Refusal> {
        while self.steps.len() < STEPS_AT_ONCE
            && let Some(event) = self.events.front().cloned()
        {
            let steps = Box::pin(self.steps_of(&event)).await?;
            self.steps.extend(steps);
            self.events.pop_front();
        }
        let mut lookups = Vec::new();
        for step in self.steps.iter().take(STEPS_AT_ONCE) {
            if step.listing.is_some() {
                break;
            }
            lookups.push(Box::pin(step.messages(&self.fs)));
        }
        let messages = try_join_all(lookups).await?;
        self.steps.drain(..messages.len());
        if messages.is_empty() {
            Box::pin(self.list_page()).await?;
        }
        Ok(messages.into_iter().flatten().collect())
    }

    /// Puts steps for the next keys of a directory before the step of that directory.
    async fn list_page(&mut self) -> Result<(), Refusal> {
        let Some(step) = self.steps.front().cloned() else {
            return Ok(());
        };
        let wanted = Wanted::List(v1::ListObjects {
            from: step.listing.clone(),
            limit: PAGE_OBJECTS_MAX,
            ..v1::ListObjects::default()
        });
        let page = self.fs.objects(&step.at, When::Lsn(step.lsn()), wanted);
        let page = if_usable(Box::pin(page).await)?.map(|page| page.value);
        let page = page.unwrap_or_default();
        self.steps.pop_front();
        if page.next.is_some() {
            let listing = page.next;
            self.steps.push_front(Step {
                listing,
                ..step.clone()
            });
        }
        for object in page.objects.into_iter().rev() {
            let mut below = step.clone();
            (below.at.key, below.listing) = (object.key, None);
            self.steps.push_front(below);
        }
        Ok(())
    }

    async fn notifications(&mut self, bucket: &str, lsn: u64) -> Result<Notifications, Refusal> {
        if let Some(known) = self.buckets.get(bucket) {
            return Ok(known.clone());
        }
        let at = ObjectAddress {
            bucket: self.root.join(bucket)?,
            key: String::new(),
        };
        let page = Box::pin(self.fs.objects(&at, When::Lsn(lsn), Wanted::Settings(true))).await;
        let file = if_usable(page)?.and_then(|page| page.value.file);
        let mut settings = file.unwrap_or_default().xattrs.into_iter();
        let setting = settings.find(|it| it.name == NOTIFICATIONS);
        let all = setting.and_then(|it| v1::BucketNotifications::decode(it.value).ok());
        let mut own = all.unwrap_or_default().notifications;
        own.truncate(NOTIFICATIONS_MAX);
        own.retain(|it| it.target() == self.target);
        if self.buckets.len() >= BUCKETS_MAX {
            self.buckets.clear();
        }
        let own = Arc::new(own);
        self.buckets.insert(bucket.to_owned(), own.clone());
        Ok(own)
    }

    /// Returns the keys that an event may have changed. A step for a key that has not changed gives no message.
    async fn steps_of(&mut self, event: &Arc<v1::FeedEvent>) -> Result<Vec<Step>, Refusal> {
        let (before, after) = (&event.path_before[..], &event.path_after[..]);
        let is_directory = event.kind() == v1::Kind::Directory;
        let is_exchange = event.action() == FeedAction::Exchange;
        let mut sides = vec![(before, Side::Before), (after, Side::After)];
        if is_exchange {
            sides.extend([(after, Side::Before), (before, Side::After)]);
        }
        let mut steps = Vec::new();
        // The file of a large transfer has its event when it gets its name.
        sides.retain(|(path, _)| {
            !path
                .rsplit(|it| *it == b'/')
                .next()
                .is_some_and(is_unfinished)
        });
        for (path, side) in sides {
            if is_directory && moves_keys(event) {
                steps.extend(Box::pin(self.hidden_steps(event, path, side)).await?);
            }
            let Some(place) = places::of(self.root.path(), path) else {
                // It may be a bucket, or a directory above one.
                if (is_directory || is_exchange) && !path.is_empty() && !self.is_deep(path) {
                    self.buckets.clear();
                }
                continue;
            };
            let is_old = event.action() == FeedAction::Existing && place.version.is_some();
            let notifications = self.notifications(&place.bucket, event.lsn).await?;
            if is_old || notifications.is_empty() {
                continue;
            }
            let bucket = self.root.join(&place.bucket)?;
            let mut step = Step {
                event: event.clone(),
                notifications,
                at: ObjectAddress {
                    bucket,
                    key: place.key,
                },
                version: place.version,
                side,
                listing: None,
            };
            if is_exchange || !is_directory {
                steps.push(step.clone());
            }
            if (is_exchange || is_directory) && !place.is_hidden {
                step.at.key.push('/');
                // The listing has the key of the directory too.
                step.listing = (is_exchange || moves_keys(event)).then(Default::default);
                steps.push(step);
            }
        }
        steps.retain(|step| (1..=KEY_BYTES_MAX).contains(&step.at.key.len()));
        Ok(steps)
    }

    /// Returns the keys below a directory of `.s3`. They have no common prefix that could be listed.
    async fn hidden_steps(
        &mut self,
        event: &Arc<v1::FeedEvent>,
        path: &[u8],
        side: Side,
    ) -> Result<Vec<Step>, Refusal> {
        let mut steps = Vec::new();
        let Some((bucket, directory)) = places::hidden_keys(self.root.path(), path) else {
            return Ok(steps);
        };
        let notifications = self.notifications(&bucket, event.lsn).await?;
        if notifications.is_empty() {
            return Ok(steps);
        }
        let at = ObjectAddress {
            bucket: self.root.join(bucket)?,
            key: String::new(),
        };
        let mut step = Step {
            event: event.clone(),
            notifications,
            at,
            version: None,
            side,
            listing: None,
        };
        // No key has a path that is too long for an address.
        let Ok(directory) = Address::new(directory) else {
            return Ok(steps);
        };
        let when = When::Lsn(step.lsn());
        let mut walked = self.fs.walk_deep(&directory, when, usize::MAX);
        while let Some(found) = if_usable(walked.try_next().await)?.flatten() {
            let place = places::of(self.root.path(), &[&b"/"[..], &found.path()].concat());
            if let Some(place) = place.filter(|_| found.walked.entry.is_file()) {
                step.at.key = place.key;
                steps.push(step.clone());
            }
        }
        Ok(steps)
    }

    /// Returns true for a path that has too many names to be a bucket.
    fn is_deep(&self, path: &[u8]) -> bool {
        let depth = path.iter().filter(|byte| **byte == b'/').count();
        depth >= self.root.names().count() + 2
    }
}

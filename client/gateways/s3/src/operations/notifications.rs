//! Stores which events of a bucket go to which targets. A bridge reads this setting, and sends the events.
use crate::errors::{Answer, invalid, lacking, refused};
use crate::visit::Visit;
use bytes::Bytes;
use dfs_fs::Consumer;
use dfs_wire::objects::{EVENT_TARGET, NOTIFICATIONS, NOTIFICATIONS_MAX, id_text};
use dfs_wire::pins::check_name;
use dfs_wire::{Code, v1};
use prost::Message;
use s3s::dto::FilterRuleName;
use s3s::{S3Request, S3Result, dto};
use std::collections::BTreeSet;

const EVENTS: [&str; 11] = [
    "s3:ObjectCreated:*",
    "s3:ObjectCreated:Put",
    "s3:ObjectCreated:Post",
    "s3:ObjectCreated:Copy",
    "s3:ObjectCreated:CompleteMultipartUpload",
    "s3:ObjectRemoved:*",
    "s3:ObjectRemoved:Delete",
    "s3:ObjectRemoved:DeleteMarkerCreated",
    "s3:ObjectTagging:*",
    "s3:ObjectTagging:Put",
    "s3:ObjectTagging:Delete",
];

/// Checks a notification. A queue stands for a topic too, because both have the same fields.
fn stored(given: dto::QueueConfiguration, is_topic: bool) -> S3Result<v1::BucketNotification> {
    let events: Vec<String> = given.events.into_iter().map(String::from).collect();
    if let Some(unknown) = events.iter().find(|it| !EVENTS.contains(&it.as_str())) {
        let known = EVENTS.join(", ");
        return Err(invalid(format!(
            "There is no event {unknown}. Use {known}."
        )));
    }
    let (mut prefix, mut suffix) = (None, None);
    let rules = given.filter.and_then(|it| it.key?.filter_rules);
    for rule in rules.into_iter().flatten() {
        let name = rule.name.map(|it| it.as_str().to_ascii_lowercase());
        let value = Some(rule.value.unwrap_or_default());
        match name.as_deref() {
            Some(FilterRuleName::PREFIX) if prefix.is_none() => prefix = value,
            Some(FilterRuleName::SUFFIX) if suffix.is_none() => suffix = value,
            _ => return Err(invalid("A filter can have one prefix and one suffix.")),
        }
    }
    Ok(v1::BucketNotification {
        id: given.id.unwrap_or_default(),
        arn: given.queue_arn,
        is_topic,
        events,
        prefix: prefix.unwrap_or_default(),
        suffix: suffix.unwrap_or_default(),
    })
}

fn all_stored(given: dto::NotificationConfiguration) -> S3Result<Vec<v1::BucketNotification>> {
    if given.event_bridge_configuration.is_some() || given.lambda_function_configurations.is_some()
    {
        return Err(lacking("other targets than queues and topics"));
    }
    let mut all = Vec::new();
    for queue in given.queue_configurations.into_iter().flatten() {
        all.push(stored(queue, false)?);
    }
    for topic in given.topic_configurations.into_iter().flatten() {
        let queue = dto::QueueConfiguration {
            events: topic.events,
            filter: topic.filter,
            id: topic.id,
            queue_arn: topic.topic_arn,
        };
        all.push(stored(queue, true)?);
    }
    if all.len() > NOTIFICATIONS_MAX {
        let message = format!("A bucket can have {NOTIFICATIONS_MAX} notifications.");
        return Err(invalid(message));
    }
    Ok(all)
}

fn filter(stored: &v1::BucketNotification) -> Option<dto::NotificationConfigurationFilter> {
    let all = [("Prefix", &stored.prefix), ("Suffix", &stored.suffix)];
    let rules = all.into_iter().filter(|it| !it.1.is_empty());
    let rules = rules.map(|(name, value)| dto::FilterRule {
        name: Some(FilterRuleName::from_static(name)),
        value: Some(value.clone()),
    });
    let rules: Vec<_> = rules.collect();
    (!rules.is_empty()).then_some(dto::NotificationConfigurationFilter {
        key: Some(dto::S3KeyFilter {
            filter_rules: Some(rules),
        }),
    })
}

impl Visit {
    pub(super) async fn get_bucket_notification_configuration(
        &self,
        request: S3Request<dto::GetBucketNotificationConfigurationInput>,
    ) -> Answer<dto::GetBucketNotificationConfigurationOutput> {
        let setting = self.setting(&request.input.bucket, NOTIFICATIONS).await?;
        let all = v1::BucketNotifications::decode(setting.unwrap_or_default());
        let (mut queues, mut topics) = (Vec::new(), Vec::new());
        for stored in all.unwrap_or_default().notifications {
            let (filter, id) = (filter(&stored), Some(stored.id));
            let events = stored.events.into_iter().map(dto::Event::from).collect();
            match stored.is_topic {
                true => topics.push(dto::TopicConfiguration {
                    events,
                    filter,
                    id,
                    topic_arn: stored.arn,
                }),
                false => queues.push(dto::QueueConfiguration {
                    events,
                    filter,
                    id,
                    queue_arn: stored.arn,
                }),
            }
        }
        self.xml_answer(dto::GetBucketNotificationConfigurationOutput {
            queue_configurations: Some(queues),
            topic_configurations: Some(topics),
            ..dto::GetBucketNotificationConfigurationOutput::default()
        })
    }

    /// FOLD-K7: a target is a consumer that an operator has made for the buckets of this gateway.
    async fn check_target(&self, name: &str) -> S3Result {
        let (own, root) = (self.gateway.users.own().await?, &self.gateway.root);
        let message = "A target is named as arn:dfs:sqs:::NAME.";
        check_name(name).map_err(|_| invalid(message))?;
        let id = Consumer::id(name);
        let pin = match Box::pin(own.fs.pin(&id)).await {
            Err(refusal) if refusal.code() == Code::NotFound => None,
            report => report.map_err(refused)?.value.pin,
        };
        if pin.is_some_and(|pin| pin.settings == EVENT_TARGET && pin.path == root.path()) {
            return Ok(());
        }
        Err(invalid(format!(
            "There is no target {name} for the buckets in {root}. An operator can make one: \
             dfsctl feed consumer create {} {name} --s3-events",
            dfs_cli::quote::for_shell(&dfs_cli::address::escape(root.path()))
        )))
    }

    pub(super) async fn put_bucket_notification_configuration(
        &self,
        request: S3Request<dto::PutBucketNotificationConfigurationInput>,
    ) -> Answer<dto::PutBucketNotificationConfigurationOutput> {
        let input = request.input;
        let mut notifications = all_stored(input.notification_configuration)?;
        let mut ids = BTreeSet::new();
        for notification in &mut notifications {
            if notification.id.is_empty() {
                notification.id = id_text(self.gateway.env.random_u64());
            }
            if !ids.insert(notification.id.clone()) {
                return Err(invalid("Each notification needs its own id."));
            }
            self.check_target(notification.target()).await?;
        }
        let setting = Bytes::from(v1::BucketNotifications { notifications }.encode_to_vec());
        let setting = Some(setting).filter(|it| !it.is_empty());
        self.set(&input.bucket, NOTIFICATIONS, setting).await
    }
}

//! The keep-alive stream of a process. It says that the process lives, and receives the list of members (LOG-D5).
use crate::access::{Exchange, Gate};
use crate::caller::Caller;
use crate::roles::Connector;
use dfs_env::{Env, Task};
use dfs_wire::{Refusal, v1};
use futures::StreamExt;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// A fifth of the silence after which a member counts as gone (LOG-D5: 500 ms).
const BEAT_EVERY: Duration = Duration::from_millis(100);
/// The pause between attempts to reach a sequencer: short compared with an election, long compared with a round trip.
const RETRY_EVERY: Duration = Duration::from_millis(100);

/// Makes the beat that the process sends.
pub type BeatSource = Arc<dyn Fn() -> v1::Beat + Send + Sync>;

/// The information that a process receives while it sends beats.
#[derive(Clone)]
pub struct Heard {
    /// The latest list of members; empty until the first answer.
    pub members: watch::Receiver<Arc<v1::Members>>,
    /// True while a sequencer that leads receives the beats.
    pub is_led: watch::Receiver<bool>,
    /// The reason why the last stream of beats has ended, or could not begin.
    pub ended: watch::Receiver<Option<Refusal>>,
}

struct Hearing {
    members: watch::Sender<Arc<v1::Members>>,
    is_led: watch::Sender<bool>,
    gate: Option<Gate>,
}

/// Sends beats for as long as the returned task runs. The stream also keeps the table of `gate` up to date.
pub fn keep_alive(
    env: &Env,
    connector: Arc<dyn Connector>,
    source: BeatSource,
    gate: Option<Gate>,
) -> (Heard, Task<()>) {
    let hearing = Hearing {
        members: watch::Sender::default(),
        is_led: watch::Sender::default(),
        gate,
    };
    let ended = watch::Sender::default();
    let heard = Heard {
        ended: ended.subscribe(),
        members: hearing.members.subscribe(),
        is_led: hearing.is_led.subscribe(),
    };
    let own = env.clone();
    let task = env.spawn("keep-alive", async move {
        loop {
            let outcome = converse(&own, &*connector, &source, &hearing).await;
            if let Err(refusal) = &outcome {
                tracing::debug!(%refusal, "keep-alive broke; trying again");
            }
            ended.send_replace(outcome.err());
            hearing.is_led.send_if_modified(std::mem::take);
            own.sleep(RETRY_EVERY).await;
        }
    });
    (heard, task)
}

/// Uses one stream until it breaks.
async fn converse(
    env: &Env,
    connector: &dyn Connector,
    source: &BeatSource,
    hearing: &Hearing,
) -> Result<(), Refusal> {
    let sequencer = connector.sequencer().await?;
    let exchange = hearing.gate.clone().map(Exchange::new).map(Arc::new);
    let first = Some((env.clone(), source.clone()));
    let beats = futures::stream::once(std::future::ready(source())).chain(futures::stream::unfold(
        first,
        |state| async move {
            let (env, source) = state?;
            env.sleep(BEAT_EVERY).await;
            let beat = source();
            Some((beat, Some((env, source))))
        },
    ));
    let sending = exchange.clone();
    let beats = beats.map(move |mut beat: v1::Beat| {
        if let Some(exchange) = &sending {
            exchange.complete(&mut beat);
        }
        beat
    });
    let mut answers = sequencer.keep_alive(Caller::own(), beats.boxed()).await?;
    while let Some(answer) = answers.next().await {
        let mut answer = answer?;
        if let Some(news) = answer.access_news.take() {
            if let Some(exchange) = &exchange {
                exchange.hear(*news);
            }
            continue;
        }
        let is_news = |led: &mut bool| !std::mem::replace(led, true);
        hearing.is_led.send_if_modified(is_news);
        hearing.members.send_replace(Arc::new(answer));
    }
    Ok(())
}

//! `dfsctl status`: shows the state of a cluster on one screen, and in the exit code.
use crate::screen::Screen;
use crate::status::{self, Health, Seen, gather};
use dfs_cli::call::Call;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_rpc::connector::NodeConnector;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;

#[derive(clap::Args, Debug)]
#[command(
    after_help = "healthy: no problem is known. degraded: everything works, but there is a problem, \
        and a further failure may stop the cluster. unavailable: some reads or writes fail or wait.

Each problem is shown with what to do, unless the cluster repairs it automatically. END is the last LSN that \
        a materializer has applied, or the last log entry of a sequencer. LAG is the number of those that \
        the member still lacks. Programs should use -o json, or with --watch -o jsonl, which prints one line each time.

Exit code 0: healthy. 1: degraded. 6: unavailable. With --watch it is that of the last state, and 130 after \
        Ctrl-C.

Examples:
  dfsctl status
  dfsctl status --watch                 updates every two seconds
  dfsctl status --watch 10 -o jsonl     one line every ten seconds, for programs
  dfsctl status -o wide                 also closed stripes, and groups of files
  dfsctl status -q >/dev/null || echo look at it"
)]
pub struct Args {
    /// Update every SECONDS until interrupted
    #[arg(short, long, value_name = "SECONDS", num_args = 0..=1, default_missing_value = "2",
          value_parser = parse_seconds)]
    watch: Option<Duration>,
    /// With --watch: end after this many updates
    #[arg(short = 'n', long, value_name = "COUNT", requires = "watch",
          value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
}

/// Parses seconds, which may have a fraction.
pub(super) fn parse_seconds(text: &str) -> Result<Duration, String> {
    let seconds: f64 = text.parse().map_err(|_| "write seconds: 2, 0.5")?;
    // People cannot read faster updates, and they would load the members.
    let within = (0.1..=86_400.0).contains(&seconds);
    within
        .then(|| Duration::from_secs_f64(seconds))
        .ok_or_else(|| "from 0.1 to 86400 seconds".into())
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let Some(every) = args.watch else {
        let looked = match call.connections.connector().await {
            Ok(connector) => look(call, &connector).await,
            Err(failure) => Err(failure),
        };
        let seen = looked.inspect_err(|failure| nobody(call, failure))?;
        let health = print(call, &seen)?;
        if health != Health::Healthy && call.output.is_table() {
            call.messages.advised_in_output();
        }
        call.exit.add(health.exit());
        return Ok(());
    };
    let (screen, mut connector, mut looks) = (Screen::open(call)?, None, 0);
    loop {
        let health = watched(call, &screen, &mut connector).await?;
        looks += 1;
        if args.count.is_some_and(|count| looks >= count) {
            call.exit.add(health.exit());
            return Ok(());
        }
        call.env.sleep(every).await;
    }
}

async fn look(call: &Call, connector: &Arc<NodeConnector>) -> Outcome<Seen> {
    let seen = gather::gather(&call.env, connector).await;
    seen.map_err(|refusal| {
        let mut failure = Failure::from(refusal);
        // The command changes nothing, so its outcome is not in doubt.
        if failure.exit == Exit::TimedOut {
            failure.exit = Exit::Unavailable;
        }
        failure
    })
}

fn print(call: &Call, seen: &Seen) -> Outcome<Health> {
    let fields = status::to_json(seen);
    let text = status::to_text(seen, call.output.is_wide());
    let health = status::health(seen);
    let name = health.word().as_bytes();
    call.output
        .data("Status", seen.last_lsn(), fields, name, &text)?;
    Ok(health)
}

/// Writes JSON to standard output even if no member answers, because programs read it. For people, the error message
/// is enough.
fn nobody(call: &Call, failure: &Failure) {
    if failure.exit == Exit::Unavailable && call.output.is_json() {
        let _ = call
            .output
            .data("Status", 0, nothing(failure), b"unavailable", "");
    }
}

fn nothing(failure: &Failure) -> serde_json::Value {
    let problem = json!({ "what": failure.what, "do": failure.advice, "stops": true });
    json!({ "health": Health::Unavailable.word(), "problems": [problem] })
}

/// Shows the state once during a watch. If the cluster cannot be reached, shows this and lets the next round retry.
async fn watched(
    call: &Call,
    screen: &Screen,
    connector: &mut Option<Arc<NodeConnector>>,
) -> Outcome<Health> {
    let looked = async {
        let known = match connector.clone() {
            Some(known) => known,
            None => call.connections.connector().await?,
        };
        *connector = Some(known.clone());
        look(call, &known).await
    };
    match looked.await {
        Ok(seen) => {
            let text = status::to_text(&seen, call.output.is_wide());
            if !screen.draw(call, &text)? {
                print(call, &seen)?;
                blank(call)?;
            }
            Ok(status::health(&seen))
        }
        Err(failure) if failure.exit == Exit::Unavailable => {
            let (what, why, act) = (&failure.what, &failure.why, &failure.advice);
            let word = Health::Unavailable.word();
            let text = format!("health        {word}\nproblem: {what}: {why}\n  do: {act}");
            if !screen.draw(call, &text)? {
                let name = word.as_bytes();
                call.output
                    .data("Status", 0, nothing(&failure), name, &text)?;
                blank(call)?;
            }
            Ok(Health::Unavailable)
        }
        Err(failure) => Err(failure),
    }
}

/// Writes an empty line between two blocks of text.
fn blank(call: &Call) -> Outcome {
    match call.output.is_table() {
        true => call.output.raw(b"\n").and_then(|()| call.output.flush()),
        false => Ok(()),
    }
}

//! Runs a system in this process, from the start to an orderly stop.
use dfs_cli::{Call, Exit, Failure, Outcome};
use dfs_node::config::NodeConfig;
use dfs_node::port::Untaken;
use dfs_node::process::Node;
use dfs_wire::Refusal;
use futures::future::{join_all, select_all};
use std::{io, iter};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tracing::info;

/// The reason why a serving process has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// The process has finished its task.
    Done,
    /// Ctrl-C.
    Interrupted,
    /// The process has finished its task, and the exit code has the result.
    Found(Exit),
}

/// The signals that end a process in order. They are handled from the moment when this is created. A hang-up is left
/// to the kernel, so that `nohup` works. This is safe, because the data survives any end.
pub(crate) struct Signals {
    terminate: Signal,
    interrupt: Signal,
}

impl Signals {
    pub(crate) fn catch() -> Outcome<Signals> {
        let catch = |kind| signal(kind).map_err(|e| no_signals(&e));
        Ok(Signals {
            terminate: catch(SignalKind::terminate())?,
            interrupt: catch(SignalKind::interrupt())?,
        })
    }

    /// Waits for SIGTERM or Ctrl-C.
    pub(crate) async fn next(&mut self) -> End {
        tokio::select! {
            biased;
            _ = self.terminate.recv() => End::Done,
            _ = self.interrupt.recv() => End::Interrupted,
        }
    }
}

pub(crate) fn no_signals(error: &io::Error) -> Failure {
    let what = "cannot handle signals";
    Failure::new(Exit::Other, what, error.to_string(), "Start it again")
}

/// Starts the configured roles and waits until they serve. Returns `None` if a signal came first.
pub(crate) async fn start(
    call: &Call,
    config: NodeConfig,
    signals: &mut Signals,
) -> Outcome<Result<Node, End>> {
    let starting = Node::start(&call.env, config);
    tokio::select! {
        biased;
        started = starting => Ok(Ok(started.map_err(|e| not_started(&e))?)),
        end = signals.next() => Ok(Err(end)),
    }
}

/// The nodes of this process: one, or several in a development system.
pub(crate) struct Nodes {
    /// Runs all roles that the other nodes need.
    pub(crate) first: Node,
    pub(crate) others: Vec<Node>,
}

impl From<Node> for Nodes {
    fn from(first: Node) -> Nodes {
        let others = Vec::new();
        Nodes { first, others }
    }
}

impl Nodes {
    fn all(&self) -> impl Iterator<Item = &Node> {
        iter::once(&self.first).chain(&self.others)
    }

    /// Waits until every node serves reads and writes.
    pub(crate) async fn ready(&self) {
        join_all(self.all().map(Node::ready)).await;
    }

    /// Waits until a role of any node has ended permanently, and returns the reason.
    pub(crate) async fn failed(&self) -> Refusal {
        let failed = self.all().map(|node| Box::pin(node.failed()));
        select_all(failed).await.0
    }

    /// Stops the nodes in order. The first one is stopped last.
    pub(crate) async fn stop(self) {
        join_all(self.others.into_iter().map(Node::stop)).await;
        self.first.stop().await;
    }
}

/// Serves and carries out scheduled backups and streams, until a signal comes or a role ends permanently. Then stops in order.
pub(crate) async fn serve(nodes: impl Into<Nodes>, signals: &mut Signals) -> Outcome<End> {
    let nodes = nodes.into();
    let ended = tokio::select! {
        biased;
        end = signals.next() => Ok(end),
        refusal = nodes.failed() => Err(Failure::from(refusal)),
        // These never end.
        _ = join_all(nodes.all().map(dfs_node::streams::serve)) => Ok(End::Done),
        _ = join_all(nodes.all().map(dfs_backup::serve)) => Ok(End::Done),
    };
    match &ended {
        Ok(End::Interrupted) => info!("stopping because of SIGINT"),
        Ok(_) => info!("stopping because of SIGTERM"),
        Err(failure) => info!("stopping: {}: {}", failure.what, failure.why),
    }
    nodes.stop().await;
    info!("stopped");
    ended
}

/// Returns the exit code of a process that has served.
pub(crate) fn end(call: &Call, done: Outcome<End>) -> Exit {
    match done {
        Ok(End::Interrupted) => call.end(Ok(())).worse(Exit::Interrupted),
        Ok(End::Found(exit)) => call.end(Ok(())).worse(exit),
        Ok(End::Done) => call.end(Ok(())),
        Err(failure) => call.end(Err(failure)),
    }
}

/// Returns the failure of a start. The outermost error says what failed, and the innermost says why.
fn not_started(error: &anyhow::Error) -> Failure {
    if let Some(refusal) = error
        .chain()
        .find_map(|cause| cause.downcast_ref::<Refusal>())
    {
        let mut failure = Failure::from(refusal.clone());
        failure.what = format!("{error}: {}", failure.what);
        return failure;
    }
    let cause = error
        .chain()
        .find_map(|cause| cause.downcast_ref::<io::Error>());
    let kind = cause.map(io::Error::kind);
    let (exit, advice) = match kind {
        Some(io::ErrorKind::AddrInUse) => (Exit::Conflict, other_port(error)),
        Some(io::ErrorKind::ResourceBusy | io::ErrorKind::WouldBlock) => (
            Exit::State,
            "Stop the process that uses the directory, or choose another".to_string(),
        ),
        Some(kind) => (
            Exit::of_local(kind),
            "Fix this cause, and start again".to_string(),
        ),
        None => (Exit::Usage, "Fix this cause, and start again".to_string()),
    };
    let why = match error.chain().count() {
        0 | 1 => "see above".to_string(),
        _ => error.root_cause().to_string(),
    };
    Failure::new(exit, error.to_string(), why, advice)
}

fn other_port(error: &anyhow::Error) -> String {
    let (address, how) = match error.downcast_ref::<Untaken>() {
        Some(Untaken { key, address }) if *key == "listen" => {
            (address.as_str(), "--port N, or listen = …".to_string())
        }
        Some(Untaken { key, address }) => (address.as_str(), format!("{key} = …")),
        None => ("it", "listen = …".into()),
    };
    format!("Stop the process that listens on {address}, or choose another port ({how})")
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::Context;

    #[test]
    fn a_taken_port_is_named() {
        for (key, how) in [
            ("listen", "(--port N, or listen = …)"),
            ("metrics", "(metrics = …)"),
        ] {
            let taken = io::Error::from(io::ErrorKind::AddrInUse);
            let address = "127.0.0.1:9010".to_string();
            let untaken = Untaken { key, address };
            let error = Err::<(), _>(taken).context(untaken).expect_err("taken");
            let failure = not_started(&error);
            assert_eq!(failure.exit, Exit::Conflict);
            assert!(failure.what.contains("127.0.0.1:9010"), "{failure:?}");
            assert!(failure.advice.ends_with(how), "{failure:?}");
        }
    }
}

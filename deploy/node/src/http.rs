//! The HTTP port of a process: `/metrics`, `/healthz`, `/readyz`, `/raft`. It only answers questions, and changes
//! nothing.
use crate::metrics::table;
use crate::port;
use crate::roles::RoleSet;
use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use dfs_env::{Env, Task};
use dfs_metrics::{Exporter, serve_routes};
use parking_lot::Mutex;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::time::Instant;

/// The roles between their start and their stop. An open connection does not keep them alive.
type Running = Mutex<Option<Arc<RoleSet>>>;

/// The data for the answers.
struct Asked {
    env: Env,
    roles: Running,
    exporter: Exporter,
    since: Instant,
}

/// A port that answers until its env ends.
pub(crate) struct Http {
    pub(crate) address: SocketAddr,
    asked: Arc<Asked>,
    _serving: Task<()>,
}

impl Http {
    /// Opens the port and answers immediately, so that a supervisor sees that the process runs but does not serve
    /// yet.
    pub(crate) async fn open(env: &Env, listen: &str) -> anyhow::Result<Http> {
        let listener = port::take("metrics", listen).await?;
        let address = listener.local_addr()?;
        let asked = Arc::new(Asked {
            env: env.clone(),
            roles: Mutex::new(None),
            exporter: Exporter::new(table::all()),
            since: env.now(),
        });
        let _serving = serve(env, listener, asked.clone());
        Ok(Http {
            address,
            asked,
            _serving,
        })
    }

    /// Reports these roles from now on.
    pub(crate) fn show(&self, roles: Arc<RoleSet>) {
        *self.asked.roles.lock() = Some(roles);
    }
}

impl Drop for Http {
    fn drop(&mut self) {
        self.asked.roles.lock().take();
    }
}

impl Asked {
    fn roles(&self) -> Option<Arc<RoleSet>> {
        self.roles.lock().clone()
    }
}

fn serve(env: &Env, listener: TcpListener, asked: Arc<Asked>) -> Task<()> {
    let router = Router::new()
        .route("/metrics", get(metrics))
        .route("/healthz", get(healthz))
        .route("/readyz", get(readyz))
        .route("/raft", get(raft))
        .with_state(asked);
    env.spawn("http", serve_routes(env.clone(), listener, router))
}

async fn metrics(State(asked): State<Arc<Asked>>) -> Response {
    let uptime = asked.env.now().saturating_duration_since(asked.since);
    let samples = match asked.roles() {
        Some(roles) => roles.samples(uptime).await,
        None => Vec::new(), // the process has no id yet for its figures
    };
    asked.exporter.page(samples)
}

/// Answers that the process runs, so that a supervisor need not restart it.
async fn healthz(State(asked): State<Arc<Asked>>) -> Response {
    answer(asked.roles().map(|roles| roles.ended()).unwrap_or_default())
}

async fn readyz(State(asked): State<Arc<Asked>>) -> Response {
    match asked.roles() {
        Some(roles) => answer(roles.unready().await),
        None => answer(vec!["the process has not joined its cluster yet".into()]),
    }
}

/// Returns 200, or 503 with a reason on each line.
fn answer(reasons: Vec<String>) -> Response {
    match reasons.is_empty() {
        true => "ok\n".into_response(),
        false => {
            let reasons = format!("{}\n", reasons.join("\n"));
            (StatusCode::SERVICE_UNAVAILABLE, reasons).into_response()
        }
    }
}

async fn raft(State(asked): State<Arc<Asked>>) -> Response {
    let groups = asked.roles().map(|roles| roles.groups());
    let voters: Vec<serde_json::Value> = groups.iter().flatten().map(described).collect();
    let body = serde_json::json!({ "apiVersion": "dfs/v1", "voters": voters });
    let kind = [(header::CONTENT_TYPE, "application/json")];
    (kind, format!("{body:#}\n")).into_response()
}

fn described(status: &dfs_wire::v1::GroupStatus) -> serde_json::Value {
    // A voter that does not lead knows only about the leader whether it is live.
    let all = status.is_of_leader();
    let member = |member: &dfs_wire::v1::GroupMember| {
        let own = member.id == status.voter;
        serde_json::json!({
            "id": member.id,
            "address": member.address,
            "voter": member.is_voter,
            "leads": member.leads,
            "live": (all || own || member.leads).then_some(member.live),
            "matched_index": all.then_some(member.matched_index),
            "applied_index": (all || own).then_some(member.applied_index),
        })
    };
    serde_json::json!({
        "voter": status.voter,
        "role": status.role,
        "term": status.term,
        "vote_term": status.vote_term,
        "voted_for": status.voted_for,
        "leader": status.leader,
        "last_index": status.last_index,
        "commit_index": status.committed_index,
        "applied_index": status.applied_index,
        "snapshot_index": status.snapshot_index,
        "purged_index": status.purged_index,
        "joint": status.joint,
        "next_lsn": status.next_lsn,
        "members": status.group.iter().map(member).collect::<Vec<_>>(),
    })
}

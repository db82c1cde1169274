//! The HTTP port for metrics.
use crate::connections::Connections;
use crate::exporter::Exporter;
use axum::Router;
use axum::routing::get;
use dfs_env::Env;
use dfs_rpc::metrics::{Metric, Sample};
use std::sync::Arc;
use tokio::net::TcpListener;

/// Serves `/metrics`, and calls `samples` at each scrape.
pub async fn serve(
    env: Env,
    listener: TcpListener,
    metrics: &'static [Metric],
    samples: impl Fn() -> Vec<Sample> + Clone + Send + Sync + 'static,
) {
    let exporter = Arc::new(Exporter::new(metrics));
    let scrape = move || std::future::ready(exporter.page(samples()));
    serve_routes(env, listener, Router::new().route("/metrics", get(scrape))).await;
}

/// Serves a port that has further pages.
pub async fn serve_routes(env: Env, listener: TcpListener, routes: Router) {
    if let Err(error) = axum::serve(Connections::of(&env, listener), routes).await {
        tracing::error!(%error, "the metrics port has failed: restart the process");
    }
}

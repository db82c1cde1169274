//! Reads the retention of a cluster, for `dfsctl dev`.
use dfs_env::Env;
use dfs_fs::{Fs, FsConfig, When};
use dfs_rpc::connector::NodeConnector;
use dfs_wire::v1::Setting;
use futures::future::LocalBoxFuture;
use std::sync::Arc;
use std::time::Duration;

/// Returns the setting `retention_seconds`. `None`: the cluster has refused, or has not answered in time.
pub fn retention_seconds(
    env: &Env,
    connector: Arc<NodeConnector>,
    within: Duration,
) -> LocalBoxFuture<'_, Option<u64>> {
    let asking = Box::pin(async move {
        let fs = Fs::connect(env.clone(), connector, FsConfig::default());
        let settings = fs.await.ok()?.settings(When::Head).await.ok()?.value;
        let mut settings = settings.into_iter();
        let found = settings.find(|it| it.setting == Setting::RetentionSeconds as u32);
        Some(found?.value)
    });
    Box::pin(async move { env.timeout(within, asking).await.ok()? })
}

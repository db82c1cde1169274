//! The gateway for S3 of a development system. The system also starts if the gateway cannot.
use super::directory::{DevDirectory, Running};
use dfs_cli::Call;
use dfs_cli::profile::SEQUENCER_DEFAULT;
use dfs_s3::LocalKey;
use dfs_s3::development::{self, BUCKET, PORT};
use serde_json::{Value, json};

/// Returns the URL of the gateway. `before` is the URL of the last run.
pub(super) fn open(
    call: &Call,
    running: &Running,
    profile: &str,
    asked: Option<u16>,
    before: Option<&str>,
) -> Option<String> {
    let before = before.and_then(|url| url.rsplit(':').next()?.parse().ok());
    // A system on another port is usually one of several, and leaves the usual port to the first.
    let usual = (running.address == SEQUENCER_DEFAULT).then_some(PORT);
    let port = asked.or(before).or(usual).unwrap_or(0);
    let opened = development::open(call, port, profile.to_owned(), running.profile());
    opened
        .inspect_err(
            |failure| tracing::warn!(what = %failure.what, why = %failure.why, "S3 is not served"),
        )
        .ok()
}

/// Adds the gateway to the description of a system.
pub(super) fn describe(
    running: &Running,
    directory: &DevDirectory,
    text: &mut String,
    fields: &mut Value,
) {
    let Some(endpoint) = &running.s3 else {
        return;
    };
    text.push_str(&format!("\n  s3      {endpoint}  bucket {BUCKET}"));
    fields["s3"] = json!({ "endpoint": endpoint, "bucket": BUCKET });
    // With security on, clients use the keys of the users. The cluster is not asked, because that may need credentials.
    let is_open = dfs_node::is_security_off(directory.path());
    if let Some(Ok(LocalKey { id, secret })) = is_open.then(|| LocalKey::of(&running.cluster_id)) {
        text.push_str(&format!("\n  key     {id}  secret {secret}"));
        fields["s3"]["access_key"] = id.into();
        fields["s3"]["secret_key"] = secret.into();
    }
}

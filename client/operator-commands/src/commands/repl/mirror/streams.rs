//! Warns of the streams that a promotion or a rewind ends.
use super::{Peer, unusable};
use dfs_cli::call::Call;
use dfs_cli::failure::Outcome;
use dfs_cli::quote;
use dfs_fs::{Fs, Stream};
use dfs_wire::Refusal;
use dfs_wire::v1::{NamedPinKind, PinId, PinState, StreamSettings};

/// A failed read only omits the warning, because it must not prevent a promotion.
pub(super) async fn warn_of_promotion(call: &Call, fs: &Fs) {
    let streams = Box::pin(active(fs)).await.unwrap_or_default();
    let names: Vec<String> = streams.iter().map(|(id, _)| id.to_string()).collect();
    if !names.is_empty() {
        call.messages.warning(&format!(
            "warning: these streams do not continue in the promoted cluster: {}\n  \
             do: after the promotion, run this there for each of them, and follow its advice: dfsctl repl delete NAME",
            names.join(" ")
        ));
    }
}

/// The other end of a stream does not notice that this one is gone. It would keep changes for it, and might block writers.
pub(super) async fn warn_of_rewind(call: &Call, own: &Fs, peer: &Peer) -> Outcome {
    let theirs = Box::pin(active(&peer.fs)).await;
    let theirs = theirs.map_err(|refusal| unusable(&peer.address, refusal))?;
    for (id, settings) in Box::pin(active(own)).await? {
        // The peer has created it again after its promotion, so the other end is in use.
        if theirs
            .iter()
            .any(|(_, it)| it.peer_name == settings.peer_name)
        {
            continue;
        }
        let cluster = quote::one_line(&settings.peer_profile);
        let other = PinId::of_stream(&settings.peer_name);
        call.messages.warning(&format!(
            "warning: a rewind ends {id}, and its other end in the cluster `{cluster}` would keep changes for it\n  \
             do: after the rewind, run this in that cluster, unless the stream was created again; all files stay: dfsctl pin delete {other}"
        ));
    }
    Ok(())
}

async fn active(fs: &Fs) -> Result<Vec<(PinId, StreamSettings)>, Refusal> {
    let pins = Box::pin(fs.pins(NamedPinKind::Stream)).await?.value;
    let pins = pins.into_iter().filter_map(|report| report.pin);
    let active = pins.filter(|it| it.state() == PinState::Active);
    Ok(active
        .filter_map(|it| Some((it.id(), Stream::settings_of(&it).ok()?)))
        .collect())
}

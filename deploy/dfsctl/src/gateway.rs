//! `dfsctl gateway`: runs a gateway until a signal ends it.
use crate::system::{End, Signals};
use crate::traces;
use dfs_cli::{Call, Outcome};
use dfs_s3::gateway_command::{self, Args};

pub(crate) async fn run(call: &Call, args: Args) -> Outcome<End> {
    let (mut signals, mut end) = (Signals::catch()?, End::Done);
    let traces = traces::start(&call.env);
    let stop = async { end = signals.next().await };
    let served = Box::pin(gateway_command::run(call, args, stop)).await;
    traces::stop(traces).await;
    served.map(|()| end)
}

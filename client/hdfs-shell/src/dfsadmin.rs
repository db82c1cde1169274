//! `hdfs dfsadmin -safemode get|enter|leave|wait`. `quota.rs` has its other commands.
use crate::words::Words;
use crate::{Complaint, ShellResult, print, quota};
use dfs_cli::call::Call;

const USAGE: &str = "only -safemode get|enter|leave|wait, -setQuota, -clrQuota, -setSpaceQuota and -clrSpaceQuota are known; for a report use dfsctl status";

pub(crate) async fn run(call: &Call, words: Words) -> ShellResult {
    if words.first_is(|word| quota::COMMANDS.contains(&word)) {
        return quota::change(call, words).await;
    }
    let words = words.all();
    let words: Vec<&str> = words.iter().filter_map(|word| word.to_str()).collect();
    let ["-safemode", what] = words[..] else {
        return Err(Complaint::usage(USAGE.into()));
    };
    call.note_present_only();
    let fs = call.connections.cluster().await?.fs;
    let refused = |refusal: dfs_fs::Refusal| Complaint::of(refusal.get().why.clone());
    match what {
        "get" => {}
        "wait" => drop(fs.wait_for_safe_mode().await.map_err(refused)?),
        "enter" | "leave" if call.options.dry_run => {
            call.warn_if_mirror(&fs).await;
            return print(call, &format!("would have done: safemode {what}"));
        }
        "enter" | "leave" => drop(fs.set_safe_mode(what == "enter").await.map_err(refused)?),
        _ => return Err(Complaint::usage(USAGE.into())),
    }
    let is_entered = fs.safe_mode().await.map_err(refused)?.value.is_some();
    let is_on = is_entered || fs.start_up().await.map_err(refused)?.is_some();
    let state = if is_on { "ON" } else { "OFF" };
    print(call, &format!("Safe mode is {state}"))
}

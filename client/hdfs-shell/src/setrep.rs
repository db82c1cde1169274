//! `-setrep`: changes the number of copies of existing files.
use super::words::Words;
use super::{Complaint, Path, ShellResult, action, print, resolve};
use dfs_cli::call::Call;
use dfs_fs::When;
use dfs_fs::v1::Redundancy;
use dfs_fs::v1::redundancy::Rule;

pub(super) async fn setrep(call: &Call, mut words: Words) -> ShellResult {
    let options = words.options(&["R", "w"])?;
    let waits = options.iter().any(|option| option == "w");
    let copies: u32 = words
        .argument()?
        .parse()
        .map_err(|_| Complaint::usage("Illegal replication, a positive integer expected".into()))?;
    let redundancy = Redundancy {
        rule: Some(Rule::Replicated(copies)),
    };
    let needs = redundancy.needs();
    needs.map_err(|refusal| Complaint::usage(refusal.get().why.clone()))?;
    let paths = words.paths()?;
    resolve::each(call, "setrep", &paths, |path| async move {
        one(call, &path, &redundancy, waits).await
    })
    .await
}

async fn one(call: &Call, path: &Path, redundancy: &Redundancy, waits: bool) -> ShellResult {
    let (fs, at, shown) = (&path.place.fs, &path.place.at, &path.shown);
    if path.stat().await?.is_file() && is_encoded(path).await? {
        let line =
            format!("Did not set replication for: {shown}, because it's an erasure coded file.");
        return print(call, &line);
    }
    let copies = redundancy.name();
    let set = async {
        fs.check_redundancy(redundancy)
            .await
            .map_err(path.refused())?;
        let set = fs.convert(at, redundancy, true).await;
        Ok(set.map_err(path.refused())?.lsn)
    };
    let lsn =
        action::carry_out(call, &path.place, format!("set {copies} for {shown}"), set).await?;
    if lsn == 0 {
        return Ok(());
    }
    let copies = copies.trim_start_matches("replicated-");
    print(call, &format!("Replication {copies} set: {shown}"))?;
    if waits {
        let waited = fs.wait_for_conversion(lsn, |_| {}).await;
        if let Some(kept) = waited.map_err(path.refused())? {
            let text = kept.describe();
            call.messages.note(&format!("setrep: {shown}: {text}"));
        }
        print(call, &format!("Waiting for {shown} ... done"))?;
    }
    Ok(())
}

/// Returns whether the file is erasure-coded. HDFS keeps such files as they are.
async fn is_encoded(path: &Path) -> ShellResult<bool> {
    let located = path.place.fs.locate(&path.place.at, When::Head).await;
    let stretches = located.map_err(path.refused())?.value;
    let mut groups = stretches
        .iter()
        .filter_map(|stretch| stretch.group.as_ref());
    let rule = |group: &dfs_fs::v1::Group| group.redundancy.and_then(|it| it.rule);
    Ok(groups.any(|group| matches!(rule(group), Some(Rule::Rs(_)))))
}

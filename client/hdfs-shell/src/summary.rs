//! `-du`, `-df`: print sums in the columns of HDFS.
use super::copies::Copies;
use super::list::number;
use super::names::one;
use super::words::Words;
use super::{ShellResult, complaint, print, resolve, uri};
use dfs_cli::call::Call;
use dfs_cli::disks::Disks;
use dfs_cli::quote;
use dfs_fs::Fs;
use dfs_fs::v1::UnitState;
use std::os::unix::ffi::OsStrExt;
use std::sync::Mutex;

/// Prints size, space with all copies and parity, and path. Each column is as wide as its widest value.
pub(super) async fn du(call: &Call, name: &str, mut words: Words) -> ShellResult {
    let options = words.options(&["s", "h", "v", "x"])?;
    let has = |option: &str| options.iter().any(|o| o == option);
    let (sum, for_people) = (has("s") || name == "dus", has("h"));
    let copies = &Copies::default();
    let rows = Mutex::new(Vec::new());
    let rows_of = &rows;
    let push = |sizes: [u64; 2], path: &str| {
        let [size, space] = sizes.map(|bytes| number(bytes, for_people));
        let row = [size, space, path.to_owned()];
        rows_of
            .lock()
            .unwrap_or_else(std::sync::PoisonError::into_inner)
            .push(row);
    };
    let push = &push;
    let paths = words.paths_or_home()?;
    resolve::each_location(call, name, &paths, |location| async move {
        let entry = location.stat().await?;
        if sum || !entry.is_directory() {
            push(copies.sizes(&location).await?, location.shown());
            return Ok(());
        }
        for entry in location.list().await? {
            let below = location.join(&entry)?;
            push(copies.sizes(&below).await?, below.shown());
        }
        Ok(())
    })
    .await?;
    let mut rows = rows
        .into_inner()
        .unwrap_or_else(std::sync::PoisonError::into_inner);
    if has("v") {
        let titles = [
            "SIZE",
            "DISK_SPACE_CONSUMED_WITH_ALL_REPLICAS",
            "FULL_PATH_NAME",
        ];
        rows.insert(0, titles.map(str::to_string));
    }
    let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
    let (first, second) = (width(0), width(1));
    rows.iter().try_for_each(|[size, space, path]| {
        print(call, &format!("{size:<first$}  {space:<second$}  {path}"))
    })
}

/// Prints the space of the cluster of each path. Without a path, that of the current cluster.
pub(super) async fn df(call: &Call, mut words: Words) -> ShellResult {
    let options = words.options(&["h"])?;
    let for_people = options.iter().any(|option| option == "h");
    let titles = ["Filesystem", "Size", "Used", "Available", "Use%"];
    let mut rows = vec![titles.map(str::to_owned)];
    let named = words.paths_or_home()?;
    for word in &named {
        let path = one(call, word).await?;
        if word != "." {
            path.stat().await?;
        }
        let name = match uri::authority_of(word.as_bytes()) {
            Some(authority) => format!("hdfs://{}", quote::shown(authority)),
            None => "dfs".to_owned(),
        };
        rows.push(space_of_cluster(&path.place.fs, name, for_people).await?);
    }
    let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
    let widths: [usize; 5] = std::array::from_fn(width);
    rows.iter().try_for_each(|[name, cells @ ..]| {
        let mut line = format!("{name:<width$}", width = widths[0]);
        for (cell, width) in cells.iter().zip(&widths[1..]) {
            line.push_str(&format!("  {cell:>width$}"));
        }
        print(call, &line)
    })
}

async fn space_of_cluster(fs: &Fs, name: String, for_people: bool) -> ShellResult<[String; 5]> {
    let status = fs.quick_status().await;
    let status = status.map_err(|refusal| complaint("/", &refusal))?;
    let answers = status.units.iter();
    let answers = answers.filter(|(unit, _)| unit.state() != UnitState::Dead);
    let disks = Disks::of(answers.filter_map(|(_, answer)| answer.as_ref().ok()));
    let (total, available) = (disks.total, disks.usable);
    let used = total.saturating_sub(disks.available);
    let percent = u128::from(used) * 100 / u128::from((used + available).max(1));
    let [total, used, available] = [total, used, available].map(|bytes| number(bytes, for_people));
    Ok([name, total, used, available, format!("{percent}%")])
}

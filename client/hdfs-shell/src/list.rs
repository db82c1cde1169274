//! `-ls`: prints `Found N items`, then eight columns for each entry.
use super::copies::{Copies, Stored};
use super::location::Location;
use super::words::Words;
use super::{Complaint, ShellResult, go_on, print, resolve, uri};
use dfs_cli::call::Call;
use dfs_cli::figures;
use dfs_cli::owner::Names;
use dfs_cli::quote;
use dfs_fs::{Entry, Kind};
use std::sync::Arc;

/// The smallest widths of the columns, as in HDFS.
const REPLICATION_WIDTH: usize = 3;
const LENGTH_WIDTH: usize = 10;

struct ListOptions {
    recursive: bool,
    directory: bool,
    human: bool,
    paths_only: bool,
    by_time: bool,
    by_size: bool,
    reversed: bool,
    /// Prints `?` for characters that a terminal cannot show.
    printable: bool,
    /// Adds the column with the erasure coding policy.
    policy: bool,
    copies: Copies,
}

struct Row {
    shown: String,
    entry: Entry,
    stored: Stored,
}

impl ListOptions {
    /// Returns how an entry is stored, as far as its line shows it.
    async fn stored(&self, location: &Location, entry: &Entry) -> ShellResult<Stored> {
        match self.paths_only || entry.is_directory() && !self.policy {
            true => Ok(Stored::copied(1)),
            false => self.copies.of(location, entry).await,
        }
    }

    /// Returns the names of owners, if lines show them.
    async fn names(&self, call: &Call, location: &Location) -> ShellResult<Arc<Names>> {
        match self.paths_only {
            true => Ok(Arc::default()),
            false => location.names(call).await,
        }
    }

    /// Returns the lines for entries of a directory.
    async fn rows(&self, directory: &Location, entries: Vec<Entry>) -> ShellResult<Vec<Row>> {
        let mut all = Vec::with_capacity(entries.len());
        for entry in &entries {
            let below = directory.join(entry)?;
            all.push(self.stored(&below, entry).await?);
        }
        let rows = entries.into_iter().zip(all);
        let rows = rows.map(|(entry, stored)| Row {
            shown: uri::shown_below(directory.shown(), &quote::shown(&entry.name)),
            entry,
            stored,
        });
        Ok(rows.collect())
    }
}

pub(super) async fn ls(call: &Call, name: &str, mut words: Words) -> ShellResult {
    let options = words.options(&["R", "d", "h", "C", "t", "S", "r", "u", "q", "e"])?;
    let has = |option: &str| options.iter().any(|o| o == option);
    if has("u") {
        let why = "-u: access times are not stored; omit it to see modification times";
        return Err(Complaint::of(why.into()));
    }
    let shape = &ListOptions {
        recursive: has("R") || name == "lsr",
        directory: has("d"),
        human: has("h"),
        paths_only: has("C"),
        by_time: has("t"),
        by_size: has("S") && !has("t"),
        reversed: has("r"),
        printable: has("q"),
        policy: has("e"),
        copies: Copies::default(),
    };
    let paths = words.paths_or_home()?;
    resolve::each_location(call, name, &paths, |location| async move {
        let entry = location.stat().await?;
        if entry.is_directory() && !shape.directory {
            return directory(call, name, &location, shape).await;
        }
        let row = Row {
            shown: location.shown().to_owned(),
            stored: shape.stored(&location, &entry).await?,
            entry,
        };
        let names = shape.names(call, &location).await?;
        lines(call, &[row], shape, &names)
    })
    .await
}

async fn directory(
    call: &Call,
    name: &str,
    location: &Location,
    shape: &ListOptions,
) -> ShellResult {
    // The columns are as wide as the widest value in the directory, so all entries must be known first.
    let mut entries = match shape.paths_only {
        true => location.list().await?,
        false => location.list_with_extents().await?,
    };
    if shape.by_time {
        entries.sort_by_key(|entry| std::cmp::Reverse(entry.mtime_ns));
    } else if shape.by_size {
        entries.sort_by_key(|entry| std::cmp::Reverse(entry.size));
    }
    if shape.reversed {
        entries.reverse();
    }
    if !shape.recursive && !shape.paths_only && !entries.is_empty() {
        print(call, &format!("Found {} items", entries.len()))?;
    }
    let rows = shape.rows(location, entries).await?;
    let names = shape.names(call, location).await?;
    if !shape.recursive {
        return lines(call, &rows, shape, &names);
    }
    for row in &rows {
        lines(call, std::slice::from_ref(row), shape, &names)?;
        if row.entry.is_directory() {
            let below = location.join(&row.entry)?;
            let done = Box::pin(directory(call, name, &below, shape)).await;
            go_on(call, name, done)?;
        }
    }
    Ok(())
}

fn lines(call: &Call, rows: &[Row], shape: &ListOptions, names: &Names) -> ShellResult {
    let path = |shown: &str| match shape.printable {
        true => quote::with_marks(shown),
        false => shown.to_owned(),
    };
    if shape.paths_only {
        let mut rows = rows.iter();
        return rows.try_for_each(|row| print(call, &path(&row.shown)));
    }
    let cells: Vec<[String; 7]> = rows.iter().map(|row| cells(row, shape, names)).collect();
    let width = |column: usize, least: usize| {
        let widths = cells.iter().map(|cells| cells[column].chars().count());
        widths.max().unwrap_or(0).max(least)
    };
    let (repl, owner) = (width(1, REPLICATION_WIDTH), width(2, 0));
    let (group, length) = (width(3, 0), width(4, LENGTH_WIDTH));
    let policy_width = width(6, 0);
    for ([mode, copies, user, of, size, time, policy], row) in cells.iter().zip(rows) {
        let shown = path(&row.shown);
        let policy = match shape.policy {
            true => format!(" {policy:<policy_width$} "),
            false => String::new(),
        };
        print(
            call,
            &format!(
                "{mode}{copies:>repl$} {policy}{user:<owner$} {of:<group$} {size:>length$} {time} {shown}"
            ),
        )?;
    }
    Ok(())
}

fn cells(Row { entry, stored, .. }: &Row, shape: &ListOptions, names: &Names) -> [String; 7] {
    let letter = if entry.is_directory() { 'd' } else { '-' };
    let has_acl = entry.acl.is_some() || entry.default_acl.is_some();
    let behind = if has_acl { '+' } else { ' ' };
    [
        format!("{}{behind}", figures::mode(letter, entry.mode)),
        match entry.kind {
            Kind::Directory => "-".to_string(),
            _ => stored.copies().to_string(),
        },
        names.user(entry.uid),
        names.group(entry.gid),
        number(if entry.is_file() { entry.size } else { 0 }, shape.human),
        minutes(entry.mtime_ns),
        stored.policy(),
    ]
}

/// Returns `2026-11-19 10:00`, in UTC.
fn minutes(mtime_ns: i64) -> String {
    let seconds = dfs_cli::calendar::format_mtime(mtime_ns);
    seconds[..seconds.len() - 3].to_string()
}

/// With `-h`, returns the number in the form for people.
pub(super) fn number(number: u64, for_people: bool) -> String {
    match for_people {
        true => human(number),
        false => number.to_string(),
    }
}

/// Returns `1.5 K`, as HDFS prints it.
fn human(bytes: u64) -> String {
    match figures::bytes(bytes).split_once(' ') {
        Some((number, "B")) => number.to_string(),
        Some((number, unit)) => format!("{} {}", number.trim_end_matches(".0"), &unit[..1]),
        None => bytes.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_and_times_are_those_of_hdfs() {
        assert_eq!(human(0), "0");
        assert_eq!(human(1536), "1.5 K");
        assert_eq!(human(1 << 30), "1 G");
        assert_eq!(minutes(1_577_934_245_000_000_000), "2020-01-02 03:04");
    }
}

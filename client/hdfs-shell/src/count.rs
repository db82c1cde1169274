//! `-count`: directories, files, bytes and quotas, in the columns of HDFS.
//!
//! Storage types have no quotas, and snapshots are not counted, so these columns have the values that HDFS prints if none
//! is set.
use super::copies::{Copies, REPLICATED};
use super::list::number;
use super::location::Location;
use super::words::Words;
use super::{Complaint, ShellResult, print, quota, resolve};
use dfs_cli::call::Call;

/// The storage types for which HDFS has quotas. Memory has none, but may be named.
const STORAGE_TYPES: [&str; 5] = ["SSD", "DISK", "ARCHIVE", "PROVIDED", "NVDIMM"];
const MEMORY: &str = "RAM_DISK";

/// The columns before the path, from left to right.
struct Columns {
    for_people: bool,
    quotas: bool,
    /// Shows only the quotas of these storage types.
    types: Option<Vec<String>>,
    sums: bool,
    policy: bool,
    snapshots: bool,
    copies: Copies,
}

pub(super) async fn count(call: &Call, mut words: Words) -> ShellResult {
    let types = words.option_with_argument("t")?;
    let options = words.options(&["h", "v", "q", "u", "x", "e", "s"])?;
    let has = |option: &str| options.iter().any(|o| o == option);
    let only_quotas = has("u");
    let quotas = has("q") || only_quotas;
    // Without quotas, HDFS ignores the storage types as well.
    let types = types.filter(|_| quotas);
    let types = types.map(|types| storage_types(&types.to_string_lossy()));
    let types = types.transpose()?;
    let columns = &Columns {
        for_people: has("h"),
        quotas: quotas && types.is_none(),
        sums: !only_quotas && types.is_none(),
        types,
        policy: has("e"),
        snapshots: has("s"),
        copies: Copies::default(),
    };
    if has("v") {
        print(call, &format!("{}PATHNAME", columns.titles()))?;
    }
    let paths = words.paths_or_home()?;
    resolve::each_location(call, "count", &paths, |location| async move {
        let row = columns.row(&location).await?;
        print(call, &format!("{row}{}", location.shown()))
    })
    .await
}

fn storage_types(given: &str) -> ShellResult<Vec<String>> {
    if given.is_empty() || given.eq_ignore_ascii_case("all") {
        return Ok(STORAGE_TYPES.map(str::to_owned).into());
    }
    let types = given.split(',').filter(|name| !name.is_empty());
    let types = types.map(|name| match name.to_ascii_uppercase() {
        known if known == MEMORY || STORAGE_TYPES.contains(&known.as_str()) => Ok(known),
        _ => {
            let known = STORAGE_TYPES.join(", ");
            let why = format!("{name} is not a storage type: use {MEMORY}, {known}");
            Err(Complaint::usage(why))
        }
    });
    types.collect()
}

impl Columns {
    fn titles(&self) -> String {
        let mut titles = String::new();
        for name in self.types.iter().flatten() {
            let (quota, left) = (format!("{name}_QUOTA"), format!("REM_{name}_QUOTA"));
            titles.push_str(&of_type(&quota, &left));
        }
        if self.quotas {
            titles.push_str(&of_quotas([
                "QUOTA",
                "REM_QUOTA",
                "SPACE_QUOTA",
                "REM_SPACE_QUOTA",
            ]));
        }
        if self.sums {
            titles.push_str(&of_sums(["DIR_COUNT", "FILE_COUNT", "CONTENT_SIZE"]));
        }
        if self.policy {
            titles.push_str(&of_policy("ERASURECODING_POLICY"));
        }
        if self.snapshots {
            titles.push_str(&of_snapshots([
                "SNAPSHOT_LENGTH",
                "SNAPSHOT_FILE_COUNT",
                "SNAPSHOT_DIR_COUNT",
                "SNAPSHOT_SPACE_CONSUMED",
            ]));
        }
        titles
    }

    async fn row(&self, location: &Location) -> ShellResult<String> {
        // Without the sums, a missing file must still be reported.
        let usage = match self.sums {
            true => location.usage().await?,
            false => location.stat().await.map(|_| dfs_fs::Usage::default())?,
        };
        let mut row = String::new();
        for _ in self.types.iter().flatten() {
            row.push_str(&of_type("none", "inf"));
        }
        if self.quotas {
            let columns = quota::columns(location, self.for_people).await?;
            row.push_str(&of_quotas(columns.each_ref().map(String::as_str)));
        }
        if self.sums {
            let sums = [usage.directories, usage.files + usage.symlinks, usage.bytes];
            let sums = sums.map(|sum| number(sum, self.for_people));
            row.push_str(&of_sums(sums.each_ref().map(String::as_str)));
        }
        if self.policy {
            let stored = self.copies.of(location, &location.stat().await?).await?;
            row.push_str(&match stored.policy() {
                copied if copied == REPLICATED => of_policy(REPLICATED),
                policy => of_policy(&format!("EC:{policy}")),
            });
        }
        if self.snapshots {
            row.push_str(&of_snapshots(["0"; 4]));
        }
        Ok(row)
    }
}

fn of_type(quota: &str, left: &str) -> String {
    format!("{quota:>14} {left:>18} ")
}

fn of_quotas([names, names_left, space, space_left]: [&str; 4]) -> String {
    format!("{names:>12} {names_left:>15} {space:>15} {space_left:>15} ")
}

fn of_sums([directories, files, size]: [&str; 3]) -> String {
    format!("{directories:>12} {files:>12} {size:>18} ")
}

fn of_policy(policy: &str) -> String {
    format!("{policy:>20} ")
}

fn of_snapshots([length, files, directories, space]: [&str; 4]) -> String {
    format!("{length:>18} {files:>24} {directories:>24} {space:>28} ")
}

#[cfg(test)]
mod tests {
    use super::storage_types;

    #[test]
    fn kinds_of_storage_are_named_in_any_case() {
        let types = |given: &str| storage_types(given).map_err(|complaint| complaint.usage);
        assert_eq!(types("ssd,Disk"), Ok(vec!["SSD".into(), "DISK".into()]));
        assert_eq!(types("all").map(|types| types.len()), Ok(5));
        assert_eq!(types("/a"), Err(true));
    }
}

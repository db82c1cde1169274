//! `-touchz`, `-touch`: make empty files, and set the times of existing ones.
use super::words::Words;
use super::{Complaint, Path, ShellResult, action, generic, resolve};
use dfs_cli::calendar;
use dfs_cli::call::Call;
use dfs_fs::{AttrChange, Code, WriteOptions, source_of};

/// The modification times to set.
#[derive(Clone, Copy)]
struct Times {
    /// For a new file.
    new_ns: i64,
    /// For an existing file. `None` keeps its present time.
    old_ns: Option<i64>,
}

pub(super) async fn touchz(call: &Call, mut words: Words) -> ShellResult {
    words.options(&[])?;
    let now_ns = now_ns(call);
    let times = Times {
        new_ns: now_ns,
        old_ns: Some(now_ns),
    };
    let paths = words.paths()?;
    resolve::each(call, "touchz", &paths, |path| async move {
        match path.find().await? {
            Some(entry) if entry.is_file() && entry.size > 0 => {
                let why = format!("`{}': Not a zero-length file", path.shown);
                Err(Complaint::of(why))
            }
            _ => touch_one(call, &path, times, true).await,
        }
    })
    .await
}

pub(super) async fn touch(call: &Call, mut words: Words) -> ShellResult {
    let given = words.option_with_argument("t")?;
    let options = words.options(&["a", "m", "c"])?;
    let has = |option: &str| options.iter().any(|o| o == option);
    let given_ns = given.map(|text| time_ns(&text.to_string_lossy()));
    let time_ns = given_ns.transpose()?.unwrap_or_else(|| now_ns(call));
    // This command does not set access times, so with -a alone there is nothing to set.
    let read_only = has("a") && !has("m");
    let times = Times {
        new_ns: if read_only { now_ns(call) } else { time_ns },
        old_ns: (!read_only).then_some(time_ns),
    };
    if has("a") {
        generic::warn_without_meaning(call, &["-a".to_owned()]);
    }
    let (paths, create) = (words.paths()?, !has("c"));
    resolve::each(call, "touch", &paths, |path| async move {
        touch_one(call, &path, times, create).await
    })
    .await
}

async fn touch_one(call: &Call, path: &Path, times: Times, create: bool) -> ShellResult {
    let (fs, at, shown) = (&path.place.fs, &path.place.at, &path.shown);
    match (path.find().await?, times.old_ns) {
        (Some(there), _) if there.is_directory() => {
            Err(Complaint::of(format!("`{shown}': Is a directory")))
        }
        (Some(_), None) => Ok(()),
        (Some(_), mtime_ns) => {
            let change = AttrChange {
                mtime_ns,
                ..AttrChange::default()
            };
            let set = async { fs.set_attr(at, change).await.map_err(path.refused()) };
            action::carry_out(call, &path.place, format!("touched {shown}"), set).await?;
            Ok(())
        }
        (None, _) if !create => Ok(()),
        (None, _) if path.place.typed.directory => Err(Complaint::absent(shown)),
        (None, _) => {
            let options = WriteOptions {
                mtime_ns: Some(times.new_ns),
                create_only: true,
                ..WriteOptions::default()
            };
            let make = async {
                let made = fs.write(at, source_of(Vec::new()), options).await;
                match made {
                    // Another client has just made it.
                    Err(it) if it.code() == Code::Exists && path.find().await?.is_some() => Ok(()),
                    made => made.map(drop).map_err(path.refused()),
                }
            };
            action::plan_or_carry_out(call, &path.place, format!("made {shown}"), make).await?;
            Ok(())
        }
    }
}

fn now_ns(call: &Call) -> i64 {
    let now_us = i64::try_from(call.env.wall_us()).unwrap_or(i64::MAX);
    now_us.saturating_mul(1000)
}

/// Parses `20260102:030405`, in UTC.
fn time_ns(text: &str) -> ShellResult<i64> {
    let digits = |text: &str| text.bytes().all(|b| b.is_ascii_digit());
    let parsed = || {
        let (date, clock) = text.split_once(':')?;
        if (date.len(), clock.len()) != (8, 6) || !digits(date) || !digits(clock) {
            return None;
        }
        let (year, month, day) = (&date[..4], &date[4..6], &date[6..]);
        let (hour, minute, second) = (&clock[..2], &clock[2..4], &clock[4..]);
        let us = calendar::parse(&format!("{year}-{month}-{day}T{hour}:{minute}:{second}Z"))?;
        us.checked_mul(1000)
    };
    parsed().ok_or_else(|| {
        let why = format!("Unable to parse the specified timestamp {text}.");
        Complaint::usage(format!("{why} The expected format is yyyyMMdd:HHmmss"))
    })
}

#[cfg(test)]
mod tests {
    use super::time_ns;

    #[test]
    fn a_time_is_a_date_and_a_clock() {
        assert_eq!(
            time_ns("20200102:030405").ok(),
            Some(1_577_934_245_000_000_000)
        );
        for wrong in [
            "",
            "20200102",
            "2020-01-02:030405",
            "20201302:030405",
            "20200102:0304",
        ] {
            assert!(time_ns(wrong).is_err(), "{wrong}");
        }
    }
}

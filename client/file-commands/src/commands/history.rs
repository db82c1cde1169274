//! `dfsctl history`: lists the versions of a path.
use dfs_cli::address::Address;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::moment::Moment;
use dfs_cli::output::{Column, Item};
use dfs_cli::{Call, ResolvedAddress, calendar, json, quote};
use dfs_fs::v1::{self, PathChange};
use std::ffi::OsString;

#[derive(clap::Args, Debug)]
#[command(
    after_help = "The newest version comes first. The list includes removed files, earlier files with \
        the same path, and the earlier names of these files. Other commands, such as cat and cp, read a \
        version by its ADDRESS. A removal has none, so -o name leaves it out. For a directory, the list has \
        the changes of the directory itself, not those of its entries. \
        Symbolic links are not followed, and patterns are not expanded.

Examples:
  dfsctl history /demo/a.txt
  dfsctl history /demo/a.txt --limit 3 -o jsonl"
)]
pub struct Args {
    /// A path that exists or has existed, such as /demo/a.txt; with @WHEN, the list begins at that moment
    #[arg(value_name = "ADDRESS")]
    path: OsString,
    /// Show at most this many versions; default: all
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    limit: Option<u32>,
}

pub(crate) async fn run(call: &Call, args: Args) -> Outcome {
    let place = call.place(&args.path).await?;
    let columns = [
        "LSN",
        "TIME",
        "BY",
        "CHANGE",
        "SIZE",
        "ADDRESS",
        "OPERATION",
    ];
    let columns = columns.map(|title| match title {
        "LSN" | "SIZE" => Column::figure(title),
        _ => Column::text(title),
    });
    let mut list = call.output.list("VersionList", columns.to_vec());
    let mut history = place.fs.history(&place.at, place.when);
    let limit = args.limit.unwrap_or(u32::MAX);
    let prints_names = !call.output.is_table() && !call.output.is_json();
    let (mut lsn, mut count, mut floor) = (0, 0, None);
    let (mut has_more, mut not_followed) = (false, None);
    // Requests an extra version, to know whether the limit hides any.
    while !has_more && let Some(page) = history.next_page((limit - count).saturating_add(1)).await?
    {
        (lsn, floor) = (page.lsn, floor_of(&page));
        for version in &page.versions {
            if prints_names && address_of(&place, version).is_none() {
                continue;
            }
            if count == limit {
                has_more = true;
                break;
            }
            list.push(lsn, item(&place, version))?;
            count += 1;
            not_followed = not_followed.or_else(|| not_followed_note(&place, version));
        }
    }
    if count == 0 {
        let what = format!("cannot list the versions of {}", place.typed);
        let mut why = format!("no version was found up to LSN {lsn}");
        if let Some(floor) = floor {
            why = format!("{why}; {floor}");
        }
        let advice = "Check the path; symbolic links in it are not followed";
        return Err(Failure::new(Exit::NotFound, what, why, advice));
    }
    list.end(lsn, has_more)?;
    if let Some(note) = not_followed {
        call.messages.note(&note);
    }
    if has_more {
        call.messages
            .note("there are older versions: raise --limit");
    } else if let Some(floor) = floor {
        call.messages.note(&floor);
    }
    Ok(())
}

/// Names the oldest readable moment, unless the whole history of the cluster is kept.
fn floor_of(page: &v1::PathHistory) -> Option<String> {
    (page.floor_lsn > 1).then(|| {
        let (lsn, time) = (page.floor_lsn, calendar::format(page.floor_log_time_us));
        format!("the retained history begins at LSN {lsn}, {time}")
    })
}

/// Says how to list the versions under an earlier name that the materializer has not followed.
fn not_followed_note(place: &ResolvedAddress, version: &v1::PathVersion) -> Option<String> {
    let path = version
        .other_path
        .as_ref()
        .filter(|_| version.is_not_followed)?;
    let address = address_at(place, path, version.lsn.saturating_sub(1));
    Some(format!(
        "too many entries were moved here to follow all their earlier names; for the newest one that is left out, \
         run dfsctl history {}",
        quote::for_shell(&address)
    ))
}

fn name_of(change: PathChange) -> &'static str {
    match change {
        PathChange::Unspecified => "changed",
        PathChange::Created => "created",
        PathChange::Written => "written",
        PathChange::Attributes => "attributes",
        PathChange::Replaced => "replaced",
        PathChange::MovedHere => "moved-here",
        PathChange::MovedAway => "moved-away",
        PathChange::Removed => "removed",
        PathChange::Existed => "existed",
        PathChange::Appeared => "appeared",
        PathChange::Disappeared => "disappeared",
    }
}

/// Returns the address that reads a version. A removal has none, and a file that moved away is read at its new path.
fn address_of(place: &ResolvedAddress, version: &v1::PathVersion) -> Option<Vec<u8>> {
    let path = match version.change() {
        PathChange::Removed | PathChange::Disappeared => return None,
        PathChange::MovedAway => version.other_path.as_ref()?,
        _ => &version.path,
    };
    Some(address_at(place, path, version.lsn))
}

fn address_at(place: &ResolvedAddress, path: &[u8], lsn: u64) -> Vec<u8> {
    let address = Address {
        path: path.to_vec(),
        directory: false,
        moment: Some(Moment::Lsn(lsn)),
        ..place.typed.clone()
    };
    address.to_bytes()
}

fn item(place: &ResolvedAddress, version: &v1::PathVersion) -> Item {
    let (change, address) = (name_of(version.change()), address_of(place, version));
    let mut fields = json::at_path(&version.path);
    fields["version_lsn"] = version.lsn.into();
    fields["log_time_us"] = version.log_time_us.into();
    fields["by"] = version.actor.clone().into();
    fields["change"] = change.into();
    fields["inode"] = version.inode.into();
    fields["size"] = version.size.into();
    let operation = version.operation.map(|id| id.to_string());
    fields["operation"] = operation.clone().into();
    if version.is_not_followed {
        fields["not_followed"] = true.into();
    }
    if let Some(other) = &version.other_path {
        json::put_bytes(&mut fields, "other_path", &[b"/", &other[..]].concat());
    }
    if let Some(address) = &address {
        json::put_bytes(&mut fields, "address", address);
    }
    let actor = version.actor.as_deref().unwrap_or("(unknown)");
    let cells = vec![
        version.lsn.to_string(),
        calendar::format(version.log_time_us),
        quote::shown(actor.as_bytes()),
        change.to_owned(),
        version.size.map_or_else(|| "-".into(), |it| it.to_string()),
        address.as_deref().map_or_else(|| "-".into(), quote::shown),
        operation.unwrap_or_else(|| "-".into()),
    ];
    Item {
        json: fields,
        name: address.unwrap_or_default(),
        cells,
    }
}

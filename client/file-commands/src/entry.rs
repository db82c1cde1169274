//! Formats entries: as cells of a table, as JSON, and with names that the next command accepts.
use dfs_cli::calendar;
use dfs_cli::figures;
use dfs_cli::json::{self, put_bytes};
use dfs_cli::output::{Column, Item};
use dfs_cli::owner::Names;
use dfs_cli::quote;
use dfs_fs::v1::SpecialKind;
use dfs_fs::{Entry, Kind};
use serde_json::Value;

/// Defines which attributes of an entry a table shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Detail {
    Names,
    Long,
    Wide,
}

/// The column of the size, in tables that have one.
pub(crate) const SIZE_AT: usize = 3;
/// The columns of the owner and the group.
const OWNER_AT: usize = 1;
const GROUP_AT: usize = 2;

pub(crate) fn columns(detail: Detail) -> Vec<Column> {
    let long = [
        Column::text("MODE"),
        Column::figure("UID"),
        Column::figure("GID"),
        Column::figure("SIZE"),
        Column::text("MODIFIED"),
    ];
    let wide = [
        Column::figure("LSN"),
        Column::figure("INODE"),
        Column::figure("EXTENTS"),
        Column::text("CRC32C"),
    ];
    let name = Column::text("NAME");
    match detail {
        Detail::Names => vec![Column::text("")],
        Detail::Long => [long.as_slice(), &[name]].concat(),
        Detail::Wide => [long.as_slice(), &wide, &[name]].concat(),
    }
}

/// Returns the columns of a table that shows owners with names of the cluster. `detail` must have owners.
pub(crate) fn columns_with_names(detail: Detail) -> Vec<Column> {
    let mut columns = columns(detail);
    columns[OWNER_AT] = Column::text("OWNER");
    columns[GROUP_AT] = Column::text("GROUP");
    columns
}

/// Shows the owner of an item with names of the cluster, if it has any.
pub(crate) fn show_names(item: &mut Item, entry: &Entry, names: &Names) {
    if names.are_of_cluster() && item.cells.len() > GROUP_AT {
        item.cells[OWNER_AT] = names.user(entry.uid);
        item.cells[GROUP_AT] = names.group(entry.gid);
        put_names(&mut item.json, entry, names);
    }
}

/// Adds `owner` and `group` to the JSON of an entry, if the cluster has names.
pub(crate) fn put_names(json: &mut Value, entry: &Entry, names: &Names) {
    if names.are_of_cluster() {
        json["owner"] = names.user(entry.uid).into();
        json["group"] = names.group(entry.gid).into();
    }
}

/// `path`: the path of the entry in the tree of `place`. `shown`: its name in a table.
pub(crate) fn item(
    place: &dfs_cli::ResolvedAddress,
    entry: &Entry,
    path: &[u8],
    shown: &[u8],
    detail: Detail,
) -> Item {
    Item {
        json: to_json(entry, path),
        name: place.typed.name_of(path),
        cells: cells(entry, shown, detail),
    }
}

fn cells(entry: &Entry, shown: &[u8], detail: Detail) -> Vec<String> {
    let mut name = quote::shown(shown);
    match entry.kind {
        Kind::Directory if !name.ends_with('/') => name.push('/'),
        Kind::Symlink if detail == Detail::Names => name.push('@'),
        Kind::Symlink => name.push_str(&format!(" -> {}", quote::shown(&entry.link_target))),
        _ => {}
    }
    if detail == Detail::Names {
        return vec![name];
    }
    let mut cells = vec![
        mode(entry),
        entry.uid.to_string(),
        entry.gid.to_string(),
        size(entry).to_string(),
        calendar::format_mtime(entry.mtime_ns),
    ];
    if detail == Detail::Wide {
        cells.push(entry.lsn.to_string());
        cells.push(entry.inode.to_string());
        cells.push(entry.extents.to_string());
        let unknown = if entry.kind == Kind::File { "-" } else { "" };
        cells.push(figures::checksum(entry).unwrap_or_else(|| unknown.to_owned()));
    }
    cells.push(name);
    cells
}

/// Returns the mode as `ls -l` shows it, with a `+` if the ACL has further entries.
pub(crate) fn mode(entry: &Entry) -> String {
    let mut text = figures::mode(letter(entry), entry.mode);
    if entry.acl.is_some() || entry.default_acl.is_some() {
        text.push('+');
    }
    text
}

/// Returns the bytes of a file, the entries of a directory, or the length of a symlink's target.
pub(crate) fn size(entry: &Entry) -> u64 {
    match entry.kind {
        Kind::File => entry.size,
        Kind::Directory => entry.children,
        Kind::Symlink => entry.link_target.len() as u64,
    }
}

fn letter(entry: &Entry) -> char {
    if let Some(special) = entry.special {
        return match special.kind() {
            SpecialKind::Fifo => 'p',
            SpecialKind::Socket => 's',
            SpecialKind::CharacterDevice => 'c',
            SpecialKind::BlockDevice => 'b',
            SpecialKind::Unspecified => '?',
        };
    }
    match entry.kind {
        Kind::File => '-',
        Kind::Directory => 'd',
        Kind::Symlink => 'l',
    }
}

/// Returns raw numbers. Times are in ns and µs, as they are stored.
pub(crate) fn to_json(entry: &Entry, path: &[u8]) -> Value {
    let mut object = json::of_entry(entry, path);
    put_bytes(&mut object, "name", &entry.name);
    object["parent"] = entry.parent.into();
    object["links"] = entry.links.into();
    object["version_lsn"] = entry.lsn.into();
    object["version_time_us"] = entry.log_time_us.into();
    match entry.kind {
        Kind::File => {
            object["size"] = entry.size.into();
            object["crc32c"] = figures::checksum(entry).into();
            object["extents"] = entry.extents.into();
        }
        Kind::Directory => object["children"] = entry.children.into(),
        Kind::Symlink => {}
    }
    object
}

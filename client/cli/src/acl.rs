//! Parses and prints ACLs: `u:alice:rwx,d:g:dev:rx`, and the lines of getfacl(1).
use crate::owner::{IdOf, Name, Names};
use dfs_fs::Entry;
use dfs_fs::v1::{self, AclTag};

/// The bit for `X` in parsed permissions. [`with_x_decided`] removes it before a request.
const X_IF_EXECUTABLE: u32 = 8;

/// The entries in an argument, for the access ACL and for the default ACL.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Spec {
    pub access: Vec<v1::AclEntry>,
    pub default: Vec<v1::AclEntry>,
}

/// Defines whether entries have permissions (`-m`) or not (`-x`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Perms {
    Given,
    None,
}

/// # Errors
/// The mistake in `text`, in words.
pub fn parse(text: &str, perms: Perms, id_of: &mut IdOf<'_>) -> Result<Spec, String> {
    let mut spec = Spec::default();
    for part in text
        .split(',')
        .map(str::trim)
        .filter(|part| !part.is_empty())
    {
        let (is_default, entry) = entry(part, perms, id_of)?;
        let to = if is_default {
            &mut spec.default
        } else {
            &mut spec.access
        };
        to.push(entry);
    }
    match spec == Spec::default() {
        true => Err("it has no entry: write u:alice:rwx,g:dev:rx,d:u:bob:rwx".into()),
        false => Ok(spec),
    }
}

fn entry(text: &str, perms: Perms, id_of: &mut IdOf<'_>) -> Result<(bool, v1::AclEntry), String> {
    let mut words: Vec<&str> = text.split(':').collect();
    let is_default = ["d", "default"].contains(&words[0]);
    if is_default {
        words.remove(0);
    }
    let [kind, rest @ ..] = &words[..] else {
        return Err(format!(
            "`{text}` does not begin with user, group, mask or other"
        ));
    };
    // Accepts `m::rx` as well as `m:rx`.
    let (name, bits) = match (rest, perms) {
        ([name, bits], Perms::Given) => (*name, *bits),
        ([bits], Perms::Given) if ["m", "mask", "o", "other"].contains(kind) => ("", *bits),
        ([name], Perms::None) | ([name, ""], Perms::None) => (*name, ""),
        ([], Perms::None) => ("", ""),
        (_, Perms::Given) => return Err(format!("`{text}` is not KIND:NAME:PERMISSIONS")),
        (_, Perms::None) => return Err(format!("`{text}` is not KIND:NAME")),
    };
    let (tag, id) = tag_of(kind, name, id_of).map_err(|why| format!("`{text}`: {why}"))?;
    let perms = match perms {
        Perms::Given => bits_of(bits)
            .ok_or_else(|| format!("`{bits}` are not permissions: write rwx, r-x or 5"))?,
        Perms::None => 0,
    };
    let tag = tag as i32;
    Ok((is_default, v1::AclEntry { tag, id, perms }))
}

fn tag_of(kind: &str, name: &str, id_of: &mut IdOf<'_>) -> Result<(AclTag, u32), String> {
    match (kind, name) {
        ("u" | "user", "") => Ok((AclTag::UserObj, 0)),
        ("u" | "user", name) => Ok((AclTag::User, id_of(Name::User(name))?)),
        ("g" | "group", "") => Ok((AclTag::GroupObj, 0)),
        ("g" | "group", name) => Ok((AclTag::Group, id_of(Name::Group(name))?)),
        ("m" | "mask", "") => Ok((AclTag::Mask, 0)),
        ("o" | "other", "") => Ok((AclTag::Other, 0)),
        ("m" | "mask" | "o" | "other", _) => Err("mask and other have no name".into()),
        _ => Err("it must begin with user, group, mask or other".into()),
    }
}

fn bits_of(text: &str) -> Option<u32> {
    if let Ok(digit) = text.parse::<u32>() {
        return (digit <= 7).then_some(digit);
    }
    let mut bits = 0;
    for letter in text.chars() {
        bits |= match letter {
            'r' => 4,
            'w' => 2,
            'x' => 1,
            'X' => X_IF_EXECUTABLE,
            '-' => 0,
            _ => return None,
        };
    }
    (!text.is_empty()).then_some(bits)
}

fn letters(perms: u32) -> String {
    let letter = |bit, letter| if perms & bit != 0 { letter } else { '-' };
    [letter(4, 'r'), letter(2, 'w'), letter(1, 'x')]
        .iter()
        .collect()
}

/// Returns the kind and the name in an entry: `user` and `alice`, for example. The name is empty if the entry follows
/// from the mode.
pub fn whom(entry: &v1::AclEntry, names: &Names) -> (&'static str, String) {
    match entry.tag() {
        AclTag::User => ("user", names.user(entry.id)),
        AclTag::Group => ("group", names.group(entry.id)),
        AclTag::UserObj => ("user", String::new()),
        AclTag::GroupObj => ("group", String::new()),
        AclTag::Mask => ("mask", String::new()),
        AclTag::Other | AclTag::Unspecified => ("other", String::new()),
    }
}

/// Adds lines such as `user:alice:rwx`, with `#effective` if the mask removes some permissions.
pub fn lines_of(entries: &[v1::AclEntry], before: &str, names: &Names, lines: &mut Vec<String>) {
    let mut masks = entries.iter().filter(|entry| entry.tag() == AclTag::Mask);
    let mask = masks.next().map_or(7, |mask| mask.perms);
    for entry in entries {
        let (kind, name) = whom(entry, names);
        let mut line = format!("{before}{kind}:{name}:{}", letters(entry.perms));
        let bounded = [AclTag::User, AclTag::GroupObj, AclTag::Group].contains(&entry.tag());
        if bounded && entry.perms & !mask != 0 {
            line.push_str(&format!("\t#effective:{}", letters(entry.perms & mask)));
        }
        lines.push(line);
    }
}

/// Returns the lines for an entry, without an empty line at the end: `# file:`, `# owner:`, `# group:`, `# flags:`,
/// entries.
pub fn shown(entry: &Entry, path: &str, names: &Names) -> Vec<String> {
    let mut lines = vec![
        format!("# file: {path}"),
        format!("# owner: {}", names.user(entry.uid)),
        format!("# group: {}", names.group(entry.gid)),
    ];
    if entry.mode & 0o7000 != 0 {
        let flag = |bit, letter| if entry.mode & bit != 0 { letter } else { '-' };
        let flags: String = [flag(0o4000, 's'), flag(0o2000, 's'), flag(0o1000, 't')]
            .iter()
            .collect();
        lines.push(format!("# flags: {flags}"));
    }
    lines_of(&entry.access_acl(), "", names, &mut lines);
    if let Some(default) = &entry.default_acl {
        lines_of(&default.entries, "default:", names, &mut lines);
    }
    lines
}

/// Returns numbers and letters, for programs.
pub fn to_json(entry: &Entry, names: &Names) -> serde_json::Value {
    let one = |entry: &v1::AclEntry| {
        let (kind, name) = whom(entry, names);
        let named = [AclTag::User, AclTag::Group].contains(&entry.tag());
        let id = named.then_some(entry.id);
        let mut json = serde_json::json!({ "kind": kind, "id": id, "perms": letters(entry.perms) });
        if named && names.are_of_cluster() {
            json["name"] = name.into();
        }
        json
    };
    let access: Vec<_> = entry.access_acl().iter().map(one).collect();
    let default = entry.default_acl.iter().flat_map(|acl| &acl.entries);
    let default: Vec<_> = default.map(one).collect();
    serde_json::json!({ "access": access, "default": default })
}

/// Removes default ACLs from the change if the entry is no directory. So the same change can be applied to a whole
/// tree.
pub fn for_kind(change: &v1::SetAcl, entry: &Entry) -> v1::SetAcl {
    let mut change = change.clone();
    if !entry.is_directory() {
        change.remove_in_default.clear();
        change.modify_in_default.clear();
    }
    change
}

/// Turns `X` into `x` if the entry is a directory or somebody may execute it, and otherwise into nothing.
pub fn with_x_decided(mut change: v1::SetAcl, entry: &Entry) -> v1::SetAcl {
    let execute = u32::from(entry.is_directory() || entry.mode & 0o111 != 0);
    for given in change
        .modify
        .iter_mut()
        .chain(&mut change.modify_in_default)
    {
        if given.perms & X_IF_EXECUTABLE != 0 {
            given.perms = (given.perms & !X_IF_EXECUTABLE) | execute;
        }
    }
    change
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str, perms: Perms) -> Result<Spec, String> {
        super::parse(text, perms, &mut |name| Names::default().id(name))
    }

    #[test]
    fn entries_as_setfacl_knows_them() {
        let spec =
            parse("u:7:rwx,g::r-x,m:5,d:o::-,default:group:8:4", Perms::Given).expect("good");
        let got = |entries: &[v1::AclEntry]| -> Vec<(AclTag, u32, u32)> {
            entries.iter().map(|e| (e.tag(), e.id, e.perms)).collect()
        };
        let access = [
            (AclTag::User, 7, 7),
            (AclTag::GroupObj, 0, 5),
            (AclTag::Mask, 0, 5),
        ];
        assert_eq!(got(&spec.access), access);
        let default = [(AclTag::Other, 0, 0), (AclTag::Group, 8, 4)];
        assert_eq!(got(&spec.default), default);
        let removed = parse("u:7,m,d:g:8:", Perms::None).expect("good");
        let access = [(AclTag::User, 7, 0), (AclTag::Mask, 0, 0)];
        assert_eq!(got(&removed.access), access);
        assert_eq!(got(&removed.default), [(AclTag::Group, 8, 0)]);
        for bad in [
            "",
            "u:7",
            "u:7:rwz",
            "x:7:r",
            "o:7:r",
            "u:7:8",
            "d:",
            "u:no such user:r",
        ] {
            assert!(parse(bad, Perms::Given).is_err(), "{bad}");
        }
        assert!(parse("u:7:rwx", Perms::None).is_err());
    }
}

//! Users for tests, and requests that are written like commands.
use crate::alone::{Alone, inline, path};
use dfs_env::Env;
use dfs_keys::Secret;
use dfs_rpc::access::Gate;
use dfs_rpc::caller::{Caller, Proof, Verified};
use dfs_wire::v1::mutate::Op;
use dfs_wire::v1::{self, AclTag, UserRole};

/// Their uids are 1001 to 1006. Alice and Bob are in the group 100; Olga is an operator, and Root an administrator.
pub(crate) const USERS: [&str; 6] = ["alice", "bob", "carol", "dave", "olga", "root"];

pub(crate) fn gate(env: Env) -> Gate {
    let gids: [&[u32]; 6] = [&[100], &[101, 100], &[102], &[103], &[104], &[105]];
    let users = USERS.into_iter().zip(gids).zip(1001..);
    let users = users.map(|((name, gids), uid)| v1::User {
        name: name.to_owned(),
        uid,
        gids: gids.to_vec(),
        role: match name {
            "olga" => UserRole::Operate,
            "root" => UserRole::Administer,
            _ => UserRole::None,
        } as i32,
        ..v1::User::default()
    });
    let staff = v1::UserGroup {
        name: "staff".to_owned(),
        gid: 100,
    };
    let gate = Gate::new(env);
    gate.set_secret(Secret::from_bytes([7; 32]));
    gate.hear(v1::Access {
        lsn: 1,
        security: v1::Security::Required as i32,
        users: users.collect(),
        groups: vec![staff],
        signing_keys: vec![v1::SigningKey::default()],
        ..v1::Access::default()
    });
    gate
}

/// Also knows the machine `box`, and users for whom it acts: see [`super::machines::caller`].
pub(crate) fn user(gate: &Gate, name: &str) -> Caller {
    if name.starts_with("box") {
        return super::machines::caller(gate, name);
    }
    let verified = Verified {
        user: gate.access().user_named(name).unwrap().clone(),
        proof: Proof::Certificate { expires_us: 0 },
        gate: gate.clone(),
        lsn: gate.lsn(),
    };
    Caller::of_user(verified, None)
}

/// Returns attributes that name an owner and a group of another machine.
fn attr(mode: &str) -> Option<v1::Attr> {
    Some(v1::Attr {
        mode: u32::from_str_radix(mode, 8).unwrap(),
        uid: 77,
        gid: 77,
        mtime_ns: 1,
    })
}

/// Parses a command such as `mv /a /b`.
pub(crate) fn change(command: &str) -> Op {
    let words: Vec<&str> = command.split_whitespace().collect();
    let (path, to) = (path(words[1]), words.get(2).and_then(|to| path(to)));
    let (content, replace) = (Some(inline(b"text")), v1::CommitMode::Replace as i32);
    match words[0] {
        "put" => Op::Commit(v1::Commit {
            path,
            attr: attr(words.get(2).unwrap_or(&"644")),
            content,
            mode: replace,
            if_lsn: None,
        }),
        "mkdir" | "mkdir-p" => Op::MakeDirectory(v1::MakeDirectory {
            path,
            attr: attr(words.get(2).unwrap_or(&"755")),
            parents: words[0] == "mkdir-p",
            exist_ok: words[0] == "mkdir-p",
        }),
        "append" => Op::Append(v1::Append {
            path,
            content,
            if_size: None,
        }),
        "splice" => Op::Splice(v1::Splice {
            path,
            length: 4,
            content,
            ..v1::Splice::default()
        }),
        "truncate" => Op::Truncate(v1::Truncate { path, size: 0 }),
        "rm" | "rm-r" => Op::Remove(v1::Remove {
            path,
            recursive: words[0] == "rm-r",
        }),
        "mv" => Op::Rename(v1::Rename {
            from: path,
            to,
            no_replace: false,
        }),
        "swap" => Op::Exchange(v1::Exchange {
            first: path,
            second: to,
        }),
        "ln" => Op::Link(v1::Link { from: path, to }),
        "cp" => Op::Copy(v1::Copy {
            from: path,
            to,
            mode: replace,
            ..v1::Copy::default()
        }),
        "chmod" | "chown" | "chgrp" | "touch" | "xattr" | "acl" => of_attributes(&words),
        _ => rare(&words),
    }
}

/// Parses a command that only a mount sends, such as `lock-shared /a`. Returns `None` for all others.
pub(crate) fn by_inode(alone: &Alone, command: &str) -> Option<Op> {
    let words: Vec<&str> = command.split_whitespace().collect();
    let inode = |place: usize| alone.stat(words[place]).unwrap().inode;
    Some(match words[0] {
        "make-held" => Op::MakeHeld(v1::MakeHeld {
            path: path(words[1]),
            attr: attr("644"),
        }),
        "write-range" => Op::WriteRanges(Box::new(v1::WriteRanges {
            path: path(words[1]),
            inode: inode(1),
            content: Some(inline(b"x")),
            ranges: vec![v1::WrittenRange {
                offset: Some(1),
                length: 1,
                position: Some(0),
                crc32c: inline(b"x").crc32c,
            }],
            ..v1::WriteRanges::default()
        })),
        "copy-range" => Op::CopyRange(v1::CopyRange {
            from: path(words[1]),
            from_inode: inode(1),
            to: path(words[2]),
            to_inode: inode(2),
            length: 1,
            ..v1::CopyRange::default()
        }),
        "lock-shared" | "lock-exclusive" | "flock" => Op::SetLock(v1::SetLock {
            path: path(words[1]),
            inode: inode(1),
            lock: Some(v1::FileLock {
                is_flock: words[0] == "flock",
                mode: match words[0] {
                    "lock-shared" => v1::LockMode::Shared,
                    _ => v1::LockMode::Exclusive,
                } as i32,
                end: u64::MAX,
                ..v1::FileLock::default()
            }),
        }),
        _ => return None,
    })
}

fn of_attributes(words: &[&str]) -> Op {
    let (verb, path) = (words[0], path(words[1]));
    let number = |of| (verb == of).then(|| words[2].parse::<u32>().unwrap());
    match verb {
        "touch" => Op::SetTimes(v1::SetTimes {
            path,
            atime_ns: None,
            mtime_ns: Some(words[2].parse::<i64>().unwrap() * 1_000_000_000),
        }),
        "xattr" => Op::SetXattr(v1::SetXattr {
            path,
            set: vec![v1::Xattr {
                name: words[2].as_bytes().to_vec().into(),
                value: "zstd".into(),
            }],
            remove: Vec::new(),
        }),
        "acl" => Op::SetAcl(v1::SetAcl {
            path,
            modify: words[2..].iter().map(|word| acl_entry(word)).collect(),
            ..v1::SetAcl::default()
        }),
        _ => Op::SetAttr(v1::SetAttr {
            path,
            mode: (verb == "chmod").then(|| attr(words[2]).unwrap().mode),
            uid: number("chown"),
            gid: number("chgrp"),
            mtime_ns: None,
        }),
    }
}

/// Parses `u:1003:6`, `g:103:4` or `m:0:4`.
fn acl_entry(word: &str) -> v1::AclEntry {
    let parts: Vec<&str> = word.split(':').collect();
    let tag = match parts[0] {
        "u" => AclTag::User,
        "g" => AclTag::Group,
        _ => AclTag::Mask,
    };
    v1::AclEntry {
        tag: tag as i32,
        id: parts[1].parse().unwrap(),
        perms: parts[2].parse().unwrap(),
    }
}

fn rare(words: &[&str]) -> Op {
    let (path, attr) = (path(words[1]), None);
    match words[0] {
        "symlink" => Op::MakeSymlink(v1::MakeSymlink {
            path,
            target: "/elsewhere".into(),
            attr,
            replace: true,
        }),
        "fifo" | "device" => Op::MakeSpecial(v1::MakeSpecial {
            path,
            special: Some(v1::Special {
                kind: match words[0] {
                    "fifo" => v1::SpecialKind::Fifo,
                    _ => v1::SpecialKind::BlockDevice,
                } as i32,
                ..v1::Special::default()
            }),
            attr,
        }),
        "hold" => Op::Hold(v1::Hold {
            path,
            is_for_writing: false,
        }),
        "unnamed" => Op::MakeUnnamed(v1::MakeUnnamed { path, attr }),
        "merge" => Op::Merge(v1::Merge { path }),
        "cancel" => Op::CancelJob(v1::CancelJob { begun_lsn: 1 }),
        "safemode" => Op::SetSettings(v1::SetSettings {
            changes: vec![v1::SettingChanged {
                setting: v1::Setting::SafeMode as u32,
                value: Some(1),
            }],
        }),
        other => panic!("{other} is no command"),
    }
}

//! `dfsctl encrypt new-key`: prints a new master key, or puts it before the keys of a file.
use dfs_cli::call::Call;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::options::local_path;
use dfs_env::text;
use dfs_keys::MasterKeys;
use serde_json::json;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};

#[derive(clap::Args, Debug)]
#[command(
    after_help = "The command needs no cluster. Keep a copy of the key on another machine: without it, nobody can \
        read what it has encrypted.

Examples:
  dfsctl encrypt new-key --to master.key
  dfsctl encrypt new-key                    for a key service"
)]
pub struct Args {
    /// Write the key into the first line of this file, and do not print it; older keys stay below it
    #[arg(long, value_name = "FILE", value_parser = local_path())]
    to: Option<PathBuf>,
}

pub(super) fn run(call: &Call, args: &Args) -> Outcome {
    let key = MasterKeys::generate();
    let id = MasterKeys::parse(&key).expect("it is a key").current_id();
    let Some(path) = &args.to else {
        let fields = json!({ "id": id, "key": key });
        return call
            .output
            .data("MasterKey", 0, fields, key.as_bytes(), &key);
    };
    let file = path.display().to_string();
    if call.options.dry_run {
        let note = format!("would write a new master key into {file}");
        call.messages.note(&note);
        return Ok(());
    }
    let written = put_first(path, &format!("{key} # {id}\n"));
    written.map_err(|e| Failure::local("write a key into", path, &e))?;
    let line = format!("wrote master key {id} into {file}; keep a copy on another machine");
    let fields = json!({ "id": id, "file": file });
    call.output
        .result("MasterKey", 0, fields, id.as_bytes(), &line)
}

/// Replaces the file in one step, so that a crash loses no older key.
fn put_first(path: &Path, line: &str) -> io::Result<()> {
    let path = fs::canonicalize(path).or_else(|_| std::path::absolute(path))?;
    let mut aside = path.clone().into_os_string();
    aside.push(".new");
    // This name also keeps a second command from reading the file before this one has replaced it.
    let mut options = File::options();
    options.write(true).create_new(true).mode(0o600);
    let file = options.open(&aside).map_err(|e| match e.kind() {
        ErrorKind::AlreadyExists => {
            let aside = aside.display();
            io::Error::other(format!(
                "{aside} exists; remove it if no other command runs"
            ))
        }
        _ => e,
    })?;
    let written = fill(file, &path, line).and_then(|()| fs::rename(&aside, &path));
    if written.is_err() {
        let _ = fs::remove_file(&aside); // the first error is reported
    }
    written?;
    File::open(path.parent().unwrap_or(&path))?.sync_all()
}

/// Writes the line and then the text of `old`. The owner and the mode stay, so that the process can still read it.
fn fill(mut file: File, old: &Path, line: &str) -> io::Result<()> {
    let older = match fs::read(old) {
        Err(e) if e.kind() == ErrorKind::NotFound => Vec::new(),
        read => read?,
    };
    if !older.is_empty() {
        MasterKeys::decode(&older).map_err(io::Error::other)?;
        let kept = fs::metadata(old)?;
        fchown(&file, Some(kept.uid()), Some(kept.gid()))?;
        file.set_permissions(kept.permissions())?;
    }
    // The new file is UTF-8, and a byte order mark must not move into its second line.
    let older = text::decode(&older).map_err(|error| io::Error::other(error.to_string()))?;
    file.write_all(format!("{line}{older}").as_bytes())?;
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn older_keys_stay_readable_in_every_encoding() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("master.key");
        let (old, new) = (MasterKeys::generate(), MasterKeys::generate());
        let marked = format!("\u{feff}{old}\r\n");
        let wide: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [marked.into_bytes(), wide] {
            fs::write(&path, bytes).expect("written");
            put_first(&path, &format!("{new}\n")).expect("it has a key");
            let both = fs::read_to_string(&path).expect("UTF-8");
            assert_eq!(both, format!("{new}\n{old}\n"));
        }
    }
}

//! Profiles store where clusters are. The file is `$DFSCTL_CONFIG` or `~/.config/dfsctl/config.toml`, with mode 0600.
use super::credentials::Hidden;
use crate::consistency::Consistency;
use crate::failure::{Failure, Outcome};
use crate::tls::TlsFiles;
use dfs_env::given::{expanded, variable};
use dfs_env::text;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// The default address of `dfsctl dev up`.
pub const SEQUENCER_DEFAULT: &str = "127.0.0.1:9010";

/// A cluster: its sequencers, and its id, which detects another cluster at the same address.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Profile {
    /// `host:port` each.
    pub sequencers: Vec<String>,
    /// Hexadecimal. Empty until the first contact.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub cluster_id: String,
    /// The id of an access key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access_key: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_key: Option<Hidden>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<Hidden>,
    /// How fresh reads are if `--consistency` is not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consistency: Option<Consistency>,
    /// The CA of the cluster, and the certificate of the user.
    #[serde(default, skip_serializing_if = "TlsFiles::is_empty")]
    pub tls: TlsFiles,
}

/// The whole file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Profiles {
    /// The profile that is used if none is named.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub current: Option<String>,
    #[serde(default)]
    pub profiles: BTreeMap<String, Profile>,
}

/// Returns the path of the file, which need not exist.
pub fn path() -> Outcome<PathBuf> {
    if let Some(path) = variable("DFSCTL_CONFIG") {
        return Ok(expanded(Path::new(&path)));
    }
    let base = variable("XDG_CONFIG_HOME").map(PathBuf::from);
    let base = base.or_else(|| variable("HOME").map(|home| Path::new(&home).join(".config")));
    base.map(|base| base.join("dfsctl/config.toml"))
        .ok_or_else(|| {
            let what = "cannot find the configuration";
            Failure::usage(
                what,
                "neither DFSCTL_CONFIG nor HOME is set",
                "Set DFSCTL_CONFIG=FILE",
            )
        })
}

impl Profiles {
    /// A missing file counts as an empty one.
    pub fn load(path: &Path) -> Outcome<Profiles> {
        match fs::read(path) {
            Ok(bytes) => {
                let text = text::decode(&bytes).map_err(|error| {
                    let what = format!("cannot use {}", path.display());
                    Failure::usage(what, error.to_string(), text::SAVE_AS_UTF_8)
                })?;
                Profiles::parse(&text, path)
            }
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(Profiles::default()),
            Err(e) if e.kind() == io::ErrorKind::IsADirectory => Err(Failure::usage(
                format!("cannot use {}", path.display()),
                "it is a directory, and must be a file",
                format!("Set DFSCTL_CONFIG={}", path.join("config.toml").display()),
            )),
            Err(e) => Err(Failure::local("read", path, &e)),
        }
    }

    fn parse(typed: &str, path: &Path) -> Outcome<Profiles> {
        toml::from_str(typed).map_err(|e| {
            let at = e
                .span()
                .map_or(0, |span| typed[..span.start].matches('\n').count() + 1);
            let what = format!("cannot use {} (line {at})", path.display());
            let line = typed.lines().nth(at.saturating_sub(1)).unwrap_or_default();
            Failure::usage(
                what,
                format!("{}{}", e.message(), text::look_alike(line)),
                "Correct the file, or remove it and add its profiles again",
            )
        })
    }

    /// Changes the file of the user, and keeps other commands from changing it at the same time.
    pub fn change<T>(edit: impl FnOnce(&mut Profiles) -> Outcome<T>) -> Outcome<T> {
        let path = path()?;
        let _lock = lock(&path);
        let before = Profiles::load(&path)?;
        let mut profiles = before.clone();
        let result = edit(&mut profiles)?;
        if profiles != before {
            profiles.save(&path)?;
        }
        Ok(result)
    }

    /// Replaces the file in one step. A crash leaves the old or the new file.
    pub fn save(&self, path: &Path) -> Outcome {
        let text = toml::to_string(self).map_err(|e| {
            Failure::usage(
                "cannot write the configuration",
                e.to_string(),
                "Report this as a bug",
            )
        })?;
        write_private(path, &text).map_err(|e| Failure::local("write", path, &e))
    }

    /// Returns the first of `stem-2`, `stem-3` and so on that no profile has.
    pub fn free_name(&self, stem: &str) -> String {
        let mut names = (2..).map(|number| format!("{stem}-{number}"));
        names
            .find(|name| !self.profiles.contains_key(name))
            .unwrap_or_default()
    }

    /// Copies a profile that is about to be replaced to a free name, if it has credentials. They may be the only ones of its
    /// system. Returns the note for the user.
    pub fn keep_aside(&mut self, name: &str, stem: &str) -> Option<String> {
        let known = self.profiles.get(name)?.clone();
        let has_credentials = known.signs_in_with().is_some() || known.tls.certificate.is_some();
        let is_kept = self
            .profiles
            .iter()
            .any(|(other, it)| other != name && *it == known);
        if !has_credentials || is_kept {
            return None;
        }
        let free = self.free_name(stem);
        self.put(&free, known);
        Some(format!(
            "the profile \"{name}\" had the credentials of another system; that system now has the profile \"{free}\""
        ))
    }

    /// Adds a profile, or replaces the cluster of an existing one. The old consistency is kept if the new profile has
    /// none.
    pub fn put(&mut self, name: &str, mut profile: Profile) {
        let before = self.profiles.get(name);
        if let Some(before) = before {
            profile.keep_credentials_of(before);
        }
        let kept = before.and_then(|before| before.consistency);
        profile.consistency = profile.consistency.or(kept);
        profile.keep_tls_of(before);
        self.profiles.insert(name.to_string(), profile);
    }

    pub fn get(&self, name: &str) -> Outcome<&Profile> {
        self.profiles.get(name).ok_or_else(|| {
            let known: Vec<&str> = self.profiles.keys().map(String::as_str).collect();
            let why = match known.as_slice() {
                [] => "there are no profiles yet".to_string(),
                known => format!("the profiles are {}", known.join(", ")),
            };
            let advice = "Choose one of these, or add it: dfsctl profile add NAME HOST:PORT";
            Failure::new(
                crate::Exit::NotFound,
                format!("no profile `{name}`"),
                why,
                advice,
            )
        })
    }
}

/// Keeps other commands from changing the file until the result is dropped. Call it before the file is loaded.
/// Returns `None` if the directory is read-only or has no locks.
#[must_use]
pub fn lock(path: &Path) -> Option<fs::File> {
    fs::create_dir_all(path.parent()?).ok()?;
    // The file itself is replaced by each change.
    let mut name = path.as_os_str().to_owned();
    name.push(".lock");
    let file = fs::File::options()
        .append(true)
        .create(true)
        .mode(0o600)
        .open(name)
        .ok()?;
    file.lock().ok().map(|()| file)
}

/// Returns whether a profile with this name is stored.
pub fn exists(name: &str) -> Outcome<bool> {
    // With `--sequencers`, there may be no place for profiles at all.
    let Ok(path) = path() else {
        return Ok(false);
    };
    Ok(Profiles::load(&path)?.profiles.contains_key(name))
}

/// Checks that a name can be part of an address: letters, digits, `-`, `_` and `.`.
pub fn check_name(name: &str) -> Outcome {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    if !name.is_empty() && name.chars().all(plain) {
        return Ok(());
    }
    let why = "names of profiles are letters, digits, `-`, `_` and `.`";
    Err(Failure::usage(
        format!("bad name `{name}`"),
        why,
        "Choose another name",
    ))
}

/// Writes a profile, and selects it if `select` is set or none is in use. Returns true if it is in use now.
pub fn remember(name: &str, profile: Profile, select: bool) -> Outcome<bool> {
    Profiles::change(|profiles| {
        profiles.put(name, profile);
        if select || profiles.current.is_none() {
            profiles.current = Some(name.to_string());
        }
        Ok(profiles.current.as_deref() == Some(name))
    })
}

/// Checks that `host:port` has a valid port before it is stored.
pub fn check_sequencer(address: &str) -> Result<String, String> {
    let port = address
        .rsplit_once(':')
        .filter(|(host, _)| !host.is_empty());
    let port = port
        .and_then(|(_, port)| port.parse::<u16>().ok())
        .filter(|port| *port > 0);
    match port {
        Some(_) => Ok(address.to_string()),
        None => Err("an address is HOST:PORT, for example 127.0.0.1:9010".into()),
    }
}

fn write_private(path: &Path, text: &str) -> io::Result<()> {
    if let Some(directory) = path.parent() {
        fs::create_dir_all(directory)?;
    }
    let mut name = path.as_os_str().to_owned();
    name.push(format!(".{}", std::process::id()));
    let draft = PathBuf::from(name);
    let mut options = fs::OpenOptions::new();
    let mut file = options
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(&draft)?;
    let written = file
        .write_all(text.as_bytes())
        .and_then(|()| file.sync_all());
    written
        .and_then(|()| fs::rename(&draft, path))
        .inspect_err(|_| {
            let _ = fs::remove_file(&draft);
        })?;
    // The file may have the only copy of a secret. Not every file system can sync a directory, so this may fail.
    let directory = path.parent().filter(|it| !it.as_os_str().is_empty());
    let _ = fs::File::open(directory.unwrap_or(Path::new("."))).and_then(|it| it.sync_all());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    fn one() -> Profiles {
        let profile = Profile {
            sequencers: vec![SEQUENCER_DEFAULT.into()],
            cluster_id: "00ff".into(),
            consistency: Some(Consistency::Bounded(500_000)),
            ..Profile::default()
        };
        Profiles {
            current: Some("dev".into()),
            profiles: BTreeMap::from([("dev".into(), profile)]),
        }
    }

    #[test]
    fn what_is_saved_is_loaded_and_private() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("deep/config.toml");
        assert_eq!(Profiles::load(&path).expect("no file"), Profiles::default());
        one().save(&path).expect("saved");
        assert_eq!(Profiles::load(&path).expect("loaded"), one());
        let mode = fs::metadata(&path).expect("is there").permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        let beside = fs::read_dir(path.parent().expect("a parent")).expect("listed");
        assert_eq!(beside.count(), 1);
    }

    #[test]
    fn a_wrong_key_is_told_with_its_line() {
        let text = "current = \"dev\"\n[profiles.dev]\nsequencer = []\n";
        let failure = Profiles::parse(text, Path::new("c.toml")).expect_err("unknown key");
        assert!(failure.what.contains("c.toml (line 3)"), "{}", failure.what);
        assert!(failure.why.contains("sequencer"), "{}", failure.why);
    }

    #[test]
    fn a_profile_says_how_fresh_reads_are_until_it_is_given_another_level() {
        let text = "[profiles.dev]\nsequencers = [\"h:1\"]\nconsistency = \"bounded:2s\"\n";
        let mut profiles = Profiles::parse(text, Path::new("c.toml")).expect("it is known");
        let there = |profiles: &Profiles| profiles.profiles["dev"].consistency;
        assert_eq!(there(&profiles), Some(Consistency::Bounded(2_000_000)));
        profiles.put("dev", Profile::default()); // as `dfsctl dev up` does
        assert_eq!(there(&profiles), Some(Consistency::Bounded(2_000_000)));
        let level = Some(Consistency::Linearizable);
        let given = Profile {
            consistency: level,
            ..Profile::default()
        };
        profiles.put("dev", given);
        assert_eq!(there(&profiles), level);

        let stale = text.replace("bounded:2s", "stale");
        let failure = Profiles::parse(&stale, Path::new("c.toml")).expect_err("no such level");
        assert!(failure.what.contains("(line 3)"), "{}", failure.what);
        assert!(
            failure.why.contains("bad consistency `stale`"),
            "{failure:?}"
        );
    }

    #[test]
    fn a_file_that_powershell_wrote_is_read_and_another_encoding_named() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("config.toml");
        one().save(&path).expect("saved");
        let text = fs::read_to_string(&path)
            .expect("read")
            .replace('\n', "\r\n");
        let units = format!("\u{feff}{text}");
        let bytes: Vec<u8> = units.encode_utf16().flat_map(u16::to_le_bytes).collect();
        fs::write(&path, bytes).expect("written");
        assert_eq!(Profiles::load(&path).expect("loaded"), one());
        fs::write(&path, b"current = 'dev'\n# f\xfcr\n").expect("written");
        let failure = Profiles::load(&path).expect_err("another encoding");
        assert!(
            failure.why.starts_with("line 2, column 4: byte 0xfc"),
            "{failure:?}"
        );
        assert_eq!(failure.advice, "Save it as UTF-8, and try again");
    }

    #[test]
    fn an_unknown_profile_names_those_there_are() {
        let failure = one().get("prod").expect_err("unknown").why;
        assert_eq!(failure, "the profiles are dev");
    }

    #[test]
    fn a_sequencer_is_host_and_port() {
        assert!(check_sequencer("[::1]:9010").is_ok());
        for bad in ["", "localhost", ":9010", "h:0", "h:99999", "h:x"] {
            assert!(check_sequencer(bad).is_err(), "{bad}");
        }
    }
}

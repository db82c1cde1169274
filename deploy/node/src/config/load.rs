//! Combines a configuration from all sources: flags have priority over the environment, then the file, then the
//! defaults.
use crate::config::keys::{self, KEYS, Key, VARIABLES_BEGIN};
use crate::config::kind::Kind;
use crate::config::mistake::{ConfigError, Mistake, Place};
use crate::config::{NodeConfig, rules};
use dfs_env::{Env, given, text};
use dfs_wire::settings;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use toml::{Table, Value};

mod file;

/// A variable counts as a misspelled key if its name differs by at most this many letters. Other variables belong to
/// other programs: a container platform names its services `DFS_…_PORT`, for example.
const VARIABLE_NEAR: usize = 2;
/// A longer file is no configuration.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The sources of a configuration.
#[derive(Clone, Debug, Default)]
pub struct Sources {
    pub file: Option<PathBuf>,
    /// All environment variables. Empty ones, and those without the prefix `DFS_`, are ignored.
    pub variables: Vec<(String, String)>,
    pub flags: Vec<Flag>,
}

/// A key given on the command line.
#[derive(Clone, Debug)]
pub struct Flag {
    /// The text that mistakes show.
    pub typed: String,
    pub key: String,
    pub value: String,
}

/// A configuration, and the source of each key that was given.
#[derive(Clone, Debug)]
pub struct Loaded {
    pub config: NodeConfig,
    places: BTreeMap<&'static str, Place>,
}

impl Loaded {
    pub fn place(&self, key: &Key) -> Place {
        self.places.get(key.name).cloned().unwrap_or(Place::Default)
    }

    /// Reads the master key as a start would, and returns the mistake if that fails.
    pub async fn unreadable_key(&self, env: &Env) -> Option<Mistake> {
        let encryption = &self.config.encryption;
        let (key, _) = encryption.sources().into_iter().next()?;
        let refusal = encryption.read(env).await.err()?;
        Some(Mistake {
            place: self.places.get(key).cloned().unwrap_or(Place::Default),
            key: key.into(),
            found: " gives no master key".into(),
            allowed: refusal.get().why.clone(),
        })
    }

    /// Reads the files from an external CA as a start would, and returns the mistake if that fails.
    pub async fn unusable_certificate(&self, env: &Env) -> Option<Mistake> {
        const KEY: &str = "tls.certificate_file";
        let (files, now_us) = (self.config.tls.external()?, env.wall_us());
        let read = move || files.of_member(now_us).err();
        let refusal = env.blocking(read).await?;
        let said = refusal.get();
        Some(Mistake {
            place: self.places.get(KEY).cloned().unwrap_or(Place::Default),
            key: KEY.into(),
            found: " cannot be used".into(),
            allowed: format!("{}: {}. {}", said.what, said.why, said.advice),
        })
    }
}

/// Reads all sources, checks them and combines them.
///
/// # Errors
/// Returns all mistakes that can be found together.
pub fn load(sources: &Sources) -> Result<Loaded, ConfigError> {
    let mut gathered = Gathered::default();
    if let Some(path) = &sources.file {
        let text = read(path)?;
        file::gather(path, &text, &mut gathered);
    }
    for (name, value) in &sources.variables {
        gathered.variable(name, value);
    }
    for flag in &sources.flags {
        gathered.flag(flag);
    }
    gathered.whole(sources.file.as_deref())
}

fn read(path: &Path) -> Result<String, ConfigError> {
    let unreadable = |error: std::io::Error| ConfigError {
        mistakes: vec![Mistake {
            place: Place::Whole(path.into()),
            key: String::new(),
            found: "cannot be read".into(),
            allowed: error.to_string(),
        }],
        unreadable: Some(error.kind()),
    };
    let length = std::fs::metadata(path).map_err(unreadable)?.len();
    if length > FILE_BYTES_MAX {
        let mistake = Mistake {
            place: Place::Whole(path.into()),
            key: String::new(),
            found: format!("has {length} bytes"),
            allowed: format!("a configuration can have at most {FILE_BYTES_MAX}"),
        };
        return Err(mistake.into());
    }
    let bytes = std::fs::read(path).map_err(unreadable)?;
    text::decode(&bytes).map_err(|error| {
        let mistake = Mistake {
            place: Place::File {
                path: path.into(),
                line: error.line,
                column: error.column,
            },
            key: String::new(),
            found: error.why,
            allowed: "a configuration is TOML in UTF-8".into(),
        };
        mistake.into()
    })
}

/// A value with the places of its elements.
struct Given {
    value: Value,
    /// The text as it was written.
    text: String,
    place: Place,
    elements: Vec<Place>,
}

/// The values that were read so far. Later sources override earlier ones.
#[derive(Default)]
struct Gathered {
    values: BTreeMap<&'static str, (Value, Place)>,
    mistakes: Vec<Mistake>,
    /// Keys with invalid values. They are not checked for contradictions.
    spoiled: BTreeSet<&'static str>,
    not_toml: bool,
}

impl Gathered {
    fn mistake(&mut self, place: Place, key: &str, found: impl Into<String>, allowed: String) {
        self.mistakes.push(Mistake {
            place,
            key: key.into(),
            found: found.into(),
            allowed,
        });
    }

    fn take(&mut self, key: &'static Key, given: Given) {
        match key.kind.check(&given.value) {
            Ok(()) => {
                let value = from_home(key, given.value);
                self.values.insert(key.name, (value, given.place));
            }
            Err(wrong) => {
                let element = wrong.element.and_then(|i| given.elements.get(i));
                let place = element.cloned().unwrap_or(given.place);
                self.spoil(key, place, &given.text);
            }
        }
    }

    fn spoil(&mut self, key: &'static Key, place: Place, text: &str) {
        let written = match place {
            Place::Variable(_) | Place::Flag(_) => key.kind.written(),
            _ => "",
        };
        let allowed = format!("allowed is {}{written}", key.allowed());
        self.mistake(place, key.name, format!(" = {}", shortened(text)), allowed);
        self.spoiled.insert(key.name);
    }

    fn unknown(&mut self, place: Place, name: &str, known: &str) {
        self.mistake(place, name, "", format!("no such key{known}"));
    }

    fn variable(&mut self, name: &str, text: &str) {
        let set = name.strip_prefix(VARIABLES_BEGIN);
        let Some(rest) = set.filter(|_| !text.is_empty()) else {
            return;
        };
        let place = Place::Variable(name.into());
        let Some(key) = KEYS.iter().find(|key| key.variable() == name) else {
            let near = |key: &&Key| keys::distance(&key.variable(), name);
            let nearest = KEYS.iter().min_by_key(near);
            if let Some(key) = nearest.filter(|key| near(key) <= VARIABLE_NEAR) {
                let meant = format!("; {} is one", key.variable());
                let name = rest.replace("__", ".").to_ascii_lowercase();
                self.unknown(place, &name, &meant);
            }
            return;
        };
        self.parsed(key, place, text);
    }

    fn flag(&mut self, flag: &Flag) {
        let place = Place::Flag(flag.typed.clone());
        match keys::find(&flag.key) {
            Some(key) => self.parsed(key, place, &flag.value),
            None => {
                let meant = meant(&flag.key);
                self.unknown(place, &flag.key, &meant);
            }
        }
    }

    fn parsed(&mut self, key: &'static Key, place: Place, text: &str) {
        let Some(value) = key.kind.parse(text) else {
            return self.spoil(key, place, text);
        };
        let given = Given {
            text: value.to_string(),
            value,
            place,
            elements: Vec::new(),
        };
        self.take(key, given);
    }

    fn whole(mut self, file: Option<&Path>) -> Result<Loaded, ConfigError> {
        let nowhere = || match file {
            Some(path) => Place::Whole(path.into()),
            None => Place::Flag("no configuration file".into()),
        };
        if self.not_toml {
            return Err(self.error()); // the text that could not be parsed may contain any key
        }
        if !self.values.contains_key("dir") && !self.spoiled.contains("dir") {
            let allowed = "set the data directory of the process".to_string();
            self.mistake(nowhere(), "dir", " is missing", allowed);
            self.spoiled.insert("dir");
        }
        let mut values = self.values.iter();
        let mut table = nested(
            values
                .by_ref()
                .map(|(name, (value, _))| (*name, value.clone())),
        );
        if self.spoiled.contains("dir") {
            table.insert("dir".into(), Value::String(".".into()));
        }
        let config = match NodeConfig::deserialize(table) {
            Ok(config) => config,
            Err(error) => {
                // Every value is valid for its kind, so the table has a key that the struct does not know.
                self.mistake(nowhere(), "", "cannot be used", error.message().into());
                return Err(self.error());
            }
        };
        self.contradictions(&config, &nowhere());
        self.look_at_directory();
        if !self.mistakes.is_empty() {
            return Err(self.error());
        }
        let places = self
            .values
            .into_iter()
            .map(|(name, (_, place))| (name, place));
        Ok(Loaded {
            config,
            places: places.collect(),
        })
    }

    fn error(self) -> ConfigError {
        ConfigError {
            mistakes: self.mistakes,
            unreadable: None,
        }
    }

    fn contradictions(&mut self, config: &NodeConfig, nowhere: &Place) {
        for wrong in rules::contradictions(config) {
            if wrong.keys.iter().any(|key| self.spoiled.contains(key)) {
                continue;
            }
            let mut given = wrong.keys.iter().filter_map(|key| self.values.get(key));
            let place = given
                .next()
                .map_or_else(|| nowhere.clone(), |(_, place)| place.clone());
            self.mistake(place, wrong.key(), wrong.found, wrong.allowed);
        }
    }

    /// Reports an unusable data directory now, because its place in the configuration is still known.
    fn look_at_directory(&mut self) {
        let Some((Value::String(dir), place)) = self.values.get("dir") else {
            return;
        };
        let error = match std::fs::read_dir(dir) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => error,
            _ => return,
        };
        let (found, place) = (format!(" = \"{dir}\""), place.clone());
        let allowed = format!("it must be a directory that this user can read and write: {error}");
        self.mistake(place, "dir", found, allowed);
    }
}

/// Expands the `~` in a path, because no shell does this for a configuration.
fn from_home(key: &Key, value: Value) -> Value {
    match (key.kind, value) {
        (Kind::Path, Value::String(path)) => {
            let path = given::expanded(Path::new(&path));
            Value::String(path.to_string_lossy().into_owned())
        }
        (_, value) => value,
    }
}

/// Returns `; did you mean …`, or an empty text if no name is similar.
fn meant(name: &str) -> String {
    let last = name.rsplit('.').next().unwrap_or(name);
    if let Some(setting) = settings::by_name(last) {
        let name = setting.name;
        return format!("; `{name}` is a setting of the cluster: dfsctl config set {name} VALUE");
    }
    match keys::nearest(name) {
        Some(key) => match (key.section(), name.contains('.')) {
            (None, true) => format!("; `{}` is one, above the first [section]", key.name),
            _ => format!("; `{}` is one", key.name),
        },
        None => "; dfsctl config view --defaults shows all keys".into(),
    }
}

/// Returns the text in one line of limited length.
fn shortened(text: &str) -> String {
    const LENGTH: usize = 60;
    let line: String = text.split_whitespace().collect::<Vec<_>>().join(" ");
    match line.char_indices().nth(LENGTH) {
        Some((end, _)) => format!("{}…", &line[..end]),
        None => line,
    }
}

fn nested(values: impl Iterator<Item = (&'static str, Value)>) -> Table {
    let mut table = Table::new();
    for (name, value) in values {
        match name.split_once('.') {
            None => {
                table.insert(name.into(), value);
            }
            Some((section, last)) => {
                let section = table.entry(section).or_insert(Value::Table(Table::new()));
                if let Value::Table(section) = section {
                    section.insert(last.into(), value);
                }
            }
        }
    }
    table
}

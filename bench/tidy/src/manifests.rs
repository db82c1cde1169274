//! Reads the manifests: the members of the workspace and their dependencies.

use std::collections::BTreeMap;

use toml::{Table, Value};

use crate::{Fault, Tree};

pub(crate) const ROOT: &str = "Cargo.toml";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Normal,
    Dev,
    Build,
}

const KINDS: [(&str, Kind); 3] = [
    ("dependencies", Kind::Normal),
    ("dev-dependencies", Kind::Dev),
    ("build-dependencies", Kind::Build),
];

/// A dependency of a member.
#[derive(Debug)]
pub(crate) struct Dependency {
    /// The name in this manifest. In the code, it has `_` in place of `-`.
    pub(crate) key: String,
    /// The directory of the dependency, if it is a member of the workspace.
    pub(crate) directory: Option<String>,
    pub(crate) kind: Kind,
    pub(crate) features: Vec<String>,
    /// True if this line requests features.
    pub(crate) asks_for_features: bool,
    pub(crate) line: usize,
}

pub(crate) struct Member {
    /// The path of the manifest.
    pub(crate) path: String,
    pub(crate) directory: String,
    pub(crate) package: String,
    text: String,
    manifest: Table,
}

pub(crate) struct Workspace {
    pub(crate) members: Vec<Member>,
    /// Manifests that do not belong to a member.
    pub(crate) strays: Vec<String>,
    /// The directory of each package, by package name.
    directories: BTreeMap<String, String>,
    /// `[workspace.dependencies]`
    shared: Table,
    text: String,
}

impl Workspace {
    pub(crate) fn read(tree: &Tree) -> Result<Self, Fault> {
        let root = tree
            .file(ROOT)
            .ok_or_else(|| Fault::new(ROOT, 1, "is missing"))?;
        let manifest = parse(ROOT, &root.text)?;
        let workspace = table(&manifest, "workspace");
        let listed = strings(workspace.get("members"));
        let mut strays = Vec::new();
        let mut members = Vec::new();
        for file in tree
            .files
            .iter()
            .filter(|file| file.path.ends_with("/Cargo.toml"))
        {
            let directory = file.path.trim_end_matches("/Cargo.toml").to_owned();
            if !listed.contains(&directory) {
                strays.push(file.path.clone());
                continue;
            }
            let manifest = parse(&file.path, &file.text)?;
            let name = table(&manifest, "package").remove("name");
            let package = name.as_ref().and_then(Value::as_str).unwrap_or_default();
            members.push(Member {
                path: file.path.clone(),
                directory,
                package: package.to_owned(),
                text: file.text.clone(),
                manifest,
            });
        }
        let directories = members
            .iter()
            .map(|m| (m.package.clone(), m.directory.clone()))
            .collect();
        Ok(Self {
            members,
            strays,
            directories,
            shared: table(&workspace, "dependencies"),
            text: root.text.clone(),
        })
    }

    /// Returns the name and the line of each entry in `[workspace.dependencies]`.
    pub(crate) fn shared(&self) -> impl Iterator<Item = (&String, usize)> {
        let line = |key: &String| line_of(&self.text, "dependencies", key);
        self.shared.keys().map(move |key| (key, line(key)))
    }

    /// Returns the member to which a file belongs. If members are nested, this is the innermost one.
    pub(crate) fn member_of(&self, path: &str) -> Option<&Member> {
        let holds = |member: &&Member| member.inside(path).is_some();
        let holding = self.members.iter().filter(holds);
        holding.max_by_key(|member| member.directory.len())
    }
}

impl Member {
    /// Returns the path of a file relative to the member's directory.
    pub(crate) fn inside<'a>(&self, path: &'a str) -> Option<&'a str> {
        path.strip_prefix(&self.directory)?.strip_prefix('/')
    }

    /// Returns true if Cargo does not build the unit tests of the library.
    pub(crate) fn skips_unit_tests(&self) -> bool {
        table(&self.manifest, "lib").get("test") == Some(&Value::Boolean(false))
    }

    /// Returns all dependencies, including those for a single target platform.
    pub(crate) fn dependencies(&self, workspace: &Workspace) -> Vec<Dependency> {
        let mut sections = vec![self.manifest.clone()];
        let targets = table(&self.manifest, "target");
        sections.extend(targets.values().filter_map(Value::as_table).cloned());
        let mut found = Vec::new();
        for section in &sections {
            for (name, kind) in KINDS {
                for (key, value) in &table(section, name) {
                    let line = line_of(&self.text, name, key);
                    found.push(dependency(key, value, kind, line, workspace));
                }
            }
        }
        found
    }
}

fn dependency(
    key: &str,
    value: &Value,
    kind: Kind,
    line: usize,
    workspace: &Workspace,
) -> Dependency {
    let own = value.as_table().cloned().unwrap_or_default();
    let inherited = own
        .get("workspace")
        .is_some()
        .then(|| table(&workspace.shared, key));
    let inherited = inherited.unwrap_or_default();
    let renamed = own
        .get("package")
        .or(inherited.get("package"))
        .and_then(Value::as_str);
    let mut features = strings(own.get("features"));
    let asks_for_features = !features.is_empty();
    features.extend(strings(inherited.get("features")));
    Dependency {
        key: key.to_owned(),
        directory: workspace.directories.get(renamed.unwrap_or(key)).cloned(),
        kind,
        features,
        asks_for_features,
        line,
    }
}

fn parse(path: &str, text: &str) -> Result<Table, Fault> {
    let parsed = text.parse::<Table>();
    parsed.map_err(|error| {
        Fault::new(
            path,
            1,
            format!("does not parse ({}): mend it", error.message()),
        )
    })
}

fn table(of: &Table, key: &str) -> Table {
    of.get(key)
        .and_then(Value::as_table)
        .cloned()
        .unwrap_or_default()
}

fn strings(value: Option<&Value>) -> Vec<String> {
    let values = value.and_then(Value::as_array).into_iter().flatten();
    values
        .filter_map(Value::as_str)
        .map(str::to_owned)
        .collect()
}

/// Returns the line of `key` in the section with this name, including sections for a single target platform.
fn line_of(text: &str, section: &str, key: &str) -> usize {
    let mut is_there = false;
    let found = text.lines().position(|line| {
        if let Some(header) = line.trim().strip_prefix('[') {
            let header = header.trim_end_matches(']');
            is_there = header.rsplit('.').next() == Some(section);
        }
        let rest = line.trim_start().strip_prefix(key);
        is_there && rest.is_some_and(|rest| rest.starts_with([' ', '.', '=']))
    });
    found.map_or(1, |index| index + 1)
}

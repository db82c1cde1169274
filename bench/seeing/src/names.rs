//! Finds the names of figures in queries and in deploy/METRICS.md.
use std::collections::BTreeSet;

/// The suffixes of the series of a histogram.
const ENDS: [&str; 3] = ["_bucket", "_sum", "_count"];

/// The labels that Prometheus gives to every series. It renames ours of the same name.
const SET_BY_PROMETHEUS: [&str; 2] = ["job", "instance"];

fn words(text: &str) -> impl Iterator<Item = &str> {
    let of_name = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == ':';
    text.split(move |c: char| !of_name(c))
}

/// Returns every name of this product in a query. Names of histograms have no suffix.
pub fn asked(query: &str) -> BTreeSet<String> {
    let ours = words(query).filter(|word| word.starts_with("dfs_") || word.starts_with("dfs:"));
    ours.map(str::to_string).collect()
}

/// A label of a metric that Prometheus replaces by its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Overwritten {
    pub metric: String,
    pub label: &'static str,
}

impl Overwritten {
    /// Returns true if a query for the metric names the label, or if a `{{…}}` in the text for its results does.
    pub fn is_used(&self, query: &str, template: &str) -> bool {
        let fields = template.split("{{").skip(1);
        let fields = fields.filter_map(|rest| rest.split("}}").next());
        let mut named = words(query).chain(fields.flat_map(words));
        let is_metric = |name: &str| {
            let end = name.strip_prefix(&self.metric);
            end.is_some_and(|end| end.is_empty() || ENDS.contains(&end))
        };
        words(query).any(is_metric) && named.any(|word| word == self.label)
    }
}

/// Returns all such labels in the document.
pub fn overwritten(text: &str) -> Vec<Overwritten> {
    let of_row = |cells: Vec<&str>| {
        let has = |label: &&str| words(cells[3]).any(|word| word == *label);
        let labels = SET_BY_PROMETHEUS.into_iter().filter(has);
        let found = labels.map(|label| Overwritten {
            metric: cells[1].into(),
            label,
        });
        found.collect::<Vec<_>>()
    };
    rows(text).flat_map(of_row).collect()
}

/// Returns true if the document has this name.
pub fn is_known(name: &str, documented: &BTreeSet<(String, String)>) -> bool {
    let has = |name: &str, kind: &str| documented.contains(&(name.into(), kind.into()));
    let of_histogram = |end: &str| {
        let base = name.strip_suffix(end);
        base.is_some_and(|base| has(base, "histogram"))
    };
    has(name, "counter") || has(name, "gauge") || ENDS.into_iter().any(of_histogram)
}

/// Returns (name, kind) for each row.
pub fn documented(text: &str) -> BTreeSet<(String, String)> {
    rows(text)
        .map(|cells| (cells[1].to_string(), cells[2].to_string()))
        .collect()
}

fn rows(text: &str) -> impl Iterator<Item = Vec<&str>> {
    let rows = text.lines().filter(|line| line.starts_with("| dfs_"));
    rows.map(|row| row.split('|').map(str::trim).collect())
}

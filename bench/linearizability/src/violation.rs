//! Shows the first answer that no order explains, among the operations around it.
//!
//! The page has no script and loads nothing. Every text from a history passes through `escaped`.
use crate::operation::Operation;
use std::collections::BTreeSet;
use std::fmt::{self, Write as _};

const HEAD: &str = r#"<!DOCTYPE html>
<html lang="en">
<meta charset="utf-8">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
<title>Timeline of a history</title>
<style>
body { font: 14px sans-serif; margin: 2em; }
table { border-collapse: collapse; width: 100%; }
th, td { border-bottom: 1px solid #ddd; padding: 3px 8px; text-align: left; }
.call { font-family: monospace; overflow-wrap: anywhere; }
.time { width: 45%; }
.bar { height: 12px; background: #2e7d32; }
.open .bar { background: #9e9e9e; }
.unexplained { background: #ffebee; font-weight: bold; }
.unexplained .bar { background: #c62828; }
</style>
<h1>Timeline of a history</h1>
"#;

const LEGEND: &str =
    "<p>Green operations are the last ones of the order that explains most of the history.
A red one cannot follow them, and grey ones were still open.
The bars show which operations overlap, and not how long they took.</p>
<table>
<tr><th>order<th>client<th>operation<th>start, µs<th>end, µs<th class=\"time\">time
";

/// A history for which no order was found.
#[derive(Clone, Debug)]
pub struct Violation {
    /// False if the search has reached its limit before it had tried every order.
    pub is_proved: bool,
    /// Sorted by their starts.
    pub(crate) rows: Vec<Row>,
    /// The entries after the placed operations.
    pub(crate) tree: Vec<String>,
}

#[derive(Clone, Debug)]
pub(crate) struct Row {
    pub(crate) operation: Operation,
    pub(crate) place: Place,
}

/// The place of an operation in the order that explains most of the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    /// Counted from 1.
    Number(usize),
    /// It may still be placed later.
    Open,
    /// It is the next one to end, and has no place.
    Unexplained,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.is_proved {
            true => "the history is not linearizable: no order explains",
            false => "the search has reached its limit, and has found no order that explains",
        })?;
        for row in &self.rows {
            if row.place == Place::Unexplained {
                let it = &row.operation;
                write!(f, " `{}` of {} at {} µs", it.call, it.client, it.end_us)?;
            }
        }
        Ok(())
    }
}

impl Violation {
    /// Returns a complete page of HTML.
    pub fn timeline(&self) -> String {
        let mut moments = BTreeSet::new();
        for row in &self.rows {
            moments.extend([row.operation.start_us, row.operation.latest_us()]);
        }
        let summary = escaped(&self.to_string());
        let mut page = format!("{HEAD}<p>{summary}</p>\n{LEGEND}");
        for row in &self.rows {
            page.push_str(&row.html(&moments));
        }
        let tree = escaped(&self.tree.join("\n"));
        // Writing to a String cannot fail.
        let _ = writeln!(
            page,
            "</table>\n<h2>The tree after the green operations</h2>\n<pre>{tree}</pre>\n</html>"
        );
        page
    }
}

impl Row {
    /// All moments get the same width, because an operation may take a millisecond or a minute.
    fn html(&self, moments: &BTreeSet<u64>) -> String {
        let it = &self.operation;
        let percent = |count: usize| 100.0 * count as f64 / moments.len() as f64;
        let left = percent(moments.range(..it.start_us).count());
        let width = percent(moments.range(..=it.latest_us()).count()) - left;
        let (class, order) = match self.place {
            Place::Number(number) => ("placed", number.to_string()),
            Place::Open => ("open", "open".to_owned()),
            Place::Unexplained => ("unexplained", "none".to_owned()),
        };
        let (client, call) = (escaped(&it.client), escaped(&it.call.to_string()));
        let (start, end) = (it.start_us, it.end_us);
        format!(
            "<tr class=\"{class}\"><td>{order}<td>{client}<td class=\"call\">{call}<td>{start}<td>{end}\
             <td><div class=\"bar\" style=\"margin-left: {left:.2}%; width: {width:.2}%\"></div>\n"
        )
    }
}

fn escaped(text: &str) -> String {
    let mut html = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '&' => html.push_str("&amp;"),
            '<' => html.push_str("&lt;"),
            '>' => html.push_str("&gt;"),
            '"' => html.push_str("&quot;"),
            '\'' => html.push_str("&#39;"),
            other => html.push(other),
        }
    }
    html
}

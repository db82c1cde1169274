//! Standard output: tables for people, JSON and names for programs.
use crate::failure::{Failure, Outcome};
use crate::json;
use crate::operations::Operations;
use crate::options::Format;
use crate::quote;
use crate::yaml;
use comfy_table::{CellAlignment, ContentArrangement, Table, TableStyle};
use serde_json::Value;
use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The number of rows that are aligned together. With more, the first rows would be delayed and memory would fill.
const ROWS_ALIGNED_TOGETHER: usize = 1000;

/// Standard output in the requested format.
pub struct Output {
    format: Format,
    quiet: bool,
    /// Names end with NUL and are not escaped.
    null: bool,
    request_id: String,
    /// Objects that are printed together later. `None`: each is printed at once.
    gathered: Mutex<Option<Vec<Value>>>,
    sink: Mutex<Box<dyn Write + Send>>,
    /// The newest LSN that was printed.
    lsn: AtomicU64,
    /// Writing failed, and this was already reported.
    is_lost: AtomicBool,
    /// Something failed, and standard error has the reason.
    has_failed: AtomicBool,
    /// Results name the operation of the command, as soon as it has a record.
    pub(crate) operations: Operations,
}

/// As long as this exists, JSON and YAML objects are collected and then printed as one list. Programs could not read
/// several documents in a row.
pub struct Gathering<'a> {
    /// None: another one holds them already.
    output: Option<&'a Output>,
}

impl Gathering<'_> {
    pub fn end(self) -> Outcome {
        self.output.map_or(Ok(()), Output::scatter)
    }
}

impl Drop for Gathering<'_> {
    fn drop(&mut self) {
        // If the command is interrupted, this prints what was done so far. An error means that nobody reads it.
        let _ = self.output.map(Output::scatter);
    }
}

/// An item of a list.
pub struct Item {
    pub json: Value,
    /// The address that another command needs for this item.
    pub name: Vec<u8>,
    /// The cells, one for each column of the list.
    pub cells: Vec<String>,
}

/// A column. `right` aligns it to the right, for figures.
#[derive(Clone, Copy)]
pub struct Column {
    pub title: &'static str,
    pub right: bool,
}

impl Column {
    pub const fn text(title: &'static str) -> Column {
        Column {
            title,
            right: false,
        }
    }

    pub const fn figure(title: &'static str) -> Column {
        Column { title, right: true }
    }
}

impl Output {
    pub fn new(
        format: Format,
        quiet: bool,
        request_id: &str,
        sink: Box<dyn Write + Send>,
    ) -> Output {
        Output {
            format,
            quiet,
            null: false,
            request_id: request_id.to_string(),
            gathered: Mutex::default(),
            sink: Mutex::new(sink),
            lsn: AtomicU64::new(0),
            is_lost: AtomicBool::new(false),
            has_failed: AtomicBool::new(false),
            operations: Operations::default(),
        }
    }

    /// With `null`, only names are printed, without escaping, each followed by NUL.
    pub fn null(mut self, null: bool) -> Output {
        self.null = null;
        if null {
            self.format = Format::Name;
        }
        self
    }

    pub fn stdout() -> Box<dyn Write + Send> {
        Box::new(io::stdout())
    }

    pub fn is_wide(&self) -> bool {
        self.format == Format::Wide
    }

    /// Returns true if the output is text for people.
    pub fn is_table(&self) -> bool {
        matches!(self.format, Format::Table | Format::Wide)
    }

    /// Returns true if the output is objects for programs, in any notation.
    pub fn is_json(&self) -> bool {
        self.format.is_json()
    }

    fn sink(&self) -> MutexGuard<'_, Box<dyn Write + Send>> {
        self.sink.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the newest LSN of anything that was printed; 0 if there is none.
    pub fn lsn(&self) -> u64 {
        self.lsn.load(Ordering::Relaxed)
    }

    fn seen_at(&self, lsn: u64) {
        self.lsn.fetch_max(lsn, Ordering::Relaxed);
    }

    /// Notes that a failure was reported. An empty list would hide it.
    pub fn failed(&self) {
        self.has_failed.store(true, Ordering::Relaxed);
    }

    fn lost(&self, error: &io::Error) -> Failure {
        let mut failure = Failure::output(error);
        failure.silent |= self.is_lost.swap(true, Ordering::Relaxed);
        failure
    }

    /// Prints bytes without any change: the contents of files.
    pub fn raw(&self, bytes: &[u8]) -> Outcome {
        let mut sink = self.sink();
        sink.write_all(bytes).map_err(|e| self.lost(&e))
    }

    pub fn flush(&self) -> Outcome {
        self.sink().flush().map_err(|e| self.lost(&e))
    }

    fn line(&self, line: &[u8]) -> Outcome {
        self.ended(line, b"\n")
    }

    /// Escapes control characters. They could split a name into several lines, or disturb a terminal.
    fn name(&self, name: &[u8]) -> Outcome {
        match self.null {
            true => self.ended(name, b"\0"),
            false if quote::has_control(name) => self.line(quote::shown(name).as_bytes()),
            false => self.line(name),
        }
    }

    fn ended(&self, line: &[u8], end: &[u8]) -> Outcome {
        let mut sink = self.sink();
        let written = sink.write_all(line).and_then(|()| sink.write_all(end));
        written
            .and_then(|()| sink.flush())
            .map_err(|e| self.lost(&e))
    }

    /// Returns the id of the command, if it has records in exactly one cluster.
    pub fn operation(&self) -> Option<String> {
        match &self.operations.recorded()[..] {
            [recorded] => Some(recorded.id.to_string()),
            _ => None,
        }
    }

    /// Prints the result of an action: a line for people, or an object. `quiet` suppresses the line.
    pub fn result(
        &self,
        kind: &str,
        lsn: u64,
        mut fields: Value,
        name: &[u8],
        line: &str,
    ) -> Outcome {
        self.seen_at(lsn);
        if let (Some(fields), Some(id)) = (fields.as_object_mut(), self.operation()) {
            fields.insert("operation".into(), id.into());
        }
        match self.format {
            Format::Json | Format::Yaml => {
                self.whole(&json::envelope(kind, lsn, &self.request_id, fields))
            }
            Format::Jsonl => self.compact(&json::envelope(kind, lsn, &self.request_id, fields)),
            Format::Name => self.name(name),
            Format::Table | Format::Wide if self.quiet => Ok(()),
            Format::Table | Format::Wide => self.line(line.as_bytes()),
        }
    }

    /// Prints an answer that is data. `quiet` does not suppress it.
    pub fn data(&self, kind: &str, lsn: u64, fields: Value, name: &[u8], text: &str) -> Outcome {
        self.seen_at(lsn);
        match self.format {
            Format::Table | Format::Wide => self.line(text.as_bytes()),
            _ => self.result(kind, lsn, fields, name, text),
        }
    }

    /// Prints an answer that is data. As a table it has one line for each field.
    pub fn shown(&self, kind: &str, lsn: u64, item: Item, columns: &[Column]) -> Outcome {
        self.seen_at(lsn);
        match self.format {
            Format::Json | Format::Yaml => {
                self.whole(&json::envelope(kind, lsn, &self.request_id, item.json))
            }
            Format::Jsonl => self.compact(&json::envelope(kind, lsn, &self.request_id, item.json)),
            Format::Name => self.name(&item.name),
            Format::Table | Format::Wide => {
                let titles = columns.iter().map(|column| column.title);
                let width = titles.clone().map(str::len).max().unwrap_or(0);
                for (title, cell) in titles.zip(&item.cells) {
                    self.line(format!("{title:>width$}  {cell}").as_bytes())?;
                }
                Ok(())
            }
        }
    }

    /// Prints an object of a stream for programs. In every JSON format, each object is on its own line.
    pub fn object(&self, kind: &str, lsn: u64, fields: Value) -> Outcome {
        let object = json::envelope(kind, lsn, &self.request_id, fields);
        match self.format {
            Format::Yaml => self.line(yaml::document(&object).as_bytes()),
            _ => self.compact(&object),
        }
    }

    /// Begins a list. If `columns` is empty, a table has only names.
    pub fn list(&self, kind: &'static str, columns: Vec<Column>) -> List<'_> {
        List {
            output: self,
            kind,
            columns,
            rows: Vec::new(),
            items: Vec::new(),
            titled: false,
        }
    }

    /// Begins to collect everything that is printed from now on in one list.
    pub fn gather(&self) -> Gathering<'_> {
        let mut gathered = self.gathered();
        let first = gathered.is_none();
        gathered.get_or_insert_default();
        Gathering {
            output: first.then_some(self),
        }
    }

    fn gathered(&self) -> MutexGuard<'_, Option<Vec<Value>>> {
        self.gathered.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Prints the collected objects, with the newest LSN among them.
    fn scatter(&self) -> Outcome {
        let Some(items) = self.gathered().take().filter(|items| !items.is_empty()) else {
            return Ok(());
        };
        let lsn = items.iter().filter_map(|item| item["lsn"].as_u64()).max();
        let fields = serde_json::json!({ "items": items });
        let list = json::envelope("List", lsn.unwrap_or(0), &self.request_id, fields);
        self.whole(&list)
    }

    /// Prints a single object, or adds it to those that are being collected.
    fn whole(&self, value: &Value) -> Outcome {
        if let Some(gathered) = self.gathered().as_mut() {
            gathered.push(value.clone());
            return Ok(());
        }
        match self.format {
            Format::Yaml => self.line(yaml::document(value).as_bytes()),
            _ => self.line(format!("{value:#}").as_bytes()),
        }
    }

    fn compact(&self, value: &Value) -> Outcome {
        self.line(value.to_string().as_bytes())
    }
}

/// A list that is printed while it grows, except if it is a single JSON object.
pub struct List<'a> {
    output: &'a Output,
    kind: &'static str,
    columns: Vec<Column>,
    rows: Vec<Vec<String>>,
    items: Vec<Value>,
    titled: bool,
}

impl List<'_> {
    /// `lsn` is the LSN at which the page of the item was read. Each JSON line contains it.
    pub fn push(&mut self, lsn: u64, item: Item) -> Outcome {
        self.output.seen_at(lsn);
        match self.output.format {
            Format::Json | Format::Yaml => self.items.push(item.json),
            Format::Jsonl => return self.output.compact(&self.line_of(lsn, item)),
            Format::Name => return self.output.name(&item.name),
            Format::Table | Format::Wide => {
                self.rows.push(item.cells);
                if self.rows.len() >= ROWS_ALIGNED_TOGETHER {
                    return self.flush_rows();
                }
            }
        }
        Ok(())
    }

    /// Does the same for many items with their LSNs. Lines of JSON are written together, which is much faster.
    pub fn push_all(&mut self, mut items: impl Iterator<Item = (u64, Item)>) -> Outcome {
        if !matches!(self.output.format, Format::Jsonl) {
            return items.try_for_each(|(lsn, item)| self.push(lsn, item));
        }
        let mut lines = Vec::new();
        for (lsn, item) in items {
            self.output.seen_at(lsn);
            let value = self.line_of(lsn, item);
            serde_json::to_writer(&mut lines, &value).expect("a value is JSON");
            lines.push(b'\n');
        }
        self.output.ended(&lines, b"")
    }

    fn line_of(&self, lsn: u64, item: Item) -> Value {
        let kind = self.kind.strip_suffix("List").unwrap_or(self.kind);
        json::envelope(kind, lsn, &self.output.request_id, item.json)
    }

    /// Replaces the columns for the rows that are not printed yet. Their number must stay the same.
    pub fn set_columns(&mut self, columns: Vec<Column>) {
        self.columns = columns;
    }

    /// Prints a line between the rows of a table (`ls -R`). Programs do not get it.
    pub fn heading(&mut self, text: &str) -> Outcome {
        match self.output.format {
            Format::Table | Format::Wide => {
                self.flush_rows()?;
                self.output.line(text.as_bytes())
            }
            _ => Ok(()),
        }
    }

    /// Prints the rest. If the directory could not be read, it prints no empty list, which programs would take for an
    /// empty directory.
    pub fn end(mut self, lsn: u64, more: bool) -> Outcome {
        self.output.seen_at(lsn);
        if matches!(self.output.format, Format::Json | Format::Yaml) {
            let items = std::mem::take(&mut self.items);
            if items.is_empty() && self.output.has_failed.load(Ordering::Relaxed) {
                return Ok(());
            }
            let fields = serde_json::json!({ "items": items, "more": more });
            let value = json::envelope(self.kind, lsn, &self.output.request_id, fields);
            return self.output.whole(&value);
        }
        self.flush_rows()
    }

    /// Prints the rows so far, for lists that continue later.
    pub fn flush(&mut self) -> Outcome {
        self.flush_rows()
    }

    fn flush_rows(&mut self) -> Outcome {
        if self.rows.is_empty() {
            return Ok(());
        }
        let titled = std::mem::replace(&mut self.titled, true);
        let table = aligned(&self.columns, std::mem::take(&mut self.rows), !titled);
        for line in table.lines() {
            self.output.line(line.trim_end().as_bytes())?;
        }
        Ok(())
    }
}

/// Returns a table that is part of a longer text.
pub fn aligned_text(columns: &[Column], rows: Vec<Vec<String>>) -> String {
    let table = aligned(columns, rows, true);
    let lines: Vec<String> = table.lines().map(|line| line.trim_end().into()).collect();
    lines.join("\n")
}

fn aligned(columns: &[Column], rows: Vec<Vec<String>>, titled: bool) -> Table {
    let mut table = Table::new();
    table.load_style(TableStyle::new());
    table.set_content_arrangement(ContentArrangement::Disabled);
    if titled && columns.iter().any(|column| !column.title.is_empty()) {
        table.set_header(columns.iter().map(|column| column.title));
    }
    table.add_rows(rows);
    for (i, column) in columns.iter().enumerate() {
        let Some(shown) = table.column_mut(i) else {
            continue;
        };
        // The first column begins at the left edge, as in `ls`.
        shown.set_padding((if i == 0 { 0 } else { 1 }, 1));
        if column.right {
            shown.set_cell_alignment(CellAlignment::Right);
        }
    }
    table
}

#[cfg(test)]
#[path = "../tests/unit/output.rs"]
mod tests;

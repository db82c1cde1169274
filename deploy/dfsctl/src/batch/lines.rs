//! Reads the lines of a batch, and skips its comments.
use super::line;
use dfs_cli::{Failure, say};
use dfs_env::text::{SAVE_AS_UTF_8, TextReader, not_utf_8};
use std::ffi::OsString;
use std::io::{self, BufRead, Read};
use std::path::{Path, PathBuf};

/// The length of a line. A longer one is no command line. There are as many lines in memory as run at the same time.
const LINE_BYTES_MAX: usize = 1 << 20;
/// Errors show this much of a line that is too long.
const SHOWN_BYTES_MAX: usize = 60;

/// A line of the input.
pub(super) struct Line {
    pub(super) number: u64,
    pub(super) text: String,
    pub(super) words: Result<Vec<OsString>, String>,
}

/// The lines of a file or of standard input. They are read when they are needed.
pub(super) struct Lines {
    reader: io::BufReader<TextReader<Box<dyn Read + Send>>>,
    path: PathBuf,
    number: u64,
    /// True if the warning about bytes that are not UTF-8 was printed.
    is_warned: bool,
}

impl Lines {
    pub(super) fn open(path: &Path) -> Result<Lines, Failure> {
        let typed: Box<dyn Read + Send> = match path == Path::new("-") {
            true => Box::new(io::stdin()),
            false => {
                let file = std::fs::File::open(path);
                Box::new(file.map_err(|e| Failure::local("read", path, &e))?)
            }
        };
        Ok(Lines::of(typed, path))
    }

    fn of(typed: Box<dyn Read + Send>, path: &Path) -> Lines {
        Lines {
            reader: io::BufReader::new(TextReader::new(typed)),
            is_warned: false,
            path: path.to_path_buf(),
            number: 0,
        }
    }

    /// Reads the bytes of the next line, without its end. For a line that is too long, returns only its beginning,
    /// and false.
    fn read(&mut self) -> io::Result<Option<(Vec<u8>, bool)>> {
        let mut line = Vec::new();
        let bound = LINE_BYTES_MAX as u64 + 1;
        let read = (&mut self.reader)
            .take(bound)
            .read_until(b'\n', &mut line)?;
        if read == 0 {
            return Ok(None);
        }
        let ends = line.pop_if(|byte| *byte == b'\n').is_some();
        let whole = line.len() <= LINE_BYTES_MAX;
        if !whole {
            if !ends {
                self.reader.skip_until(b'\n')?;
            }
            line.truncate(SHOWN_BYTES_MAX);
        }
        Ok(Some((line, whole)))
    }

    /// Returns the next line that is no comment. It may wait for the input.
    pub(super) fn next(&mut self) -> Result<Option<Line>, Failure> {
        while let Some((bytes, whole)) = self.read().map_err(|e| self.unreadable(&e))? {
            if let Some(line) = self.command_in(&bytes, whole) {
                return Ok(Some(line));
            }
        }
        Ok(None)
    }

    /// Does the same if all of that line has been read already. It never waits.
    pub(super) fn next_in_memory(&mut self) -> Option<Line> {
        loop {
            let buffer = self.reader.buffer();
            let length = buffer.iter().position(|byte| *byte == b'\n')?;
            let bytes = buffer[..length].to_vec();
            self.reader.consume(length + 1);
            // The buffer is much shorter than the longest line.
            if let Some(line) = self.command_in(&bytes, true) {
                return Some(line);
            }
        }
    }

    /// Counts a line. Returns `None` if it is empty or a comment.
    fn command_in(&mut self, bytes: &[u8], whole: bool) -> Option<Line> {
        self.number += 1;
        let words = match whole {
            true => {
                self.warn(bytes);
                line::words(bytes)
            }
            false => Err("the line is longer than 1 MiB".into()),
        };
        (!words.as_ref().is_ok_and(Vec::is_empty)).then(|| Line {
            number: self.number,
            text: String::from_utf8_lossy(bytes).trim().to_string(),
            words,
        })
    }

    fn unreadable(&self, error: &io::Error) -> Failure {
        if error.kind() != io::ErrorKind::InvalidData {
            return Failure::local("read", &self.path, error);
        }
        let what = format!(
            "cannot read {} (line {})",
            self.path.display(),
            self.number + 1
        );
        Failure::usage(what, error.to_string(), SAVE_AS_UTF_8)
    }

    /// Warns once about bytes that are not UTF-8. They are accepted, because names may hold any bytes, but usually the
    /// file was saved in another encoding.
    fn warn(&mut self, line: &[u8]) {
        let Some(why) = not_utf_8(line).filter(|_| !self.is_warned) else {
            return;
        };
        self.is_warned = true;
        say(&format!(
            "warning: line {}: {why}; names keep these bytes",
            self.number
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::{Line, Lines, Path, io};

    fn shown(line: Option<Line>) -> Option<String> {
        line.map(|line| format!("{} {}", line.number, line.text))
    }

    #[test]
    fn only_complete_lines_are_taken_from_memory() {
        let text = "ls /a\n# comment\n\nls /b\r\n# comment\nls /c";
        let mut lines = Lines::of(Box::new(io::Cursor::new(text)), Path::new("-"));
        assert_eq!(shown(lines.next_in_memory()), None, "nothing was read");
        let next = |lines: &mut Lines| shown(lines.next().ok().flatten());
        assert_eq!(next(&mut lines).as_deref(), Some("1 ls /a"));
        assert_eq!(shown(lines.next_in_memory()).as_deref(), Some("4 ls /b"));
        assert_eq!(shown(lines.next_in_memory()), None, "it may go on");
        assert_eq!(next(&mut lines).as_deref(), Some("6 ls /c"));
        assert_eq!(next(&mut lines), None);
    }
}

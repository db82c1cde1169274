//! Reads text files that people edit, such as configurations and lists of commands, in the encodings that editors and
//! shells use.
//!
//! A byte order mark is removed. UTF-16 (the output of `>` in PowerShell) is converted to UTF-8. `\r\n` and a lone `\r`
//! become `\n`.

use std::fmt;
use std::io::{self, Read};
use std::path::Path;

/// The number of bytes read at once. Files that people type are rarely longer.
const PIECE_BYTES: usize = 8 << 10;

const UTF_8_MARK: &[u8] = &[0xef, 0xbb, 0xbf];

/// The encoding of the characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Encoding {
    /// UTF-8. Invalid bytes are passed on unchanged, because names may contain them.
    Utf8,
    Utf16Little,
    Utf16Big,
}

/// Converts text to UTF-8 while reading it. It returns what has arrived without waiting for more. A program can
/// therefore wait for the result of one line before it writes the next.
pub struct TextReader<R> {
    inner: R,
    /// `None` until the first bytes have been read.
    encoding: Option<Encoding>,
    /// Bytes that were read and not decoded yet: the beginning, or a part of a character.
    raw: Vec<u8>,
    decoded: Vec<u8>,
    /// The number of bytes of `decoded` that were already returned.
    given: usize,
    /// The first half of a surrogate pair.
    high: Option<u16>,
    /// The last character was a carriage return, which ended a line. A line feed after it belongs to the same line
    /// end.
    after_return: bool,
    is_ended: bool,
    /// The reason why decoding stopped. It is returned after all text before that place.
    failed: Option<&'static str>,
}

impl<R: Read> TextReader<R> {
    pub fn new(inner: R) -> TextReader<R> {
        TextReader {
            inner,
            encoding: None,
            raw: Vec::new(),
            decoded: Vec::new(),
            given: 0,
            high: None,
            after_return: false,
            is_ended: false,
            failed: None,
        }
    }

    /// Reads and decodes another piece.
    fn advance(&mut self) -> io::Result<()> {
        let mut piece = [0; PIECE_BYTES];
        let read = self.inner.read(&mut piece)?;
        self.is_ended = read == 0;
        self.raw.extend_from_slice(&piece[..read]);
        let Some(encoding) = self.encoding.or_else(|| self.recognize()) else {
            return Ok(());
        };
        self.encoding = Some(encoding);
        match encoding {
            Encoding::Utf8 => {
                for byte in std::mem::take(&mut self.raw) {
                    self.push(&[byte]);
                }
            }
            Encoding::Utf16Little => self.decode_pairs(u16::from_le_bytes),
            Encoding::Utf16Big => self.decode_pairs(u16::from_be_bytes),
        }
        Ok(())
    }

    /// Recognizes the encoding by the mark at the beginning, which it removes, or by the zero byte beside an ASCII
    /// character. Two bytes are enough, and no command is shorter. Returns `None` if more bytes are needed.
    fn recognize(&mut self) -> Option<Encoding> {
        let (encoding, mark_bytes) = match self.raw.as_slice() {
            raw if raw.starts_with(UTF_8_MARK) => (Encoding::Utf8, UTF_8_MARK.len()),
            raw if !self.is_ended && (raw.len() < 2 || UTF_8_MARK.starts_with(raw)) => return None,
            [0xff, 0xfe, ..] => (Encoding::Utf16Little, 2),
            [0xfe, 0xff, ..] => (Encoding::Utf16Big, 2),
            [_, 0, ..] => (Encoding::Utf16Little, 0),
            [0, _, ..] => (Encoding::Utf16Big, 0),
            _ => (Encoding::Utf8, 0),
        };
        self.raw.drain(..mark_bytes);
        Some(encoding)
    }

    fn decode_pairs(&mut self, unit_of: fn([u8; 2]) -> u16) {
        let raw = std::mem::take(&mut self.raw);
        let (pairs, rest) = raw.as_chunks::<2>();
        for pair in pairs {
            if let Err(why) = self.decode_unit(unit_of(*pair)) {
                self.failed = Some(why);
                return;
            }
        }
        self.raw = rest.to_vec();
        if self.is_ended && (self.high.is_some() || !self.raw.is_empty()) {
            self.failed = Some("the text ends within a character of UTF-16");
        }
    }

    fn decode_unit(&mut self, unit: u16) -> Result<(), &'static str> {
        // UTF-32 has four bytes for each character, so every second unit of plain text is 0.
        if unit == 0 {
            return Err("there is a NUL character: the file is UTF-32, or not a text");
        }
        let high = self.high.take();
        if high.is_none() && (0xd800..0xdc00).contains(&unit) {
            self.high = Some(unit);
            return Ok(());
        }
        let mut buffer = [0; 4];
        for character in char::decode_utf16(high.into_iter().chain([unit])) {
            let character = character.map_err(|_| "a character of UTF-16 is incomplete")?;
            self.push(character.encode_utf8(&mut buffer).as_bytes());
        }
        Ok(())
    }

    fn push(&mut self, character: &[u8]) {
        let after_return = std::mem::replace(&mut self.after_return, character == b"\r");
        match character {
            b"\r" => self.decoded.push(b'\n'),
            b"\n" if after_return => {}
            character => self.decoded.extend_from_slice(character),
        }
    }
}

impl<R: Read> Read for TextReader<R> {
    /// # Errors
    /// `InvalidData` if the text has no known encoding. All text before that place is returned first.
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.given == self.decoded.len() {
            self.decoded.clear();
            self.given = 0;
            if let Some(why) = self.failed {
                return Err(io::Error::new(io::ErrorKind::InvalidData, why));
            }
            if self.is_ended || into.is_empty() {
                return Ok(0);
            }
            self.advance()?;
        }
        let left = &self.decoded[self.given..];
        let count = left.len().min(into.len());
        into[..count].copy_from_slice(&left[..count]);
        self.given += count;
        Ok(count)
    }
}

/// The place at which bytes are not valid text, and the reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotText {
    /// From 1.
    pub line: usize,
    /// From 1, in characters.
    pub column: usize,
    pub why: String,
}

/// The advice that belongs to [`NotText`].
pub const SAVE_AS_UTF_8: &str = "Save it as UTF-8, and try again";

impl NotText {
    fn after(before: &str, why: String) -> NotText {
        let last = before.rsplit('\n').next().unwrap_or_default();
        NotText {
            line: before.matches('\n').count() + 1,
            column: last.chars().count() + 1,
            why,
        }
    }
}

impl fmt::Display for NotText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let NotText { line, column, why } = self;
        write!(f, "line {line}, column {column}: {why}")
    }
}

/// Decodes a whole file.
///
/// # Errors
/// The first place that is neither UTF-8 nor UTF-16.
pub fn decode(bytes: &[u8]) -> Result<String, NotText> {
    let mut text = Vec::with_capacity(bytes.len());
    let read = TextReader::new(bytes).read_to_end(&mut text);
    let text = String::from_utf8(text).map_err(|error| {
        let (before, rest) = error.as_bytes().split_at(error.utf8_error().valid_up_to());
        let why = not_utf_8(rest).unwrap_or_default();
        NotText::after(&String::from_utf8_lossy(before), why)
    })?;
    match read {
        Ok(_) => Ok(text),
        Err(error) => Err(NotText::after(&text, error.to_string())),
    }
}

/// Reads a whole file. Bytes that are not UTF-8 stay, because they may be in a comment. No error shows a part of the file.
///
/// # Errors
/// Those of the operating system, and `InvalidData` for broken UTF-16.
pub fn read(file: &Path) -> io::Result<Vec<u8>> {
    let mut text = Vec::new();
    TextReader::new(std::fs::File::open(file)?).read_to_end(&mut text)?;
    Ok(text)
}

/// Does the same as [`read`], and replaces bytes that are not UTF-8 by U+FFFD.
///
/// # Errors
/// Those of [`read`].
pub fn read_lossy(file: &Path) -> io::Result<String> {
    read(file).map(String::from_utf8_lossy_owned)
}

/// Describes the first byte that is not UTF-8; `None` if all bytes are.
pub fn not_utf_8(bytes: &[u8]) -> Option<String> {
    let valid = std::str::from_utf8(bytes).err()?.valid_up_to();
    let byte = *bytes.get(valid)?;
    // In Windows-1252 and Latin-1, bytes from here on have the same numbers as in Unicode.
    let meant = match byte {
        0xa0.. => format!(", where it is `{}`", char::from(byte)),
        _ => String::new(),
    };
    Some(format!(
        "byte 0x{byte:02x} is not UTF-8; the text may be in Windows-1252{meant}"
    ))
}

/// Names the first character of a line that only looks like an ASCII character. Web pages and word processors insert
/// such characters. Returns an empty string if there is none.
pub fn look_alike(line: &str) -> String {
    let meant = |character| match character {
        '\u{a0}' | '\u{2007}' | '\u{202f}' => Some("a blank"),
        '\u{200b}' | '\u{2060}' | '\u{feff}' => Some("nothing"),
        '“' | '”' | '„' | '″' => Some("\""),
        '‘' | '’' | '‚' | '′' => Some("'"),
        '‐' | '‑' | '–' | '—' | '−' => Some("-"),
        _ => None,
    };
    let mut found = line.chars().filter_map(|it| Some((it, meant(it)?)));
    found.next().map_or_else(String::new, |(character, meant)| {
        let number = u32::from(character);
        format!("; the character U+{number:04X} in it looks like {meant}, but is another character")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "a = \"ü𝄞\"\nb = 2\n";

    fn utf_16(text: &str, bytes_of: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes_of).collect()
    }

    #[test]
    fn every_form_that_editors_write_is_the_same_text() {
        let windows = TEXT.replace('\n', "\r\n");
        let marked = format!("\u{feff}{windows}");
        for (form, bytes) in [
            ("UTF-8", TEXT.into()),
            ("line ends of Windows", windows.clone().into_bytes()),
            ("a mark", marked.clone().into_bytes()),
            ("UTF-16", utf_16(&marked, u16::to_le_bytes)),
            ("UTF-16, big end first", utf_16(&marked, u16::to_be_bytes)),
            ("no mark", utf_16(&windows, u16::to_le_bytes)),
            ("neither", utf_16(&windows, u16::to_be_bytes)),
            ("line ends of old Macs", TEXT.replace('\n', "\r").into()),
        ] {
            assert_eq!(decode(&bytes).as_deref(), Ok(TEXT), "{form}");
        }
        for (typed, read) in [
            ("", ""),
            ("a", "a"),
            ("\r", "\n"),
            ("a\r\r\n\nb", "a\n\n\nb"),
        ] {
            assert_eq!(decode(typed.as_bytes()).as_deref(), Ok(read));
        }
    }

    #[test]
    fn another_encoding_is_named_with_its_place() {
        let error = |bytes: &[u8]| decode(bytes).expect_err("no text").to_string();
        let latin = error(b"a = 1\nname = \"f\xfcr\"\n");
        assert!(latin.starts_with("line 2, column 10: byte 0xfc"), "{latin}");
        assert!(latin.ends_with("Windows-1252, where it is `ü`"), "{latin}");
        let wide: Vec<u8> = "\u{feff}ab"
            .chars()
            .flat_map(|c| (c as u32).to_le_bytes())
            .collect();
        assert!(error(&wide).contains("UTF-32"), "{}", error(&wide));
        let mut cut = utf_16("\u{feff}a\n𝄞", u16::to_le_bytes);
        cut.truncate(cut.len() - 2);
        assert!(
            error(&cut).starts_with("line 2, column 1: "),
            "{}",
            error(&cut)
        );
        let lone = utf_16("\u{feff}a", u16::to_le_bytes)
            .into_iter()
            .chain([0, 0xd8, 97, 0]);
        assert!(error(&lone.collect::<Vec<_>>()).contains("a character of UTF-16 is incomplete"));
    }

    #[test]
    fn a_character_that_looks_like_another_is_named() {
        assert_eq!(look_alike("dir = \"Zürich\""), "");
        for (line, named) in [
            ("dir\u{a0}= 1", "U+00A0 in it looks like a blank"),
            ("dir = “d”", "U+201C in it looks like \""),
            ("rm –r /a", "U+2013 in it looks like -"),
        ] {
            assert!(look_alike(line).contains(named), "{line}");
        }
    }

    /// Returns one byte at a time, and counts them.
    struct Slow<'a>(&'a [u8], usize);

    impl Read for Slow<'_> {
        fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
            let Some(byte) = self.0.get(self.1) else {
                return Ok(0);
            };
            into[0] = *byte;
            self.1 += 1;
            Ok(1)
        }
    }

    #[test]
    fn a_line_is_there_before_the_next_is_written() {
        for bytes in [
            b"ls\nrm".to_vec(),
            utf_16("\u{feff}ls\nrm", u16::to_le_bytes),
        ] {
            let mut reader = TextReader::new(Slow(&bytes, 0));
            let mut line = [0; 3];
            reader.read_exact(&mut line).expect("read");
            assert_eq!(&line, b"ls\n");
            let left = bytes.len() - reader.inner.1;
            assert_eq!(left, if bytes[0] == b'l' { 2 } else { 4 });
        }
    }
}

//! Makes names safe for a terminal: bytes that are not text are written as `\xNN`.
use std::fmt::Write;
use std::path::Path;

/// Escapes control characters, backslashes and bytes that are not UTF-8. Other text is unchanged.
pub fn shown(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            push(&mut text, c);
        }
        for byte in chunk.invalid() {
            let _ = write!(text, "\\x{byte:02x}");
        }
    }
    text
}

/// Converts the result of [`shown`]: each escaped character becomes a `?`, and backslashes are single again.
pub fn with_marks(shown: &str) -> String {
    let mut text = String::with_capacity(shown.len());
    let mut rest = shown.chars();
    while let Some(c) = rest.next() {
        let escaped = if c == '\\' { rest.next() } else { None };
        match escaped {
            None | Some('\\') => text.push(c),
            Some(kind) => {
                match kind {
                    'x' => drop(rest.nth(1)),
                    'u' => drop(rest.find(|c| *c == '}')),
                    _ => {}
                }
                text.push('?');
            }
        }
    }
    text
}

/// Quotes a word for a shell. Bytes that are not text need `$'…'`, which not every shell supports.
pub fn for_shell(word: &[u8]) -> String {
    let is_plain = |b: &u8| b.is_ascii_alphanumeric() || b"-_./:@%+=,".contains(b);
    match std::str::from_utf8(word) {
        Ok(text) if !text.is_empty() && word.iter().all(is_plain) => text.to_owned(),
        Ok(text) if !has_control(word) => format!("'{}'", text.replace('\'', "'\\''")),
        _ => {
            let bytes = word.iter().map(|byte| match byte {
                b if is_plain(b) || *b == b' ' => char::from(*b).to_string(),
                b => format!("\\x{b:02x}"),
            });
            format!("$'{}'", bytes.collect::<String>())
        }
    }
}

/// Quotes a local path for a shell.
pub fn path_for_shell(path: &Path) -> String {
    for_shell(path.as_os_str().as_encoded_bytes())
}

/// Returns true if a terminal, or a program that reads lines, would misinterpret a part of the bytes.
pub(crate) fn has_control(bytes: &[u8]) -> bool {
    bytes
        .utf8_chunks()
        .any(|chunk| chunk.valid().chars().any(char::is_control))
}

/// Returns a sentence, which may contain such names, on one line.
pub fn one_line(text: &str) -> String {
    let mut line = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '\n' | '\r' => line.push(' '),
            c if c.is_control() => line.extend(c.escape_unicode()),
            c => line.push(c),
        }
    }
    line
}

fn push(text: &mut String, c: char) {
    match c {
        '\\' => text.push_str("\\\\"),
        '\n' => text.push_str("\\n"),
        '\t' => text.push_str("\\t"),
        c if c.is_control() => text.extend(c.escape_unicode()),
        c => text.push(c),
    }
}

#[cfg(test)]
mod tests {
    use super::{for_shell, has_control, one_line, shown, with_marks};

    #[test]
    fn only_text_is_shown_as_it_is() {
        assert_eq!(shown("größe.txt".as_bytes()), "größe.txt");
        assert_eq!(shown(b"a\xff\xfeb"), "a\\xff\\xfeb");
        assert_eq!(shown(b"a\x1b[31m\n\\"), "a\\u{1b}[31m\\n\\\\");
        assert_eq!(with_marks(&shown(b"a\x1b[3\n\\x\xffb")), "a?[3?\\x?b");
    }

    #[test]
    fn a_shell_gets_every_name_back() {
        for (word, typed) in [
            (&b"/a/b@@c@7"[..], "/a/b@@c@7"),
            (b"", "''"),
            (b"/it's *", "'/it'\\''s *'"),
            ("/größe".as_bytes(), "'/größe'"),
            (b"/a\n\xff b", "$'/a\\x0a\\xff b'"),
        ] {
            assert_eq!(for_shell(word), typed);
        }
    }

    #[test]
    fn a_sentence_stays_one_line_and_does_no_harm() {
        assert_eq!(one_line("größe\r\n\x1b[31m\\"), "größe  \\u{1b}[31m\\");
        assert!(has_control("\u{9b}31m".as_bytes()) && has_control(b"\n"));
        assert!(!has_control("größe \\".as_bytes()) && !has_control(b"\xff"));
    }
}

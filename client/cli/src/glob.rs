//! Patterns of paths: `*` and `?` within a name, `[a-z]`, `{a,b}`, `**` for any depth, `\*` for a literal `*`.
//!
//! Names are bytes: `?` and a class match one byte, so a class can only have ASCII characters.
use globset::{GlobBuilder, GlobMatcher};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;

/// A part of a pattern. It matches one name of a path, except for `**`.
#[derive(Clone, Debug)]
pub enum Part {
    /// Matches exactly this name.
    Name(Vec<u8>),
    Pattern(Names),
    /// `**`: matches directories of any depth, or none.
    AnyDepth,
}

/// A pattern for the names in one directory.
#[derive(Clone, Debug)]
pub struct Names {
    matcher: GlobMatcher,
    /// All matching names begin with this.
    prefix: Vec<u8>,
}

/// A path with patterns.
#[derive(Clone, Debug)]
pub struct Pattern {
    pub parts: Vec<Part>,
}

/// The meaning of `**`.
#[derive(Clone, Copy, Debug)]
pub enum Stars {
    AnyDepth,
    /// As in HDFS.
    OneLevel,
}

const ALTERNATIVES_MAX: usize = 10_000;
pub(crate) const TOO_MANY_ALTERNATIVES: &str = "its braces make more than 10,000 paths";

/// The single bytes of `ä` would also match parts of other letters.
pub(crate) const BEYOND_ASCII: &str =
    "[…] matches one byte, and a character outside of ASCII has several";

/// Returns true if a path may be a pattern.
pub fn is_pattern(path: &[u8]) -> bool {
    path.iter().any(|b| b"*?[{".contains(b))
}

impl Pattern {
    /// Parses a path whose names are joined by single `/`.
    pub fn parse(path: &[u8]) -> Result<Pattern, String> {
        let parts = path.split(|b| *b == b'/').map(parse_part);
        let mut parts = parts.collect::<Result<Vec<_>, _>>()?;
        // `**/**` is `**`.
        parts.dedup_by(|a, b| matches!((a, b), (Part::AnyDepth, Part::AnyDepth)));
        Ok(Pattern { parts })
    }

    /// Does the same for a path whose braces may have several names, as in `{2026/12,2027/01}`. Each of them gets a pattern.
    pub fn parse_all(path: &[u8], stars: Stars) -> Result<Vec<Pattern>, String> {
        let (mut left, mut all) = (vec![path.to_vec()], Vec::new());
        let mut count = 1;
        while let Some(path) = left.pop() {
            if let Some(paths) = without_braces(&path) {
                count += paths.len() - 1;
                left.extend(paths.into_iter().rev());
            } else {
                let names = path.split(|b| *b == b'/').map(|name| match (name, stars) {
                    (b"**", Stars::OneLevel) => b"*",
                    _ => name,
                });
                let names = Vec::from_iter(names);
                // `/a/{b/c,$UNSET}` must not mean `/a`.
                if count == 1 || !names.iter().any(|name| matches!(*name, b"" | b"." | b"..")) {
                    all.push(Pattern::parse(&names.join(&b'/'))?);
                }
            }
            if count > ALTERNATIVES_MAX {
                return Err(TOO_MANY_ALTERNATIVES.into());
            }
        }
        Ok(all)
    }

    /// Returns the path if every wildcard in it was quoted.
    pub fn literal(&self) -> Option<Vec<u8>> {
        let names = self.parts.iter().map(|part| match part {
            Part::Name(name) => Some(name.as_slice()),
            Part::Pattern(_) | Part::AnyDepth => None,
        });
        Some(names.collect::<Option<Vec<_>>>()?.join(&b'/'))
    }
}

impl Names {
    pub fn matches(&self, name: &[u8]) -> bool {
        self.matcher.is_match(OsStr::from_bytes(name))
    }

    /// Returns a name such that all matching names come after it in byte order.
    pub fn after(&self) -> Vec<u8> {
        const NAME_BYTES_MAX: usize = dfs_wire::limits::NAME_BYTES_MAX;
        let Some((last, before)) = self.prefix.split_last() else {
            return Vec::new();
        };
        let mut after = [before, &[last.saturating_sub(1)]].concat();
        after.resize(NAME_BYTES_MAX.max(after.len()), 0xff);
        after
    }

    /// Returns true if the pattern matches files of unfinished transfers, which are not visible as files yet.
    pub(crate) fn means_unfinished(&self) -> bool {
        self.prefix.starts_with(b".dfs-")
    }

    /// Returns true if no name from this one on can match.
    pub(crate) fn is_past(&self, name: &[u8]) -> bool {
        name > self.prefix.as_slice() && !name.starts_with(&self.prefix)
    }
}

/// Returns a matcher for names, or for paths with `/`.
pub fn matcher(pattern: &str) -> Result<GlobMatcher, String> {
    if class_beyond_ascii(pattern.as_bytes()) {
        return Err(format!("{BEYOND_ASCII}: write {{ä,ö}}"));
    }
    let mut builder = GlobBuilder::new(pattern);
    builder.literal_separator(true).backslash_escape(true);
    builder.empty_alternates(true);
    let built = builder.build().map_err(|e| e.kind().to_string())?;
    Ok(built.compile_matcher())
}

/// Returns true if a class of the pattern has a character that is not ASCII.
pub(crate) fn class_beyond_ascii(pattern: &[u8]) -> bool {
    let mut rest = pattern;
    while let Some((byte, after)) = rest.split_first() {
        rest = after;
        match byte {
            b'\\' => rest = rest.get(1..).unwrap_or_default(),
            b'[' => {
                // A `]` at the beginning belongs to the class and does not end it.
                let first = 1 + usize::from(matches!(rest.first(), Some(b'!' | b'^')));
                let mut behind = rest.iter().skip(first);
                let Some(end) = behind.position(|b| *b == b']') else {
                    return false; // not a class
                };
                let (class, after) = rest.split_at(first + end);
                if !class.is_ascii() {
                    return true;
                }
                rest = after.get(1..).unwrap_or_default();
            }
            _ => {}
        }
    }
    false
}

/// Returns a path for each text in the first braces that have several texts and a `/`.
fn without_braces(path: &[u8]) -> Option<Vec<Vec<u8>>> {
    let (mut depth, mut marks) = (0, Vec::new());
    let mut bytes = path.iter().enumerate();
    while let Some((at, byte)) = bytes.next() {
        match (byte, depth) {
            (b'\\', _) => drop(bytes.next()),
            (b'{', 0) => (depth, marks) = (1, vec![at]),
            (b'{', _) => depth += 1,
            (b',', 1) => marks.push(at),
            (b'}', 1) if path[marks[0]..at].contains(&b'/') && marks.len() > 1 => {
                marks.push(at);
                let (before, after) = (&path[..marks[0]], &path[at + 1..]);
                let texts = marks.array_windows().map(|[from, to]| &path[from + 1..*to]);
                return Some(texts.map(|text| [before, text, after].concat()).collect());
            }
            (b'}', 1..) => depth -= 1,
            _ => {}
        }
    }
    None
}

fn parse_part(part: &[u8]) -> Result<Part, String> {
    if part == b"**" {
        return Ok(Part::AnyDepth);
    }
    if !has_wildcard(part) {
        return Ok(Part::Name(unquoted(part)));
    }
    let text =
        std::str::from_utf8(part).map_err(|_| "a pattern must be valid UTF-8".to_string())?;
    Ok(Part::Pattern(Names {
        matcher: matcher(text)?,
        prefix: prefix(part),
    }))
}

fn has_wildcard(part: &[u8]) -> bool {
    let mut bytes = part.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => drop(bytes.next()),
            b'*' | b'?' | b'[' | b'{' => return true,
            _ => {}
        }
    }
    false
}

/// Returns the part before the first wildcard, without quoting.
fn prefix(part: &[u8]) -> Vec<u8> {
    let mut prefix = Vec::new();
    let mut bytes = part.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => prefix.extend(bytes.next()),
            b'*' | b'?' | b'[' | b'{' => break,
            byte => prefix.push(*byte),
        }
    }
    prefix
}

/// Removes the backslashes that quote a character. One at the end of the name is kept.
fn unquoted(part: &[u8]) -> Vec<u8> {
    let mut name = Vec::with_capacity(part.len());
    let mut bytes = part.iter();
    while let Some(byte) = bytes.next() {
        match (byte, bytes.as_slice().first()) {
            (b'\\', Some(next)) if b"*?[]{}\\,!-".contains(next) => {
                name.push(*next);
                bytes.next();
            }
            _ => name.push(*byte),
        }
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(pattern: &str) -> Names {
        match parse_part(pattern.as_bytes()) {
            Ok(Part::Pattern(names)) => names,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn names_match_as_in_a_shell_and_bytes_need_not_be_text() {
        for (pattern, yes, no) in [
            ("*.txt", "a.txt", "a.txt.gz"),
            ("*", ".hidden", "a/b"),
            ("a?c", "abc", "ac"),
            ("[a-c]x", "bx", "dx"),
            ("[!a-c]x", "dx", "bx"),
            ("{one,two}.rs", "two.rs", "three.rs"),
            ("a\\*b*", "a*bc", "axbc"),
            ("größe*", "größe.txt", "grosse"),
        ] {
            assert!(names(pattern).matches(yes.as_bytes()), "{pattern} {yes}");
            assert!(!names(pattern).matches(no.as_bytes()), "{pattern} {no}");
        }
        assert!(names("a*").matches(b"a\xff\xfe"));
        assert!(!names("a?").matches(b"a\n\n"));
    }

    #[test]
    fn only_what_can_match_is_listed() {
        let some = names("ab*");
        assert!(some.after().as_slice() < b"ab".as_slice());
        assert!(some.after().as_slice() > b"aa".as_slice());
        assert!(!some.is_past(b"a") && !some.is_past(b"ab") && !some.is_past(b"abz"));
        assert!(some.is_past(b"ac"));
        assert!(names("*b").after().is_empty() && !names("*b").is_past(b"zzz"));
        assert_eq!(names("\\[a\\]*").prefix, b"[a]");
    }

    #[test]
    fn a_quoted_pattern_is_a_name() {
        let literal = |text: &str| Pattern::parse(text.as_bytes()).expect(text).literal();
        assert_eq!(literal("d/a\\*b"), Some(b"d/a*b".to_vec()));
        assert_eq!(literal("d/a\\b\\"), Some(b"d/a\\b\\".to_vec()));
        assert_eq!(literal("d/*"), None);
        assert_eq!(literal("**/a"), None);
    }

    #[test]
    fn a_class_holds_no_half_letters() {
        for bad in ["[ä]*", "a[!ö]", "[]ä]", "[^]ä]", "\\[[ä]", "[a][ß]"] {
            assert!(class_beyond_ascii(bad.as_bytes()), "{bad}");
            assert!(matcher(bad).is_err(), "{bad}");
        }
        for good in ["ä[a-z]", "{ä,ö}*", "\\[ä]", "[a]ä]", "[ä", "[!]a]ä", "ä*?"] {
            assert!(!class_beyond_ascii(good.as_bytes()), "{good}");
        }
    }

    #[test]
    fn what_is_no_pattern_is_told_apart() {
        for bad in ["a[", "{a", "{a/b}*"] {
            assert!(Pattern::parse(bad.as_bytes()).is_err(), "{bad}");
        }
        let any = Pattern::parse(b"**/**/a*").expect("a pattern");
        assert_eq!(any.parts.len(), 2);
    }

    #[test]
    fn braces_with_several_names_give_several_patterns() {
        let paths = |text: &str| {
            let all = Pattern::parse_all(text.as_bytes(), Stars::AnyDepth).expect(text);
            let paths = all.iter().map(|it| it.literal().unwrap_or(b"*".into()));
            String::from_utf8(Vec::from_iter(paths).join(&b' ')).expect("text")
        };
        assert_eq!(paths("l/{a/b,c}/d"), "l/a/b/d l/c/d");
        assert_eq!(paths("{a/{b/c,d},e}{,/f}"), "a/b/c a/b/c/f a/d a/d/f e e/f");
        assert_eq!(paths("{a,b}/\\{c/d,e}"), "*");
        assert_eq!(paths("p/{a/b,,.,c/}"), "p/a/b");
        let many = "{a/,b/}".repeat(20);
        assert!(Pattern::parse_all(many.as_bytes(), Stars::AnyDepth).is_err());
    }
}

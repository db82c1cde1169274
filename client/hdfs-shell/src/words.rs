//! Parses the options and paths of an HDFS command. Options come first. Each is a letter or a word.
use super::{Complaint, ShellResult};
use dfs_cli::profile;
use std::ffi::OsString;

/// The arguments after the name of a command.
pub(super) struct Words {
    words: Vec<OsString>,
}

impl Words {
    pub(super) fn new(words: Vec<OsString>) -> Words {
        Words { words }
    }

    /// Takes the options from the front. `known` lists those that are allowed. `R` may also be a part of `-Rh`.
    pub(super) fn options(&mut self, known: &[&str]) -> ShellResult<Vec<String>> {
        let mut found = Vec::new();
        while let Some(option) = self.next_option() {
            self.words.remove(0);
            if option == "-" {
                break;
            }
            if known.contains(&option.as_str()) {
                found.push(option);
                continue;
            }
            for letter in option.chars() {
                let letter = letter.to_string();
                if !known.contains(&letter.as_str()) {
                    return Err(Complaint::usage(format!("Illegal option -{option}")));
                }
                found.push(letter);
            }
        }
        Ok(found)
    }

    /// Returns the next option without its first dash. `-` alone means standard input, and is not an option.
    fn next_option(&self) -> Option<String> {
        let word = self.words.first()?.to_str()?;
        let option = word.strip_prefix('-').filter(|option| !option.is_empty())?;
        Some(option.to_string())
    }

    /// Takes the first word, as an argument that is not a path.
    pub(super) fn argument(&mut self) -> ShellResult<String> {
        match self.words.is_empty() {
            true => Err(not_enough()),
            false => Ok(self.words.remove(0).to_string_lossy().into_owned()),
        }
    }

    pub(super) fn first_is(&self, test: impl Fn(&str) -> bool) -> bool {
        let first = self.words.first().and_then(|word| word.to_str());
        first.is_some_and(test)
    }

    /// Returns true if `-NAME` was given.
    pub(super) fn has(&self, name: &str) -> bool {
        let option = format!("-{name}");
        let mut words = self.words.iter().take_while(|word| *word != "--");
        words.any(|word| *word == *option)
    }

    /// Takes the word after `-NAME`, wherever it is. `None` if the option was not given.
    pub(super) fn option_with_argument(&mut self, name: &str) -> ShellResult<Option<OsString>> {
        let option = format!("-{name}");
        let mut words = self.words.iter().take_while(|word| *word != "--");
        let Some(at) = words.position(|word| *word == *option) else {
            return Ok(None);
        };
        self.words.remove(at);
        match at < self.words.len() {
            true => Ok(Some(self.words.remove(at))),
            false => Err(Complaint::usage(format!(
                "option {option} requires 1 argument."
            ))),
        }
    }

    /// Returns all remaining words as paths. If one of them is empty, the command does nothing.
    fn named(self) -> ShellResult<Vec<OsString>> {
        // The paths before these two words would be changed in another cluster than the intended one.
        for pair in self.words.windows(2).skip(1) {
            if pair[0] == "-p" && profile::exists(&pair[1].to_string_lossy())? {
                let why =
                    "Write -p and its profile before the word hdfs; if it is a path, write ./-p";
                return Err(Complaint::usage(why.into()));
            }
        }
        match self.words.iter().any(|word| word.is_empty()) {
            true => Err(Complaint::empty_path()),
            false => Ok(self.words),
        }
    }

    /// Takes `-p[topax]`, wherever it is, and returns its letters. `None` if it was not given.
    pub(super) fn kept(&mut self) -> Option<String> {
        let letters = |word: &OsString| {
            let letters = word.to_str()?.strip_prefix("-p")?;
            let known = letters.chars().all(|letter| "topax".contains(letter));
            known.then(|| letters.to_string())
        };
        let words = self.words.iter().take_while(|word| *word != "--");
        let mut found = words.map(letters).enumerate();
        let (at, letters) = found.find_map(|(at, letters)| Some((at, letters?)))?;
        self.words.remove(at);
        Some(letters)
    }

    /// Returns the only path, which may be a pattern.
    pub(super) fn path(self) -> ShellResult<OsString> {
        let mut words = self.named()?;
        match (words.pop(), words.is_empty()) {
            (None, _) => Err(Complaint::usage("<path> is missing".into())),
            (Some(path), true) => Ok(path),
            (Some(_), false) => Err(Complaint::usage("Too many arguments".into())),
        }
    }

    /// Returns the remaining words unchanged.
    pub(super) fn all(self) -> Vec<OsString> {
        self.words
    }

    /// Returns the paths. There must be at least one.
    pub(super) fn paths(self) -> ShellResult<Vec<OsString>> {
        match self.words.is_empty() {
            true => Err(not_enough()),
            false => self.named(),
        }
    }

    /// Returns the paths, or the home directory if there are none.
    pub(super) fn paths_or_home(mut self) -> ShellResult<Vec<OsString>> {
        if self.words.is_empty() {
            self.words.push(".".into());
        }
        self.named()
    }

    /// Returns at least one source, and the target.
    pub(super) fn paths_and_target(self) -> ShellResult<(Vec<OsString>, OsString)> {
        let mut words = self.named()?;
        match words.pop() {
            Some(target) if !words.is_empty() => Ok((words, target)),
            _ => Err(not_enough()),
        }
    }

    /// Does the same. A single path is copied to the home directory.
    pub(super) fn paths_and_target_or_home(mut self) -> ShellResult<(Vec<OsString>, OsString)> {
        if self.words.len() == 1 {
            self.words.push(".".into());
        }
        self.paths_and_target()
    }
}

pub(super) fn not_enough() -> Complaint {
    Complaint::usage("Not enough arguments".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Words {
        Words::new(line.split_whitespace().map(OsString::from).collect())
    }

    #[test]
    fn options_stand_alone_or_together_and_end_at_the_first_path() {
        let mut ls = words("-R -h /a -h");
        assert_eq!(
            ls.options(&["R", "h"]).ok(),
            Some(vec!["R".into(), "h".into()])
        );
        assert_eq!(ls.paths().ok().map(|paths| paths.len()), Some(2));
        let mut rm = words("-rf -skipTrash /a");
        let found = rm.options(&["r", "f", "skipTrash"]).ok().expect("known");
        assert_eq!(found, ["r", "f", "skipTrash"]);
        assert!(words("-q /a").options(&["R"]).is_err());
        let mut append = words("- /a");
        assert_eq!(append.options(&[]).ok(), Some(Vec::new()));
        assert!(append.paths_and_target().is_ok());
        assert!(words("").paths().is_err() && words("a").paths_and_target().is_err());
        let mut set = words("-n user.a /a -v 1");
        let mut option = |name| set.option_with_argument(name).ok().expect("an argument");
        assert_eq!(
            (option("n"), option("v")),
            (Some("user.a".into()), Some("1".into()))
        );
        assert_eq!(option("x"), None);
        assert_eq!(set.path().ok(), Some("/a".into()));
        assert!(words("/a -n").option_with_argument("n").is_err());
    }

    #[test]
    fn an_empty_path_is_none() {
        let words = |words: &[&str]| Words::new(words.iter().map(OsString::from).collect());
        for refused in [
            words(&["/a", ""]).paths().err(),
            words(&[""]).path().err(),
            words(&["/a", ""]).paths_and_target().err(),
            words(&["", "/a"]).paths_and_target().err(),
            words(&[""]).paths_or_home().err(),
        ] {
            let refused = refused.expect("refused");
            assert_eq!(refused.line, "Can not create a Path from an empty string");
        }
    }

    #[test]
    fn what_a_copy_keeps_is_said_by_letters() {
        let mut cp = words("-f -ptx /a /b");
        assert_eq!((cp.kept(), cp.kept()), (Some("tx".into()), None));
        assert_eq!(words("-p /a").kept(), Some(String::new()));
        assert_eq!(words("-pf -- -p").kept(), None);
    }
}

//! Expands patterns in addresses to the matching addresses, all at one LSN. It lists only the directories that it
//! needs.
use crate::address::{self, Address};
use crate::call::Call;
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::glob::{self, Names, Part, Pattern, Stars};
use crate::moment::Moment;
use crate::place::ResolvedAddress;
use crate::quote;
use crate::walk::Listing;
use dfs_fs::{Entry, is_unfinished};
use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::{OsStrExt, OsStringExt};

/// The most arguments that a pattern may become. For more, `find` is better, because it need not hold them all.
const MATCHES_MAX: usize = 100_000;

/// The result of expanding an argument.
enum Expanded {
    Itself,
    Matches(Vec<OsString>),
}

impl Call {
    /// Returns the addresses that the arguments mean. Patterns are expanded, and other arguments are returned
    /// unchanged. A pattern without a match is reported, and the rest continues (CLI-C6).
    pub async fn meant(&self, arguments: &[OsString]) -> Outcome<Vec<OsString>> {
        Ok(self.several(arguments).await?.0)
    }

    /// Does the same, and returns true if the arguments may mean more than one address. A pattern always counts as
    /// several, so that the target of a copy does not depend on the number of matches.
    pub async fn several(&self, arguments: &[OsString]) -> Outcome<(Vec<OsString>, bool)> {
        let mut meant = Vec::with_capacity(arguments.len());
        let mut several = arguments.len() > 1;
        for argument in arguments {
            match self.expand(argument, Stars::AnyDepth).await {
                Ok(Expanded::Itself) => meant.push(argument.clone()),
                Ok(Expanded::Matches(found)) => {
                    several = true;
                    meant.extend(found);
                }
                Err(failure) if arguments.len() == 1 => return Err(failure),
                Err(failure) => self.failed(&failure),
            }
        }
        Ok((meant, several))
    }

    /// Returns the address that an argument means, for a command that takes a single entry.
    pub async fn meant_one(&self, argument: &OsStr) -> Outcome<OsString> {
        let Expanded::Matches(found) = self.expand(argument, Stars::AnyDepth).await? else {
            return Ok(argument.to_owned());
        };
        match <[OsString; 1]>::try_from(found) {
            Ok([one]) => Ok(one),
            Err(several) => {
                let (pattern, count) = (quote::shown(argument.as_bytes()), several.len());
                let what = format!("the pattern {pattern} matches {count} entries");
                let why = "the command takes a single entry here";
                let word = quote::for_shell(argument.as_bytes());
                let advice = format!("Name one of them: dfsctl ls -d {word} shows them");
                Err(Failure::usage(what, why, advice))
            }
        }
    }

    /// Returns the addresses that an argument means to HDFS.
    pub async fn meant_in_hdfs(&self, argument: &OsStr) -> Outcome<Vec<OsString>> {
        Ok(match self.expand(argument, Stars::OneLevel).await? {
            Expanded::Itself => vec![argument.to_owned()],
            Expanded::Matches(found) => found,
        })
    }

    async fn expand(&self, argument: &OsStr, stars: Stars) -> Outcome<Expanded> {
        let Ok(typed) = Address::parse(argument) else {
            return Ok(Expanded::Itself); // the command that uses it reports the error
        };
        if self.options.literal || !glob::is_pattern(&typed.path) {
            return Ok(Expanded::Itself);
        }
        let place = self.place(argument).await?;
        if exists(&place).await? {
            return Ok(Expanded::Itself);
        }
        if typed
            .path
            .split(|b| *b == b'/')
            .any(glob::class_beyond_ascii)
        {
            let advice =
                "Write {ä,ö} instead, or add --literal if this is a name and not a pattern";
            let what = format!("bad pattern `{typed}`");
            return Err(Failure::usage(what, glob::BEYOND_ASCII, advice));
        }
        let patterns = match Pattern::parse_all(&typed.path, stars) {
            Ok(patterns) => patterns,
            Err(why) if why == glob::TOO_MANY_ALTERNATIVES => {
                let what = format!("bad pattern `{typed}`");
                return Err(Failure::usage(what, why, "Use several commands"));
            }
            // As in a shell, an invalid pattern is a name, with all its brackets.
            Err(_) => return Ok(Expanded::Itself),
        };
        let lsn = place.fs.resolve(place.when).await?.lsn;
        let timed = typed.moment.or(self.options.at);
        let timed = timed.filter(|moment| *moment != Moment::Head);
        let meant = Address {
            // `@head` is kept, so that writes refuse it.
            moment: timed.map_or(typed.moment, |_| Some(Moment::Lsn(lsn))),
            directory: false,
            ..typed.clone()
        };
        let argument = |path| {
            let path = Address {
                path,
                ..meant.clone()
            };
            OsString::from_vec(path.to_bytes())
        };
        if let [pattern] = &patterns[..]
            && let Some(path) = pattern.literal()
        {
            return Ok(Expanded::Matches(vec![argument(path)]));
        }
        let found = matches(&place.pinned(lsn), &patterns).await?;
        if found.is_empty() {
            let what = format!("nothing matches {typed}");
            let advice = "Check the pattern and the moment; write \\* for a literal *";
            let why = format!("no entry has a matching name at LSN {lsn}");
            return Err(Failure::new(Exit::NotFound, what, why, advice));
        }
        let found = found.into_iter().map(argument).collect();
        Ok(Expanded::Matches(found))
    }
}

/// Returns true if an entry has exactly this name.
async fn exists(place: &ResolvedAddress) -> Outcome<bool> {
    match place.fs.find(&place.at, place.when).await {
        Ok(found) => Ok(found.is_some()),
        Err(refusal) => absent(refusal.into()).map(|()| false),
    }
}

/// A missing directory, or a file in its place, has no matches.
fn absent(failure: Failure) -> Outcome {
    match failure.exit {
        Exit::NotFound | Exit::Conflict => Ok(()),
        _ => Err(failure),
    }
}

/// A step of the search: a path, and the number of parts of the pattern that it has matched.
type Step = (Vec<u8>, usize);

struct Search<'a> {
    place: &'a ResolvedAddress,
    parts: &'a [Part],
    todo: Vec<Step>,
    found: BTreeSet<Vec<u8>>,
}

/// Returns the matching paths, in the order of their bytes.
async fn matches(place: &ResolvedAddress, patterns: &[Pattern]) -> Outcome<BTreeSet<Vec<u8>>> {
    let mut search = Search {
        place,
        parts: &[],
        todo: Vec::new(),
        found: BTreeSet::new(),
    };
    for pattern in patterns {
        (search.parts, search.todo) = (&pattern.parts, vec![(Vec::new(), 0)]);
        while let Some((path, at)) = search.todo.pop() {
            search.step(path, at).await?;
            if search.found.len() > MATCHES_MAX {
                let what = format!("too many names match {}", place.typed);
                let why = format!("a pattern can match at most {MATCHES_MAX} entries here");
                let advice = "Use dfsctl find, which has no such limit";
                return Err(Failure::usage(what, why, advice));
            }
        }
    }
    Ok(search.found)
}

impl Search<'_> {
    async fn step(&mut self, path: Vec<u8>, at: usize) -> Outcome {
        match self.parts.get(at) {
            // The last part was a plain name, which was not checked yet.
            None => {
                let place = self.place.elsewhere(&path)?;
                match place.fs.find(&place.at, place.when).await {
                    Ok(Some(entry)) => self.take(path, &entry, at),
                    Ok(None) => {}
                    Err(refusal) => absent(refusal.into())?,
                }
                Ok(())
            }
            Some(Part::Name(name)) => {
                self.todo.push((address::join(&path, name), at + 1));
                Ok(())
            }
            Some(Part::Pattern(names)) => self.list(path, at, Some(names)).await,
            Some(Part::AnyDepth) => {
                // `**` also matches no directory at all. At the end of a pattern, that would be the directory itself.
                if at + 1 < self.parts.len() {
                    self.todo.push((path.clone(), at + 1));
                }
                self.list(path, at, None).await
            }
        }
    }

    /// Continues with each matching name of a directory; with all of them for `**`.
    async fn list(&mut self, path: Vec<u8>, at: usize, names: Option<&Names>) -> Outcome {
        let after = names.map(Names::after).unwrap_or_default();
        let mut listing = Listing::new(&self.place.elsewhere(&path)?).after(&after);
        loop {
            let page = match listing.next().await {
                Ok(Some(page)) => page,
                Ok(None) => return Ok(()),
                Err(failure) => return absent(failure),
            };
            let is_meant = names.is_some_and(Names::means_unfinished);
            for entry in page
                .iter()
                .filter(|it| is_meant || !is_unfinished(&it.name))
            {
                let below = address::join(&path, &entry.name);
                match names {
                    Some(names) if names.is_past(&entry.name) => return Ok(()),
                    Some(names) if names.matches(&entry.name) => self.take(below, entry, at + 1),
                    Some(_) => {}
                    None => {
                        if at + 1 == self.parts.len() {
                            self.take(below.clone(), entry, at + 1);
                        }
                        if entry.is_directory() {
                            self.todo.push((below, at));
                        }
                    }
                }
            }
            if self.found.len() > MATCHES_MAX {
                return Ok(());
            }
        }
    }

    /// Handles an entry that matches the pattern up to `at`: it is a result, or a directory to search.
    fn take(&mut self, path: Vec<u8>, entry: &Entry, at: usize) {
        if at < self.parts.len() {
            if entry.is_directory() {
                self.todo.push((path, at));
            }
        } else if entry.is_directory() || !self.place.typed.directory {
            self.found.insert(path);
        }
    }
}

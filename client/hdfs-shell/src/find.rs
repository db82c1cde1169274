//! `-find`: prints the entries at and below a path whose names match.
use super::location::Location;
use super::words::Words;
use super::{Complaint, ShellResult, go_on, resolve};
use dfs_cli::call::Call;
use dfs_file_commands::predicate::Like;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;

/// A term of the expression. An entry must match all of them, from left to right.
enum Term {
    Name(Like),
    /// Prints the path, followed by this text.
    Print(&'static str),
}

pub(super) async fn find(call: &Call, words: Words) -> ShellResult {
    let mut paths = words.all();
    let first = paths
        .iter()
        .position(|word| word.as_bytes().starts_with(b"-"));
    let terms = &terms(paths.split_off(first.unwrap_or(paths.len())))?;
    if paths.is_empty() {
        paths.push(".".into());
    }
    let paths = Words::new(paths).paths()?;
    resolve::each_location(call, "find", &paths, |location| async move {
        let (location, entry) = location.pinned().await?;
        below(call, terms, location, entry.is_directory()).await
    })
    .await
}

fn terms(words: Vec<OsString>) -> ShellResult<Vec<Term>> {
    let mut terms = Vec::new();
    let mut words = words.into_iter();
    while let Some(word) = words.next() {
        let word = word.to_string_lossy();
        let parse = match &*word {
            "-name" => Like::parse,
            "-iname" => Like::parse_ignoring_case,
            "-print" | "-print0" => {
                terms.push(Term::Print(if word == "-print" { "\n" } else { "\0" }));
                continue;
            }
            // There is no `or`, so these words change nothing.
            "-a" | "-and" | "(" | ")" => continue,
            _ => return Err(Complaint::of(format!("Unexpected argument: {word}"))),
        };
        let missing = || Complaint::usage(format!("{word} requires 1 argument."));
        let pattern = words.next().ok_or_else(missing)?;
        let wrong = |why| Complaint::usage(format!("{}: {why}", pattern.display()));
        terms.push(Term::Name(
            parse(&pattern.to_string_lossy()).map_err(wrong)?,
        ));
    }
    if !terms.iter().any(|term| matches!(term, Term::Print(_))) {
        terms.push(Term::Print("\n"));
    }
    Ok(terms)
}

/// Visits a directory before its entries, and these in the order of their names.
async fn below(call: &Call, terms: &[Term], location: Location, is_directory: bool) -> ShellResult {
    let name = location.name();
    for term in terms {
        match term {
            Term::Name(like) if !like.holds(name) => break,
            Term::Name(_) => {}
            Term::Print(behind) => call
                .output
                .raw(format!("{}{behind}", location.shown()).as_bytes())?,
        }
    }
    if !is_directory {
        return Ok(());
    }
    for entry in location.list().await? {
        let found = location.join(&entry)?;
        match Box::pin(below(call, terms, found, entry.is_directory())).await {
            Err(unread) if unread.line.is_empty() => return Err(unread),
            done => go_on(call, "find", done)?,
        }
    }
    Ok(())
}

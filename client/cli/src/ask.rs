//! Asks a person at a terminal to confirm actions that cannot be undone.
use crate::failure::{Failure, Outcome};
use std::io::{self, BufRead, IsTerminal, Write};

/// Succeeds only after the answer `y`. Without a terminal nobody can answer, so `-y` is required.
pub fn confirm(question: &str, yes: bool) -> Outcome {
    if yes {
        return Ok(());
    }
    let answer = answer(
        &format!("{question} [y/N] "),
        question,
        "add -y to confirm it",
    )?;
    match answer.trim() {
        "y" | "Y" | "yes" => Ok(()),
        _ => Err(stopped(question)),
    }
}

/// Asks like [`confirm`] if a person can see the question and answer it. Otherwise it succeeds, so that scripts need no `-y`.
pub fn confirm_at_terminal(question: &str, yes: bool) -> Outcome {
    let is_attended = io::stdin().is_terminal() && io::stderr().is_terminal();
    confirm(question, yes || !is_attended)
}

/// Succeeds only after `name` was typed, or given as an option.
pub fn confirm_name(question: &str, name: &str, given: Option<&str>) -> Outcome {
    let typed = match given {
        Some(given) => given.to_string(),
        None => {
            let prompt = format!("{question}\nType `{name}` to continue: ");
            answer(
                &prompt,
                question,
                &format!("add --name {name} to confirm it"),
            )?
        }
    };
    if typed.trim() == name {
        return Ok(());
    }
    let why = format!("you typed `{}` instead of `{name}`", typed.trim());
    Err(Failure::usage(
        question,
        why,
        "Nothing was done; type the name exactly",
    ))
}

fn answer(prompt: &str, question: &str, instead: &str) -> Outcome<String> {
    if !io::stdin().is_terminal() {
        let why = "the command must ask first, and there is no terminal";
        return Err(Failure::usage(
            question,
            why,
            format!("Nothing was done; {instead}"),
        ));
    }
    let mut line = String::new();
    let mut stderr = io::stderr().lock();
    let asked = write!(stderr, "{prompt}").and_then(|()| stderr.flush());
    let read = asked.and_then(|()| io::stdin().lock().read_line(&mut line));
    read.map_err(|e| Failure::local("ask at", std::path::Path::new("the terminal"), &e))?;
    Ok(line)
}

fn stopped(question: &str) -> Failure {
    Failure::usage(question, "the answer was no", "Nothing was done")
}

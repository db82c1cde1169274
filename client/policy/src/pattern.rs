//! Compares texts with patterns, which can have the wildcards `*` and `?`, and variables such as `${aws:username}`.
use crate::request::Judging;
use std::borrow::Cow;
use std::str::Chars;

/// How a pattern is compared.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Style {
    Exact,
    AnyCase,
    Wildcards,
    WildcardsInAnyCase,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Piece {
    Character(char),
    AnyCharacter,
    AnyText,
    UserName,
    UserId,
}

#[derive(Debug)]
pub(crate) struct Pattern {
    pieces: Vec<Piece>,
    ignores_case: bool,
    has_variables: bool,
}

fn variable(name: &str) -> Result<Piece, String> {
    match name.to_ascii_lowercase().as_str() {
        "aws:username" => Ok(Piece::UserName),
        "aws:userid" => Ok(Piece::UserId),
        "*" => Ok(Piece::Character('*')),
        "?" => Ok(Piece::Character('?')),
        "$" => Ok(Piece::Character('$')),
        _ => Err(format!(
            "the variable `{name}` is not supported; use aws:username or aws:userid"
        )),
    }
}

impl Pattern {
    pub(crate) fn parse(text: &str, style: Style) -> Result<Pattern, String> {
        let has_wildcards = matches!(style, Style::Wildcards | Style::WildcardsInAnyCase);
        let (mut pieces, mut rest) = (Vec::new(), text.chars());
        while let Some(character) = rest.next() {
            pieces.push(match character {
                '$' if rest.as_str().starts_with('{') => {
                    let Some((name, after)) = rest.as_str()[1..].split_once('}') else {
                        return Err(format!("a variable in `{text}` has no end"));
                    };
                    rest = after.chars();
                    variable(name)?
                }
                '*' if has_wildcards => Piece::AnyText,
                '?' if has_wildcards => Piece::AnyCharacter,
                _ => Piece::Character(character),
            });
        }
        Ok(Pattern {
            has_variables: pieces.contains(&Piece::UserName) || pieces.contains(&Piece::UserId),
            ignores_case: matches!(style, Style::AnyCase | Style::WildcardsInAnyCase),
            pieces,
        })
    }

    /// Returns true if it has neither wildcards nor variables.
    pub(crate) fn is_fixed(&self) -> bool {
        let is_character = |piece: &Piece| matches!(piece, Piece::Character(_));
        self.pieces.iter().all(is_character)
    }

    /// Replaces the variables. Returns `None` if there are some, and the request has no user.
    fn filled(&self, judging: &Judging<'_>) -> Option<Cow<'_, [Piece]>> {
        if !self.has_variables {
            return Some(Cow::Borrowed(self.pieces.as_slice()));
        }
        let (user, mut pieces) = (judging.request.user?, Vec::new());
        for piece in &self.pieces {
            match piece {
                Piece::UserName => pieces.extend(user.name.chars().map(Piece::Character)),
                Piece::UserId => pieces.extend(user.uid.to_string().chars().map(Piece::Character)),
                other => pieces.push(*other),
            }
        }
        Some(Cow::Owned(pieces))
    }

    fn fits(&self, piece: Piece, found: char) -> bool {
        match piece {
            Piece::Character(wanted) if self.ignores_case => {
                wanted.to_lowercase().eq(found.to_lowercase())
            }
            Piece::Character(wanted) => wanted == found,
            _ => piece == Piece::AnyCharacter,
        }
    }

    pub(crate) fn matches(&self, text: &str, judging: &Judging<'_>) -> bool {
        let Some(pieces) = self.filled(judging) else {
            return false;
        };
        let (mut at, mut rest) = (0, text.chars());
        // After a mismatch, only the last `*` has to take one more character.
        let mut last_star: Option<(usize, Chars<'_>)> = None;
        while judging.step() {
            let mut after = rest.clone();
            match (pieces.get(at).copied(), after.next()) {
                (None, None) => return true,
                (Some(Piece::AnyText), _) if at + 1 == pieces.len() => return true,
                (Some(Piece::AnyText), _) => {
                    at += 1;
                    last_star = Some((at, rest.clone()));
                }
                (Some(piece), Some(found)) if self.fits(piece, found) => {
                    (at, rest) = (at + 1, after);
                }
                _ => {
                    let Some((behind, untaken)) = &mut last_star else {
                        return false;
                    };
                    if untaken.next().is_none() {
                        return false;
                    }
                    (at, rest) = (*behind, untaken.clone());
                }
            }
        }
        false
    }
}

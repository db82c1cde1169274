//! The names of members: a role and a number, or the address of a process.
use dfs_wire::roles::RoleName;
use std::fmt;
use std::str::FromStr;

/// `sequencer/2`, `unit/3`, `materializer/7`, `node/7`, `10.0.0.1:9010`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Named {
    Sequencer(u64),
    Unit(u64),
    /// The number is that of the process.
    Materializer(u64),
    Node(u64),
    Address(String),
}

impl FromStr for Named {
    type Err = String;

    fn from_str(text: &str) -> Result<Named, String> {
        let Some((role, number)) = text.split_once('/') else {
            return match text.contains(':') {
                true => dfs_cli::profile::check_sequencer(text).map(Named::Address),
                false => Err(
                    "write the name that `dfsctl node list` shows, such as sequencer/2 or unit/3"
                        .into(),
                ),
            };
        };
        let number: u64 = number
            .parse()
            .map_err(|_| "the part after / is not a number".to_string())?;
        match role.parse() {
            Ok(RoleName::Sequencer) => Ok(Named::Sequencer(number)),
            Ok(RoleName::Unit) => Ok(Named::Unit(number)),
            Ok(RoleName::Materializer) => Ok(Named::Materializer(number)),
            Err(_) if role == "node" => Ok(Named::Node(number)),
            Err(_) => Err("the part before / must be sequencer, unit, materializer or node".into()),
        }
    }
}

impl fmt::Display for Named {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Named::Sequencer(id) => write!(f, "sequencer/{id}"),
            Named::Unit(id) => write!(f, "unit/{id}"),
            Named::Materializer(id) => write!(f, "materializer/{id}"),
            Named::Node(id) => write!(f, "node/{id}"),
            Named::Address(address) => f.write_str(address),
        }
    }
}

/// Parses the number of a sequencer, with or without its role.
pub(super) fn sequencer(text: &str) -> Result<u64, String> {
    number_of("sequencer", 2, text)
}

/// Parses the number of a log unit, with or without its role.
pub(in crate::commands) fn unit(text: &str) -> Result<u64, String> {
    number_of("unit", 3, text)
}

fn number_of(role: &str, example: u64, text: &str) -> Result<u64, String> {
    let (named, number) = text.split_once('/').unwrap_or((role, text));
    if named != role {
        // The same number would name an unrelated member.
        return Err(format!(
            "this command is only for {role}s; dfsctl node list shows their names"
        ));
    }
    let number = number.parse().ok().filter(|number| *number > 0);
    number.ok_or_else(|| format!("write its number, as in {role}/{example}"))
}

#[cfg(test)]
mod tests {
    use super::{Named, sequencer, unit};

    #[test]
    fn the_number_of_another_role_is_not_suggested() {
        assert!(unit("materializer/4").is_err_and(|it| it.contains("only for units")));
    }

    #[test]
    fn names_are_read_as_they_are_written() {
        for text in [
            "sequencer/2",
            "unit/3",
            "materializer/7",
            "node/7",
            "h:9010",
        ] {
            let named: Named = text.parse().expect("a name");
            assert_eq!(named.to_string(), text);
        }
        for bad in [
            "",
            "2",
            "sequencer",
            "sequencer/",
            "sequencer/x",
            "cook/1",
            "h:",
            "unit/-1",
        ] {
            assert!(bad.parse::<Named>().is_err(), "{bad}");
        }
        assert_eq!(sequencer("2"), Ok(2));
        assert_eq!(sequencer("sequencer/2"), Ok(2));
        assert!(unit("unit/3") == Ok(3) && unit("3") == Ok(3) && unit("sequencer/3").is_err());
        assert!(sequencer("unit/2").is_err() && sequencer("0").is_err());
    }
}

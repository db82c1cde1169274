//! How fresh a read without a moment must be, as users type it.
use serde::{Deserialize, Serialize};
use std::fmt::{self, Display, Formatter};
use std::str::FromStr;
use std::time::Duration;

/// How fresh a read without a moment must be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Consistency {
    #[default]
    Linearizable,
    Leased,
    AtLeast(u64),
    /// µs
    Bounded(u64),
}

impl FromStr for Consistency {
    type Err = String;

    fn from_str(text: &str) -> Result<Consistency, String> {
        let known = match text.split_once(':') {
            None if text == "leased" => Some(Consistency::Leased),
            None => (text == "linearizable").then_some(Consistency::Linearizable),
            Some(("at-least", lsn)) => lsn.parse().ok().map(Consistency::AtLeast),
            Some(("bounded", age)) => {
                let age = humantime::parse_duration(age).ok();
                let age_us = age.and_then(|age| u64::try_from(age.as_micros()).ok());
                age_us.map(Consistency::Bounded)
            }
            Some(_) => None,
        };
        known.ok_or_else(|| "write linearizable, at-least:1219, bounded:500ms or leased".into())
    }
}

impl TryFrom<String> for Consistency {
    type Error = String;

    fn try_from(text: String) -> Result<Consistency, String> {
        text.parse()
            .map_err(|known| format!("bad consistency `{text}`: {known}"))
    }
}

/// Prints the value as users type it.
impl Display for Consistency {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Consistency::Linearizable => f.write_str("linearizable"),
            Consistency::Leased => f.write_str("leased"),
            Consistency::AtLeast(lsn) => write!(f, "at-least:{lsn}"),
            Consistency::Bounded(us) => {
                let age = humantime::format_duration(Duration::from_micros(*us)).to_string();
                write!(f, "bounded:{}", age.replace(' ', ""))
            }
        }
    }
}

impl From<Consistency> for String {
    fn from(consistency: Consistency) -> String {
        consistency.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn modes_of_consistency() {
        assert_eq!("linearizable".parse(), Ok(Consistency::Linearizable));
        assert_eq!("at-least:7".parse(), Ok(Consistency::AtLeast(7)));
        assert_eq!("bounded:500ms".parse(), Ok(Consistency::Bounded(500_000)));
        for bad in [
            "",
            "stale",
            "at-least:",
            "at-least:x",
            "bounded:",
            "bounded:5",
        ] {
            assert!(bad.parse::<Consistency>().is_err(), "{bad}");
        }
        for typed in ["linearizable", "leased", "at-least:7", "bounded:1m500ms"] {
            let parsed: Consistency = typed.parse().expect("known");
            assert_eq!(parsed.to_string(), typed);
        }
    }
}

//! Reads the conditions of a statement, and compares them with the facts of a request.
use crate::document::texts;
use crate::pattern::{Pattern, Style};
use crate::request::{EXISTING_TAG, Judging, is_condition_key, normal_key};
use jiff::Timestamp;
use serde_json::Value;
use std::cmp::Ordering;
use std::net::IpAddr;

/// The keys that name a user.
const OF_USER: [&str; 3] = ["aws:principalarn", "aws:userid", "aws:username"];
/// A shorter prefix admits so many addresses that it counts as public, as in S3.
const PRIVATE_BITS_V4: u32 = 8;
const PRIVATE_BITS_V6: u32 = 32;

#[derive(Debug)]
struct Network {
    address: IpAddr,
    bits: u32,
}

#[derive(Clone, Copy, Debug)]
enum Scale {
    Number,
    Time,
}

/// The values of a condition. A fact has to match one of them.
#[derive(Debug)]
enum Test {
    Text(Vec<Pattern>),
    /// The fact must be in one of these orders to a value.
    Order(Scale, &'static [Ordering], Vec<f64>),
    Address(Vec<Network>),
    /// True matches a key without a value.
    Absence(Vec<bool>),
}

/// Says how many values of a key must match.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Quantity {
    Plain,
    All,
    Any,
}

#[derive(Debug)]
pub(crate) struct Condition {
    key: String,
    test: Test,
    is_negated: bool,
    quantity: Quantity,
    /// It holds if the key has no value.
    if_exists: bool,
}

impl Network {
    fn parse(text: &str) -> Option<Network> {
        let (address, bits) = match text.split_once('/') {
            Some((address, bits)) => (address, Some(bits.parse::<u32>().ok()?)),
            None => (text, None),
        };
        let address: IpAddr = address.parse().ok()?;
        let most = if address.is_ipv4() { 32 } else { 128 };
        let bits = bits.unwrap_or(most);
        (bits <= most).then_some(Network { address, bits })
    }

    fn contains(&self, other: IpAddr) -> bool {
        let common = match (self.address, other) {
            (IpAddr::V4(own), IpAddr::V4(it)) => (own.to_bits() ^ it.to_bits()).leading_zeros(),
            (IpAddr::V6(own), IpAddr::V6(it)) => (own.to_bits() ^ it.to_bits()).leading_zeros(),
            _ => return false,
        };
        common >= self.bits
    }

    fn is_narrow(&self) -> bool {
        match self.address {
            IpAddr::V4(_) => self.bits >= PRIVATE_BITS_V4,
            IpAddr::V6(_) => self.bits >= PRIVATE_BITS_V6,
        }
    }
}

impl Scale {
    /// A time is in seconds since 1970, or as in RFC 3339, or a date.
    fn read(self, text: &str) -> Option<f64> {
        let number = text.parse::<f64>().ok().filter(|it| it.is_finite());
        if number.is_some() || matches!(self, Scale::Number) {
            return number;
        }
        let time = text.parse::<Timestamp>();
        let time = time.or_else(|_| format!("{text}T00:00:00Z").parse::<Timestamp>());
        time.ok().map(|time| time.as_second() as f64)
    }
}

fn truth(text: &str) -> Option<bool> {
    text.to_ascii_lowercase().parse().ok()
}

/// Reads all values, or names the first that is not `kind`.
fn each<T>(
    values: &[String],
    kind: &str,
    read: impl Fn(&str) -> Option<T>,
) -> Result<Vec<T>, String> {
    let one = |text: &String| read(text).ok_or_else(|| format!("`{text}` is not {kind}"));
    values.iter().map(one).collect()
}

/// `operator` has neither a `Not`, nor a prefix or a suffix. Returns `None` if there is no such operator.
fn test_of(operator: &str, values: &[String]) -> Result<Option<Test>, String> {
    let patterns = |style: Style| {
        let all = values.iter().map(|text| Pattern::parse(text, style));
        all.collect::<Result<Vec<_>, _>>().map(Test::Text)
    };
    let test = match operator {
        "StringEquals" => patterns(Style::Exact)?,
        "StringEqualsIgnoreCase" => patterns(Style::AnyCase)?,
        "StringLike" | "ArnEquals" | "ArnLike" => patterns(Style::Wildcards)?,
        "Bool" => {
            each(values, "true or false", truth)?;
            patterns(Style::AnyCase)?
        }
        "Null" => Test::Absence(each(values, "true or false", truth)?),
        "IpAddress" => Test::Address(each(values, "an address or a network", Network::parse)?),
        _ => return order_of(operator, values),
    };
    Ok(Some(test))
}

fn order_of(operator: &str, values: &[String]) -> Result<Option<Test>, String> {
    let (scale, kind, relation) = match operator.strip_prefix("Numeric") {
        Some(relation) => (Scale::Number, "a number", Some(relation)),
        None => (Scale::Time, "a time", operator.strip_prefix("Date")),
    };
    let orders: &'static [Ordering] = match relation {
        Some("Equals") => &[Ordering::Equal],
        Some("LessThan") => &[Ordering::Less],
        Some("LessThanEquals") => &[Ordering::Less, Ordering::Equal],
        Some("GreaterThan") => &[Ordering::Greater],
        Some("GreaterThanEquals") => &[Ordering::Greater, Ordering::Equal],
        _ => return Ok(None),
    };
    let values = each(values, kind, |text| scale.read(text))?;
    Ok(Some(Test::Order(scale, orders, values)))
}

impl Condition {
    /// Reads the element `Condition` of a statement.
    pub(crate) fn parse_all(element: &Value) -> Result<Vec<Condition>, String> {
        let shape = "Condition must have the form {OPERATOR: {KEY: VALUES}}";
        let mut conditions = Vec::new();
        for (operator, keys) in element.as_object().ok_or(shape)? {
            for (key, values) in keys.as_object().filter(|it| !it.is_empty()).ok_or(shape)? {
                conditions.push(Condition::parse(operator, key, &texts(key, values)?)?);
            }
        }
        Ok(conditions)
    }

    fn parse(operator: &str, key: &str, values: &[String]) -> Result<Condition, String> {
        // A key without values would make a denial useless, and nobody would notice.
        if !is_condition_key(key) {
            return Err(format!("the condition key `{key}` is not supported"));
        }
        let (quantity, name) = match operator.split_once(':') {
            Some(("ForAllValues", name)) => (Quantity::All, name),
            Some(("ForAnyValue", name)) => (Quantity::Any, name),
            _ => (Quantity::Plain, operator),
        };
        let bare = name.strip_suffix("IfExists").unwrap_or(name);
        let positive = (bare.replace("NotEquals", "Equals"))
            .replace("NotLike", "Like")
            .replace("NotIp", "Ip");
        let test = test_of(&positive, values)?;
        let test = test.filter(|_| positive != "Null" || operator == "Null");
        Ok(Condition {
            key: normal_key(key),
            test: test.ok_or_else(|| format!("the operator `{operator}` is not supported"))?,
            is_negated: positive != bare,
            quantity,
            if_exists: bare != name,
        })
    }

    fn accepts(&self, fact: &str, judging: &Judging<'_>) -> bool {
        let matches = match &self.test {
            Test::Text(patterns) => patterns.iter().any(|it| it.matches(fact, judging)),
            Test::Order(scale, orders, values) => scale.read(fact).is_some_and(|fact| {
                let mut found = values.iter().filter_map(|value| fact.partial_cmp(value));
                found.any(|order| orders.contains(&order))
            }),
            Test::Address(networks) => (fact.parse::<IpAddr>())
                .is_ok_and(|address| networks.iter().any(|it| it.contains(address))),
            Test::Absence(wanted) => wanted.contains(&false),
        };
        matches != self.is_negated
    }

    pub(crate) fn holds(&self, judging: &Judging<'_>) -> bool {
        let needs_all = match self.quantity {
            Quantity::Plain => self.is_negated,
            quantity => quantity == Quantity::All,
        };
        let mut facts = judging.request.facts.values(&self.key).peekable();
        if facts.peek().is_none() {
            return match &self.test {
                Test::Absence(wanted) => wanted.contains(&true),
                _ => self.if_exists || needs_all,
            };
        }
        match needs_all {
            true => facts.all(|fact| self.accepts(fact, judging)),
            false => facts.any(|fact| self.accepts(fact, judging)),
        }
    }

    /// Returns true if it holds only for some fixed users or networks.
    pub(crate) fn excludes_public(&self) -> bool {
        let is_fixed = match &self.test {
            Test::Text(patterns) => {
                OF_USER.contains(&self.key.as_str()) && patterns.iter().all(Pattern::is_fixed)
            }
            Test::Address(networks) => {
                self.key == "aws:sourceip" && networks.iter().all(Network::is_narrow)
            }
            Test::Order(..) | Test::Absence(_) => false,
        };
        is_fixed && !self.is_negated && !self.if_exists && self.quantity != Quantity::All
    }

    pub(crate) fn reads_tags(&self) -> bool {
        self.key.starts_with(EXISTING_TAG)
    }
}

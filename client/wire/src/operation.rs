//! Writes and reads the id of an operation, such as `1204-9f3a07c2` (FOLD-U1).
use crate::v1::OperationId;
use std::fmt;
use std::str::FromStr;

impl fmt::Display for OperationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:08x}", self.after_lsn, self.nonce)
    }
}

impl FromStr for OperationId {
    type Err = String;

    fn from_str(text: &str) -> Result<OperationId, String> {
        let id = text.split_once('-').and_then(|(lsn, nonce)| {
            Some(OperationId {
                after_lsn: lsn.parse().ok()?,
                nonce: u32::from_str_radix(nonce, 16).ok()?,
            })
        });
        // A text that was cut off must not name another operation.
        id.filter(|id| id.to_string().eq_ignore_ascii_case(text))
            .ok_or_else(|| format!("`{text}` is not the id of an operation, such as 12-9f3a07c2"))
    }
}

#[cfg(test)]
mod tests {
    use super::OperationId;

    #[test]
    fn only_a_whole_id_is_read() {
        let id = OperationId {
            after_lsn: 12,
            nonce: 0xab,
        };
        assert_eq!(id.to_string(), "12-000000ab");
        assert_eq!("12-000000ab".parse(), Ok(id));
        for text in [
            "",
            "12",
            "12-ab",
            "-000000ab",
            "12-000000abc",
            "12-0000000x",
        ] {
            assert!(text.parse::<OperationId>().is_err(), "{text}");
        }
    }
}

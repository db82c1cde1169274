//! `-getfattr`, `-setfattr`: show and set extended attributes, as text, hexadecimal or Base64.
use super::words::Words;
use super::{Complaint, Path, ShellResult, action, print, resolve};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use dfs_cli::call::Call;
use dfs_cli::quote;
use dfs_env::hex;
use dfs_fs::{Code, Entry, v1};
use std::ffi::OsString;
use std::os::unix::ffi::{OsStrExt, OsStringExt};

/// The namespaces of HDFS. Only the first one can be stored here.
const NAME_SPACES: [&[u8]; 5] = [b"user.", b"trusted.", b"security.", b"system.", b"raw."];

/// The encoding of a printed value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Encoding {
    Text,
    Hex,
    Base64,
}

impl Encoding {
    fn parse(name: Option<OsString>) -> ShellResult<Encoding> {
        let name = name.unwrap_or_else(|| "text".into());
        match name.to_ascii_lowercase().to_str() {
            Some("text") => Ok(Encoding::Text),
            Some("hex") => Ok(Encoding::Hex),
            Some("base64") => Ok(Encoding::Base64),
            _ => {
                let shown = quote::shown(name.as_bytes());
                let why = format!("{shown} is not an encoding: write text, hex or base64");
                Err(Complaint::usage(why))
            }
        }
    }

    /// Returns `user.origin="camera"`, or only the name if the value is empty.
    fn line(self, xattr: &v1::Xattr) -> String {
        let name = String::from_utf8_lossy(&xattr.name);
        let value = match self {
            _ if xattr.value.is_empty() => return name.into_owned(),
            Encoding::Text => format!("\"{}\"", String::from_utf8_lossy(&xattr.value)),
            Encoding::Hex => format!("0x{}", hex::encode(&xattr.value)),
            Encoding::Base64 => format!("0s{}", STANDARD.encode(&xattr.value)),
        };
        format!("{name}={value}")
    }
}

/// Decodes a value that was written in any of these encodings, or as plain text.
fn value_of(written: &[u8]) -> ShellResult<Vec<u8>> {
    let wrong = || Complaint::of(format!("cannot decode {}", quote::shown(written)));
    match written {
        [b'"', text @ .., b'"'] => Ok(text.to_vec()),
        [b'0', b'x' | b'X', digits @ ..] => hex::decode(digits).ok_or_else(wrong),
        [b'0', b's' | b'S', digits @ ..] => STANDARD.decode(digits).map_err(|_| wrong()),
        text => Ok(text.to_vec()),
    }
}

/// # Errors
/// If the name has no namespace, which HDFS does not accept either.
fn name_of(name: OsString) -> ShellResult<Vec<u8>> {
    let name = name.into_vec();
    if NAME_SPACES.iter().any(|space| name.starts_with(space)) {
        return Ok(name);
    }
    let why =
        "An XAttr name must be prefixed with user/trusted/security/system/raw, followed by a '.'";
    Err(Complaint::usage(why.into()))
}

pub(super) async fn get(call: &Call, mut words: Words) -> ShellResult {
    let name = words.option_with_argument("n")?;
    let encoding = Encoding::parse(words.option_with_argument("e")?)?;
    let options = words.options(&["d", "R"])?;
    let has = |option: &str| options.iter().any(|o| o == option);
    let name = match (name, has("d")) {
        (_, true) => None,
        (Some(name), false) => Some(name_of(name)?),
        (None, false) => {
            let why = "Must specify '-n name' or '-d' option.";
            return Err(Complaint::usage(why.into()));
        }
    };
    let (name, recursive, paths) = (&name, has("R"), [words.path()?]);
    let show = |path: Path, _: Entry| async move {
        let place = &path.place;
        let seen = place.fs.stat_with_xattrs(&place.at, place.when).await;
        let mut xattrs = seen.map_err(path.refused())?.value.xattrs;
        print(call, &format!("# file: {}", path.shown))?;
        if let Some(name) = name {
            xattrs.retain(|xattr| xattr.name == *name);
            if xattrs.is_empty() {
                let why = "At least one of the attributes provided was not found.";
                return Err(Complaint::of(why.into()));
            }
        }
        let mut lines = xattrs.iter().map(|xattr| encoding.line(xattr));
        lines.try_for_each(|line| print(call, &line))
    };
    resolve::each(call, "getfattr", &paths, |path| {
        resolve::below(call, "getfattr", path, recursive, show)
    })
    .await
}

pub(super) async fn set(call: &Call, mut words: Words) -> ShellResult {
    let name = words.option_with_argument("n")?;
    let value = words.option_with_argument("v")?.unwrap_or_default();
    let gone = words.option_with_argument("x")?;
    words.options(&[])?;
    let (set, remove) = match (name, gone) {
        (Some(name), None) => {
            let (name, value) = (name_of(name)?.into(), value_of(value.as_bytes())?.into());
            (vec![v1::Xattr { name, value }], Vec::new())
        }
        (None, Some(name)) => (Vec::new(), vec![name_of(name)?.into()]),
        (None, None) => {
            let why = "Must specify '-n name' or '-x name' option.";
            return Err(Complaint::usage(why.into()));
        }
        (Some(_), Some(_)) => {
            let why = "Can not specify both '-n name' and '-x name' option.";
            return Err(Complaint::usage(why.into()));
        }
    };
    let (set, remove, paths) = (&set, &remove, [words.path()?]);
    resolve::each(call, "setfattr", &paths, |path| async move {
        path.stat().await?; // a missing file must not be reported as a missing attribute
        let (fs, at) = (&path.place.fs, &path.place.at);
        let set = async {
            match fs.set_xattrs(at, set.clone(), remove.clone()).await {
                Err(refusal) if refusal.code() == Code::NotFound => {
                    let why = "No matching attributes found for remove operation";
                    Err(Complaint::of(why.into()))
                }
                done => done.map(drop).map_err(path.refused()),
            }
        };
        let changed = format!("changed the attributes of {}", path.shown);
        action::carry_out(call, &path.place, changed, set).await
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_read_as_they_are_written() {
        let value = &b"a\"\xc3\xa9"[..];
        let xattr = v1::Xattr {
            name: "user.a".into(),
            value: value.to_vec().into(),
        };
        for (encoding, line) in [
            (Encoding::Text, "user.a=\"a\"é\""),
            (Encoding::Hex, "user.a=0x6122c3a9"),
            (Encoding::Base64, "user.a=0sYSLDqQ=="),
        ] {
            assert_eq!(encoding.line(&xattr), line);
            let (_, written) = line.split_once('=').expect("a value");
            assert_eq!(value_of(written.as_bytes()).ok().as_deref(), Some(value));
        }
        assert_eq!(value_of(b"plain").ok(), Some(b"plain".to_vec()));
        for wrong in ["0x1", "0xzz", "0s*"] {
            assert!(value_of(wrong.as_bytes()).is_err(), "{wrong}");
        }
    }
}

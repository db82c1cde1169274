//! Finds the credentials of a command: in its flags, in variables, or in its profile.
use super::profile::Profile;
use super::tls::CERTIFICATE;
use crate::failure::{Failure, Outcome};
use dfs_env::given::{expanded, text_variable, variable};
use dfs_env::text;
use dfs_rpc::credentials::Credentials;
use serde::{Deserialize, Serialize};
use std::fmt::{self, Debug, Formatter};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

const ACCESS_KEY: &str = "DFSCTL_ACCESS_KEY";
const SECRET_KEY: &str = "DFSCTL_SECRET_KEY";
const TOKEN: &str = "DFSCTL_TOKEN";
/// More than any server accepts. It keeps a wrong file from being read whole.
const SECRET_BYTES_MAX: u64 = 16 << 10;

/// A secret in a profile. `Debug` does not print it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Hidden(String);

impl Debug for Hidden {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("hidden")
    }
}

// The flags that store credentials in a profile. They take files, because other users can see a command line. This is
// no doc comment, because clap would show it as the help of the command.
#[derive(clap::Args, Debug)]
pub struct CredentialFlags {
    /// Sign in with this access key, and store it in the profile
    #[arg(long, value_name = "ID", requires = "secret_key_file")]
    access_key: Option<String>,
    /// The file with the secret of the access key; - is standard input
    #[arg(long, value_name = "FILE", requires = "access_key")]
    secret_key_file: Option<PathBuf>,
    /// Sign in with the token in this file, and store it in the profile; - is standard input
    #[arg(long, value_name = "FILE", conflicts_with = "access_key")]
    token_file: Option<PathBuf>,
}

impl CredentialFlags {
    /// Reads the files, and puts the credentials into a new profile.
    pub fn store_in(self, profile: &mut Profile) -> Outcome {
        profile.access_key = self.access_key;
        profile.secret_key = self.secret_key_file.as_deref().map(read).transpose()?;
        profile.token = self.token_file.as_deref().map(read).transpose()?;
        Ok(())
    }
}

fn read(path: &Path) -> Outcome<Hidden> {
    let mut bytes = Vec::new();
    let done = match path == Path::new("-") {
        true => io::stdin().take(SECRET_BYTES_MAX).read_to_end(&mut bytes),
        false => std::fs::File::open(expanded(path))
            .and_then(|file| file.take(SECRET_BYTES_MAX).read_to_end(&mut bytes)),
    };
    done.map_err(|error| Failure::local("read", path, &error))?;
    // The decoder's own reason shows a byte, which may belong to the secret.
    let text = text::decode(&bytes).map_err(|_| {
        let what = format!("cannot use {}", path.display());
        Failure::usage(what, "it is neither UTF-8 nor UTF-16", text::SAVE_AS_UTF_8)
    })?;
    let secret = text.trim();
    if secret.is_empty() || !secret.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(Failure::usage(
            format!("cannot use {}", path.display()),
            "it does not contain exactly one word",
            "Put only the secret or the token into it",
        ));
    }
    Ok(Hidden(secret.to_owned()))
}

impl Profile {
    /// Names the credentials without their secrets; `None` if there are none.
    pub fn signs_in_with(&self) -> Option<String> {
        let key = self.access_key.as_ref();
        let key = key.map(|id| format!("access key {id}"));
        key.or_else(|| self.token.as_ref().map(|_| "token".to_owned()))
    }

    /// Takes the credentials of the profile that this one replaces, unless it has its own or names another cluster.
    pub fn keep_credentials_of(&mut self, before: &Profile) {
        let ids = [&self.cluster_id, &before.cluster_id];
        let is_same = ids[0] == ids[1] || ids.iter().any(|id| id.is_empty());
        // Another CA stands for other servers, which must not get the secret.
        let is_trusted =
            self.tls.ca.is_none() || before.tls.ca.is_none() || self.tls.ca == before.tls.ca;
        // A key or a token would have priority over a new certificate.
        let has_own = self.signs_in_with().is_some() || self.tls.certificate.is_some();
        if is_same && is_trusted && !has_own {
            self.access_key = before.access_key.clone();
            self.secret_key = before.secret_key.clone();
            self.token = before.token.clone();
        }
    }

    /// Returns the credentials in the variables, or else those of this profile.
    pub fn credentials(&self) -> Outcome<Option<Credentials>> {
        let names = [ACCESS_KEY, SECRET_KEY, TOKEN];
        let values = names.map(|name| text_variable(name).map(|it| it.trim().to_owned()));
        // The key of the profile would have priority over the certificate, and may belong to another user.
        if values.iter().any(Option::is_some) || variable(CERTIFICATE).is_some() {
            return chosen(values, names);
        }
        let shown = |secret: &Option<Hidden>| secret.as_ref().map(|it| it.0.clone());
        let values = [
            self.access_key.clone(),
            shown(&self.secret_key),
            shown(&self.token),
        ];
        chosen(values, ["access_key", "secret_key", "token"])
    }
}

/// Both arrays list the access key, its secret, and the token.
fn chosen(values: [Option<String>; 3], names: [&str; 3]) -> Outcome<Option<Credentials>> {
    let [key_name, secret_name, token_name] = names;
    let why = match values {
        [None, None, token] => return Ok(token.map(Credentials::Token)),
        [Some(id), Some(secret), None] => return Ok(Some(Credentials::AccessKey { id, secret })),
        [_, _, Some(_)] => format!("both an access key and {token_name} are set"),
        [Some(_), None, None] => format!("{key_name} is set, but {secret_name} is not"),
        [None, Some(_), None] => format!("{secret_name} is set, but {key_name} is not"),
    };
    let advice = format!("Set either {key_name} and {secret_name}, or {token_name}");
    Err(Failure::usage("cannot sign in", why, advice))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_a_whole_key_or_a_token() {
        let of = |values: [Option<&str>; 3]| {
            let values = values.map(|value| value.map(str::to_owned));
            chosen(values, ["K", "S", "T"]).map_err(|failure| failure.why)
        };
        assert_eq!(of([None, None, None]), Ok(None));
        let token = Credentials::Token("t".into());
        assert_eq!(of([None, None, Some("t")]), Ok(Some(token)));
        assert!(of([Some("k"), Some("s"), None]).is_ok_and(|key| key.is_some()));
        let half = of([Some("k"), None, None]);
        assert_eq!(half, Err("K is set, but S is not".to_owned()));
        assert!(of([Some("k"), Some("s"), Some("t")]).is_err());
    }

    #[test]
    fn a_profile_hides_its_secret_and_keeps_it_for_the_same_cluster() {
        let text = "sequencers = []\ncluster_id = 'aa'\naccess_key = 'K'\nsecret_key = 'planted'";
        let before: Profile = toml::from_str(text).expect("a profile");
        assert!(!format!("{before:?}").contains("planted"));
        for (cluster_id, is_kept) in [("aa", true), ("", true), ("bb", false)] {
            let mut next = Profile {
                cluster_id: cluster_id.into(),
                ..Profile::default()
            };
            next.keep_credentials_of(&before);
            assert_eq!(
                next.secret_key == before.secret_key,
                is_kept,
                "{cluster_id}"
            );
        }
    }

    #[test]
    fn a_token_is_not_kept_with_another_ca_or_a_certificate() {
        let parsed = |more: &str| -> Profile {
            toml::from_str(&format!("sequencers = []\n{more}")).expect("a profile")
        };
        let before = parsed("token = 't'\ntls.ca = '/a'");
        for (more, is_kept) in [
            ("", true),
            ("tls.ca = '/a'", true),
            ("tls.ca = '/b'", false),
            ("tls.ca = '/a'\ntls.certificate = '/c'", false),
        ] {
            let mut next = parsed(more);
            next.keep_credentials_of(&before);
            assert_eq!(next.token.is_some(), is_kept, "{more}");
        }
    }

    #[test]
    fn a_secret_is_one_word_in_utf_8_or_utf_16() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("secret");
        let of = |bytes: &[u8]| {
            std::fs::write(&path, bytes).expect("written");
            read(&path).map(|it| it.0).map_err(|failure| failure.why)
        };
        let marked = "\u{feff}word\r\n";
        let wide: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(of(marked.as_bytes()), Ok("word".to_owned()));
        assert_eq!(of(&wide), Ok("word".to_owned()));
        assert!(of(b"two\r\nwords").is_err());
        let binary = of(b"w\xfcrd");
        assert_eq!(binary, Err("it is neither UTF-8 nor UTF-16".to_owned()));
    }
}

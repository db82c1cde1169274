//! The directory `security` of a process, with its certificate, the CA and the secret of the cluster. All calls block.
use super::described::fingerprint_of_pem;
use super::token::Redemption;
use super::{Authority, CertificateFiles, JoinToken, SigningRequest, Validity};
use dfs_env::hex;
use dfs_keys::Secret;
use dfs_wire::{Code, Refusal, v1};
use parking_lot::Mutex;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

const CA: &str = "ca.pem";
const CA_KEY: &str = "ca-key.pem";
/// The certificate of the process, that of the CA, and the key of the process. One file, so that they always match.
const MEMBER: &str = "member.pem";
const SECRET: &str = "secret";
/// Names the process in the tokens that it issues.
const ID: &str = "id";
/// The address of the process at its last start.
const ADDRESS: &str = "address";
const USED_TOKENS: &str = "used-tokens";
/// The key with which the process is joining.
const JOINING_KEY: &str = "joining-key.pem";
/// Ends the name of a file while it is written. No file of a user has such a name.
const DRAFT: &str = ".dfs-draft";

/// The keys and certificates of a member. A text is empty if the member lacks it.
#[derive(Clone, Default)]
pub(super) struct Held {
    pub(super) ca: String,
    pub(super) ca_key: String,
    /// The own certificate and its key.
    pub(super) own: String,
    pub(super) secret: Option<Secret>,
}

impl Held {
    pub(super) fn authority(&self) -> Option<Authority> {
        (!self.ca.is_empty() && !self.ca_key.is_empty()).then(|| Authority {
            certificate: self.ca.clone(),
            key: self.ca_key.clone(),
        })
    }
}

pub struct SecurityDirectory {
    path: PathBuf,
    /// A write goes on even if its caller has given up, so the next one has to wait here.
    writing: Mutex<()>,
}

pub(super) fn unusable(path: &Path, error: &io::Error) -> Refusal {
    let (code, advice) = match error.kind() {
        io::ErrorKind::NotFound => (Code::NotFound, "Check the path"),
        io::ErrorKind::PermissionDenied => (Code::Denied, "Run this as the owner of the file"),
        _ => (Code::State, "Fix this cause, and try again"),
    };
    Refusal::new(code, path.display().to_string(), error.to_string()).advice(advice)
}

/// Replaces a file durably and in one step. Only its owner can read it.
pub fn write_private(path: &Path, text: &str) -> io::Result<()> {
    let mut draft = path.as_os_str().to_owned();
    draft.push(DRAFT);
    let _ = fs::remove_file(&draft); // a crash may have left one
    let mut options = File::options();
    let mut file = options
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&draft)?;
    let written = file.write_all(text.as_bytes());
    let synced = written.and_then(|()| file.sync_all());
    if let Err(error) = synced.and_then(|()| fs::rename(&draft, path)) {
        let _ = fs::remove_file(&draft); // it may have a key
        return Err(error);
    }
    sync_parent(path)
}

fn sync_parent(path: &Path) -> io::Result<()> {
    let parent = path.parent().filter(|it| !it.as_os_str().is_empty());
    File::open(parent.unwrap_or(Path::new(".")))?.sync_all()
}

impl SecurityDirectory {
    /// The name of the directory in the data directory.
    pub const NAME: &str = "security";

    /// `data` is the data directory of a process. Nothing is created before it is needed.
    pub fn of(data: &Path) -> SecurityDirectory {
        SecurityDirectory {
            path: data.join(Self::NAME),
            writing: Mutex::default(),
        }
    }

    /// The files with which a command can act as this member.
    pub fn files(&self) -> CertificateFiles {
        CertificateFiles {
            ca: self.path.join(CA),
            certificate: Some(self.path.join(MEMBER)),
            key: None,
        }
    }

    /// Returns the existing files that a member has written. Without a secret there are none, because a `ca.pem` may
    /// be the user's. The secret comes last, so that an interrupted removal can be repeated.
    pub fn own_files(&self) -> Vec<PathBuf> {
        let is_member = self.path.join(SECRET).is_file();
        [
            MEMBER,
            CA,
            CA_KEY,
            ID,
            ADDRESS,
            USED_TOKENS,
            JOINING_KEY,
            SECRET,
        ]
        .into_iter()
        .flat_map(|name| [DRAFT, ""].map(|end| self.path.join(format!("{name}{end}"))))
        .filter(|path| is_member && path.is_file())
        .collect()
    }

    /// Returns the address of the process.
    ///
    /// # Errors
    /// If the process has no certificate of the cluster's own CA.
    pub fn address(&self) -> Result<String, Refusal> {
        let address = self.read(ADDRESS)?;
        if address.is_empty() || self.read(MEMBER)?.is_empty() {
            let why = "it has no certificate of the cluster's own CA";
            let what = self.path.display().to_string();
            let advice = "Name the data directory of a sequencer of a cluster that uses TLS";
            return Err(Refusal::new(Code::NotFound, what, why).advice(advice));
        }
        Ok(address)
    }

    /// Issues a token that the process of this directory redeems. Nothing is written.
    ///
    /// # Errors
    /// If the process does not have the key of the CA.
    pub fn join_token(&self, validity: Validity) -> Result<v1::IssuedJoinToken, Refusal> {
        validity.check()?;
        let (address, held) = (self.address()?, self.load()?);
        let (Some(secret), Some(_)) = (&held.secret, held.authority()) else {
            return Err(cannot_sign());
        };
        let body = v1::JoinTokenBody {
            address,
            issuer: self.id()?,
            ca_fingerprint: fingerprint_of_pem(&held.ca).into(),
            expires_us: validity.expires_us(),
            nonce: Secret::random().expose()[..16].to_vec().into(),
        };
        Ok(v1::IssuedJoinToken {
            token: JoinToken::signed(&body, secret).expose().to_owned(),
            expires_us: body.expires_us,
        })
    }

    /// Gives a sequencer that replaces all others the secret and the CA from the directories of other members. It signs
    /// its own certificate when it starts. Nothing is written if the cluster has no TLS.
    ///
    /// # Errors
    /// If the sequencer needs a certificate, and no directory has the key of the CA.
    pub fn inherit(&self, members: &[SecurityDirectory]) -> Result<(), Refusal> {
        let _writing = self.writing.lock();
        let own = self.load()?;
        let is_new = own.secret.is_none();
        let found = members.iter().map(SecurityDirectory::load);
        let mut found = found.collect::<Result<Vec<Held>, Refusal>>()?;
        found.retain(|held| held.secret.is_some() && (is_new || held.ca == own.ca));
        let Some(best) = found.iter().max_by_key(|held| held.authority().is_some()) else {
            return Ok(());
        };
        if best.authority().is_some() {
            self.write(CA_KEY, &best.ca_key)?;
            self.write(CA, &best.ca)?;
        } else if is_new && !best.ca.is_empty() {
            let what = self.path.display().to_string();
            let why = "the cluster uses TLS, and none of the directories has the key of its CA";
            let advice = "Copy the directory `security` of a lost sequencer to this path, and run this again. If there \
                          is none, copy that of another member; then no certificate can be renewed";
            return Err(Refusal::new(Code::NotFound, what, why).advice(advice));
        }
        match is_new {
            true => self.write_secret(best),
            false => Ok(()),
        }
    }

    pub(super) fn id(&self) -> Result<String, Refusal> {
        self.read(ID)
    }

    pub(super) fn load(&self) -> Result<Held, Refusal> {
        let text = self.read(SECRET)?;
        let secret = hex::decode(text.trim()).and_then(|bytes| Secret::from_slice(&bytes));
        if secret.is_none() && !text.is_empty() {
            let what = self.path.join(SECRET).display().to_string();
            let advice = "Copy this file from another member of the cluster";
            return Err(Refusal::new(Code::Corrupt, what, "it is damaged").advice(advice));
        }
        Ok(Held {
            ca: self.read(CA)?,
            ca_key: self.read(CA_KEY)?,
            own: self.read(MEMBER)?,
            secret,
        })
    }

    /// Writes the own certificate last. After a crash it is missing, or everything that it needs is there.
    pub(super) fn keep(&self, held: &Held, address: &str) -> Result<(), Refusal> {
        let _writing = self.writing.lock();
        if self.read(CA)? != held.ca {
            self.write(MEMBER, "")?;
            self.write(CA, "")?;
        }
        if self.id()?.is_empty() {
            self.write(ID, &hex::encode(&Secret::random().expose()[..8]))?;
        }
        self.write_secret(held)?;
        self.write(CA_KEY, &held.ca_key)?;
        self.write(CA, &held.ca)?;
        self.write(ADDRESS, address)?;
        self.write(MEMBER, &held.own)?;
        self.write(JOINING_KEY, "")
    }

    /// With an external CA, nothing else is stored here.
    pub(super) fn keep_secret(&self, held: &Held) -> Result<(), Refusal> {
        let _writing = self.writing.lock();
        self.write_secret(held)
    }

    /// Returns the same key until the process has joined, because a token is only accepted again for the same key.
    pub(super) fn joining_request(&self) -> Result<SigningRequest, Refusal> {
        let _writing = self.writing.lock();
        let kept = self.read(JOINING_KEY)?;
        if !kept.is_empty() {
            return SigningRequest::of_key(kept);
        }
        let request = SigningRequest::new()?;
        self.write(JOINING_KEY, request.key())?;
        Ok(request)
    }

    pub(super) fn note(&self, redemption: &Redemption) -> Result<(), Refusal> {
        let _writing = self.writing.lock();
        self.write(USED_TOKENS, &redemption.added_to(&self.read(USED_TOKENS)?)?)
    }

    fn write_secret(&self, held: &Held) -> Result<(), Refusal> {
        match &held.secret {
            Some(secret) => self.write(SECRET, &hex::encode(secret.expose())),
            None => Ok(()),
        }
    }

    /// A missing file counts as empty.
    fn read(&self, name: &str) -> Result<String, Refusal> {
        let path = self.path.join(name);
        match fs::read_to_string(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
            read => read.map_err(|error| unusable(&path, &error)),
        }
    }

    /// An empty text removes the file. An unchanged one is not written, so that a process also starts on a full disk.
    fn write(&self, name: &str, text: &str) -> Result<(), Refusal> {
        if self.read(name)? == text {
            return Ok(());
        }
        let path = self.path.join(name);
        let written = match text.is_empty() {
            true => fs::remove_file(&path).and_then(|()| sync_parent(&path)),
            false => self.create().and_then(|()| write_private(&path, text)),
        };
        written.map_err(|error| unusable(&path, &error))
    }

    fn create(&self) -> io::Result<()> {
        let mut builder = DirBuilder::new();
        builder.recursive(true).mode(0o700).create(&self.path)?;
        sync_parent(&self.path)
    }
}

pub(super) fn cannot_sign() -> Refusal {
    let why = "this process does not have the key of the CA";
    Refusal::new(Code::State, "cannot issue a certificate", why)
        .advice("Ask a sequencer; dfsctl cert list shows which members have the key")
}

#[cfg(test)]
mod tests {
    use super::{fs, write_private};

    #[test]
    fn a_write_removes_no_other_file_and_leaves_no_draft() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        fs::write(at("a.pem.new"), "mine").unwrap();
        write_private(&at("a.pem"), "key").unwrap();
        assert_eq!(fs::read_to_string(at("a.pem.new")).unwrap(), "mine");
        fs::create_dir(at("directory")).unwrap();
        assert!(write_private(&at("directory"), "key").is_err());
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 3);
    }
}

//! Finds the mounts of this machine, and asks their keepers. Nothing here waits for the process that serves a mount.
use crate::call::Call;
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use serde_json::Value;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

/// A keeper answers from its memory.
const ANSWERS_WITHIN: Duration = Duration::from_secs(5);
/// An answer lists at most 64 calls.
const ANSWER_BYTES_MAX: u64 = 1 << 20;

/// A request to a keeper is one byte. The answer to each is the state of the mount, as JSON.
#[derive(Clone, Copy, Debug)]
#[repr(u8)]
pub enum Request {
    State = b's',
    /// Starts a new mount process, once the present one has stored its unsaved bytes.
    Replace = b'r',
}

/// The connection between the kernel and the processes of a mount.
#[derive(Clone, Copy, Debug)]
pub struct Connection {
    pub number: u32,
    /// The user who has made the mount.
    pub owner: u32,
}

impl Connection {
    pub fn of(directory: &Path) -> Option<Connection> {
        let mounts = std::fs::read("/proc/self/mountinfo").ok()?;
        let mut lines = mounts.split(|byte| *byte == b'\n').rev();
        let fields = lines.find_map(|line| {
            let fields: Vec<&[u8]> = line.split(|byte| *byte == b' ').collect();
            (fields.len() > 4 && fields[4] == escaped(directory)).then_some(fields)
        })?;
        let number = std::str::from_utf8(fields[2]).ok()?.strip_prefix("0:")?;
        let mut options = std::str::from_utf8(fields.last()?).ok()?.split(',');
        let owner = options.find_map(|option| option.strip_prefix("user_id="))?;
        Some(Connection {
            number: number.parse().ok()?,
            owner: owner.parse().ok()?,
        })
    }

    /// Returns the name of the abstract socket of its keeper.
    pub fn socket(self) -> String {
        format!("\0dfs-mount-{}", self.number)
    }
}

/// Returns the absolute path of a mount of dfs. `what` begins the message if there is none.
pub fn find(directory: &Path, what: &str) -> Outcome<PathBuf> {
    let advice = "findmnt -t fuse.dfs lists all mounts";
    let missing = || Failure::new(Exit::NotFound, what, "it is no mount of dfs", advice);
    mounted_at(directory).ok_or_else(missing)
}

/// Does the same for any path in a mount. It looks the path up only as a last resort, because the mount may hang.
pub fn find_above(path: &Path, what: &str) -> Outcome<PathBuf> {
    let written = std::path::absolute(path).unwrap_or_default();
    let absolute: PathBuf = written.components().collect(); // without a slash at its end
    // A `..` has no name, and may lead out of a mount.
    let mut above = absolute
        .ancestors()
        .take_while(|it| it.file_name().is_some());
    let nearest = above.find(|it| is_mount(it)).unwrap_or(path);
    find(nearest, what)
}

/// Looks only at the table of the kernel.
fn is_mount(path: &Path) -> bool {
    let mounts = std::fs::read("/proc/self/mounts").unwrap_or_default();
    let mut lines = mounts.split(|byte| *byte == b'\n').rev();
    let top = lines.find_map(|line| {
        let fields: Vec<&[u8]> = line.split(|byte| *byte == b' ').collect();
        (fields.len() > 2 && fields[1] == escaped(path)).then(|| fields[2] == b"fuse.dfs")
    });
    top == Some(true)
}

/// Returns the absolute path if dfs is mounted there. The directory itself is not touched first, because its process may hang.
pub fn mounted_at(directory: &Path) -> Option<PathBuf> {
    let absolute = std::path::absolute(directory).ok()?;
    let in_parent = absolute.parent().zip(absolute.file_name());
    let in_parent = in_parent.and_then(|(above, name)| Some(above.canonicalize().ok()?.join(name)));
    let followed = || absolute.canonicalize().ok().filter(|it| is_mount(it));
    in_parent.filter(|it| is_mount(it)).or_else(followed)
}

/// Writes a path as the kernel does in its table of mounts.
fn escaped(path: &Path) -> Vec<u8> {
    let escape = |byte: &u8| match byte {
        b' ' | b'\t' | b'\n' | b'\\' => format!("\\{byte:03o}").into_bytes(),
        _ => vec![*byte],
    };
    let bytes = path.as_os_str().as_bytes();
    bytes.iter().flat_map(escape).collect()
}

/// Asks the keeper of a directory from [`find`]. `what` begins the message of a failure.
pub async fn ask(call: &Call, directory: &Path, request: Request, what: &str) -> Outcome<Value> {
    check_user(directory, what)?;
    let asked = call.env.timeout(ANSWERS_WITHIN, talk(directory, request));
    let answer = asked.await.map_err(io::Error::other).flatten();
    answer.map_err(|error| {
        let why = format!("its keeper does not answer: {error}");
        let advice = format!(
            "If programs get ENOTCONN, run dfsctl umount {}, and mount it again",
            crate::quote::path_for_shell(directory)
        );
        Failure::new(Exit::Unavailable, what, why, advice)
    })
}

/// Refuses everybody but root and the user who has made the mount.
pub fn check_user(directory: &Path, what: &str) -> Outcome {
    let user = rustix::process::geteuid().as_raw();
    if Connection::of(directory).is_none_or(|it| [0, it.owner].contains(&user)) {
        return Ok(());
    }
    let advice = "Run the command as the user who has mounted it, or as root";
    let why = "it belongs to another user";
    Err(Failure::new(Exit::Denied, what, why, advice))
}

async fn talk(directory: &Path, request: Request) -> io::Result<Value> {
    let connection = Connection::of(directory).ok_or(io::ErrorKind::NotFound)?;
    let mut stream = UnixStream::connect(connection.socket()).await?;
    // Every user can take such a name.
    if stream.peer_cred()?.uid() != connection.owner {
        return Err(io::Error::other("another user has its socket"));
    }
    stream.write_u8(request as u8).await?;
    let (mut stream, mut answer) = (stream.take(ANSWER_BYTES_MAX), Vec::new());
    stream.read_to_end(&mut answer).await?;
    Ok(serde_json::from_slice(&answer)?)
}

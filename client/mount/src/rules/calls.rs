//! Lists the kinds of call, and how the mount treats each. No match has a default, so a new kind needs each decision.

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CallKind {
    Access,
    CopyFileRange,
    /// Also `O_TMPFILE`.
    Create,
    Fallocate,
    Flush,
    Fsync,
    Getattr,
    Getlk,
    Getxattr,
    Link,
    Listxattr,
    /// Takes or ends a lock of `fcntl` or `flock`.
    Lock,
    Lookup,
    Lseek,
    Mkdir,
    Mknod,
    Open,
    Opendir,
    Read,
    Readdir,
    Release,
    /// `unlink` and `rmdir`.
    Remove,
    Rename,
    Setattr,
    /// Also `removexattr`.
    Setxattr,
    Statfs,
    Symlink,
    Write,
}

impl CallKind {
    /// Returns the name in metrics and in `dfsctl why --mount`.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Access => "access",
            Self::CopyFileRange => "copy_file_range",
            Self::Create => "create",
            Self::Fallocate => "fallocate",
            Self::Flush => "flush",
            Self::Fsync => "fsync",
            Self::Getattr => "getattr",
            Self::Getlk => "getlk",
            Self::Getxattr => "getxattr",
            Self::Link => "link",
            Self::Listxattr => "listxattr",
            Self::Lock => "lock",
            Self::Lookup => "lookup",
            Self::Lseek => "lseek",
            Self::Mkdir => "mkdir",
            Self::Mknod => "mknod",
            Self::Open => "open",
            Self::Opendir => "opendir",
            Self::Read => "read",
            Self::Readdir => "readdir",
            Self::Release => "release",
            Self::Remove => "remove",
            Self::Rename => "rename",
            Self::Setattr => "setattr",
            Self::Setxattr => "setxattr",
            Self::Statfs => "statfs",
            Self::Symlink => "symlink",
            Self::Write => "write",
        }
    }

    /// Returns whether the cluster checks the calling user, because the call opens or changes something by its name or inode.
    /// Other calls need no user, or have that of their handle.
    pub(crate) fn needs_caller(self) -> bool {
        match self {
            Self::Create
            | Self::Link
            | Self::Mkdir
            | Self::Mknod
            | Self::Open
            | Self::Opendir
            | Self::Remove
            | Self::Rename
            | Self::Setattr
            | Self::Setxattr
            | Self::Symlink => true,
            Self::Access
            | Self::CopyFileRange
            | Self::Fallocate
            | Self::Flush
            | Self::Fsync
            | Self::Getattr
            | Self::Getlk
            | Self::Getxattr
            | Self::Listxattr
            | Self::Lock
            | Self::Lookup
            | Self::Lseek
            | Self::Read
            | Self::Readdir
            | Self::Release
            | Self::Statfs
            | Self::Write => false,
        }
    }

    /// Returns whether a program can always repeat the call after EINTR without making a change twice. `read` is excluded,
    /// because the kernel turns its error into SIGBUS for a mapping. So is `fsync`, because databases take any error of it for
    /// lost data.
    pub(crate) fn is_repeatable(self) -> bool {
        match self {
            Self::Access
            | Self::Getattr
            | Self::Getlk
            | Self::Getxattr
            | Self::Listxattr
            | Self::Lookup
            | Self::Lseek
            | Self::Open
            | Self::Opendir
            | Self::Readdir
            | Self::Statfs => true,
            Self::CopyFileRange
            | Self::Create
            | Self::Fallocate
            | Self::Flush
            | Self::Fsync
            | Self::Link
            | Self::Lock
            | Self::Mkdir
            | Self::Mknod
            | Self::Read
            | Self::Release
            | Self::Remove
            | Self::Rename
            | Self::Setattr
            | Self::Setxattr
            | Self::Symlink
            | Self::Write => false,
        }
    }

    /// Returns whether the call is mostly answered from memory, which takes less time than waking another thread.
    pub(crate) fn is_often_ready(self) -> bool {
        match self {
            Self::Access | Self::Getxattr | Self::Read | Self::Readdir | Self::Release => true,
            Self::CopyFileRange
            | Self::Create
            | Self::Fallocate
            | Self::Flush
            | Self::Fsync
            | Self::Getattr
            | Self::Getlk
            | Self::Link
            | Self::Listxattr
            | Self::Lock
            | Self::Lookup
            | Self::Lseek
            | Self::Mkdir
            | Self::Mknod
            | Self::Open
            | Self::Opendir
            | Self::Remove
            | Self::Rename
            | Self::Setattr
            | Self::Setxattr
            | Self::Statfs
            | Self::Symlink
            | Self::Write => false,
        }
    }
}

//! `-help`, `-usage`: describe the commands. A command that is not in this table does not run.
use super::words::Words;
use super::{Complaint, ShellResult, print};
use dfs_cli::call::Call;

const PREFIX: &str = "Usage: dfsctl hdfs dfs [generic options]";

/// The name of a command, its arguments, and its description.
pub(super) struct Usage {
    pub(super) name: &'static str,
    words: &'static str,
    does: &'static str,
}

/// Sorted by name, as HDFS lists them.
const COMMANDS: &[Usage] = &[
    Usage {
        name: "appendToFile",
        words: "<localsrc> ... <dst>",
        does: "Appends local files, or standard input (-), to a file. A missing file is created.",
    },
    Usage {
        name: "cat",
        words: "[-ignoreCrc] <src> ...",
        does: "Prints the contents of files. Checksums are always verified, also with -ignoreCrc.",
    },
    Usage {
        name: "checksum",
        words: "<src> ...",
        does: "Shows the checksum of files. It does not depend on the block size.",
    },
    Usage {
        name: "chgrp",
        words: "[-R] GROUP PATH...",
        does: "Changes the group; -R: also of everything below.",
    },
    Usage {
        name: "chmod",
        words: "[-R] <MODE[,MODE]... | OCTALMODE> PATH...",
        does: "Changes permissions: 755 or u+x,go-w; -R: also of everything below.",
    },
    Usage {
        name: "chown",
        words: "[-R] [OWNER][:[GROUP]] PATH...",
        does: "Changes owner and group; -R: also of everything below.",
    },
    Usage {
        name: "copyFromLocal",
        words: "[-f] [-p] [-l] [-d] [-t <thread count>] [-q <thread pool queue size>] <localsrc> ... <dst>",
        does: "The same as -put.",
    },
    Usage {
        name: "copyToLocal",
        words: "[-f] [-p] [-ignoreCrc] [-t <thread count>] [-q <thread pool queue size>] <src> ... <localdst>",
        does: "The same as -get.",
    },
    Usage {
        name: "count",
        words: "[-q] [-h] [-v] [-t <storage types>] [-u] [-x] [-e] [-s] [<path> ...]",
        does: "Counts directories, files and bytes: DIR_COUNT FILE_COUNT CONTENT_SIZE PATHNAME\n\
         -q  Also shows quotas\n-u  Shows only quotas\n-t  With -q or -u: shows quotas of storage types\n\
         -e  Shows the erasure coding policy\n-s  Also shows the columns of snapshots, which are always 0\n\
         -h  Prints 1.5 K instead of 1536\n-v  Prints a heading",
    },
    Usage {
        name: "cp",
        words: "[-f] [-p | -p[topax]] [-d] [-t <thread count>] [-q <thread pool queue size>] <src> ... <dst>",
        does: "Copies files and directories. Within a cluster no bytes are transferred. file:///a is a file of this machine.\n\
         -f  Replaces existing files\n\
         -p  Keeps the times of files, and all attributes of directories",
    },
    Usage {
        name: "df",
        words: "[-h] [<path> ...]",
        does: "Shows the size of the cluster, and how much of it is used.",
    },
    Usage {
        name: "du",
        words: "[-s] [-h] [-v] [-x] [<path> ...]",
        does: "Shows the size of each path, and the size of all its copies.\n\
         -s  Shows one sum for each path\n-h  Prints 1.5 K instead of 1536\n-v  Prints a heading",
    },
    Usage {
        name: "find",
        words: "<path> ... <expression> ...",
        does: "Finds files and directories at and below the paths.\n\
         -name pattern  The name matches; -iname ignores case\n\
         -print  Prints the path (the default); -print0 ends it with NUL\n\
         expression -a expression  Both must hold; also -and, or nothing between them",
    },
    Usage {
        name: "get",
        words: "[-f] [-p] [-ignoreCrc] [-t <thread count>] [-q <thread pool queue size>] <src> ... <localdst>",
        does: "Copies files and directories to this machine; - is standard output.\n\
         -f  Replaces existing files\n\
         -p  Keeps times, mode and owner\n\
         -t -q  Have no effect: many files are always copied at the same time",
    },
    Usage {
        name: "getfacl",
        words: "[-R] <path>",
        does: "Shows access control lists; -R: also of everything below.",
    },
    Usage {
        name: "getfattr",
        words: "[-R] {-n name | -d} [-e en] <path>",
        does: "Shows extended attributes.\n-n name  Shows this attribute\n-d  Shows all attributes\n-e en  Encodes values as text, hex or base64",
    },
    Usage {
        name: "getmerge",
        words: "[-nl] [-skip-empty-file] <src> <localdst>",
        does: "Merges all files of a directory into one local file.\n-nl  Adds a new line after each file",
    },
    Usage {
        name: "head",
        words: "<file>",
        does: "Prints the first kilobyte of a file.",
    },
    Usage {
        name: "help",
        words: "[cmd ...]",
        does: "Describes these commands, or all.",
    },
    Usage {
        name: "ls",
        words: "[-C] [-d] [-h] [-q] [-R] [-t] [-S] [-r] [-e] [<path> ...]",
        does: "Lists files and the entries of directories.\n-C  Prints only paths\n-d  Lists the directory itself\n\
         -h  Prints 1.5 K instead of 1536\n-R  Also lists everything below\n-t  Newest first\n-S  Largest first\n\
         -r  Reverses the order\n-q  Prints ? for characters that a terminal cannot show\n\
         -e  Shows the erasure coding policy",
    },
    Usage {
        name: "mkdir",
        words: "[-p] <path> ...",
        does: "Creates directories.\n-p  Also creates missing parents; an existing directory is no error",
    },
    Usage {
        name: "moveFromLocal",
        words: "[-f] [-p] [-l] [-d] [-t <thread count>] [-q <thread pool queue size>] <localsrc> ... <dst>",
        does: "Copies as -put does, and then removes the local files.",
    },
    Usage {
        name: "moveToLocal",
        words: "<src> <localdst>",
        does: "HDFS never had this command: use -get, and then -rm.",
    },
    Usage {
        name: "mv",
        words: "<src> ... <dst>",
        does: "Moves and renames files and directories. The target of several sources is a directory.",
    },
    Usage {
        name: "put",
        words: "[-f] [-p] [-l] [-d] [-t <thread count>] [-q <thread pool queue size>] <localsrc> ... <dst>",
        does: "Copies local files and directories, or standard input (-). Without <dst>, the target is the home directory.\n\
         Symlinks in a directory are copied as symlinks. If <localsrc> is a symlink, it is followed.\n\
         -f  Replaces existing files\n\
         -p  Keeps times, mode and owner\n\
         -t -q  Have no effect: many files are always copied at the same time",
    },
    Usage {
        name: "rm",
        words: "[-f] [-r|-R] [-skipTrash] [-safely] <src> ...",
        does: "Removes files. There is no trash: removed files stay readable at earlier moments.\n\
         -f  Ignores missing files\n-r  Also removes directories, with everything below them\n\
         -safely  Asks before it removes a directory with more than 100 entries; dfsctl -y hdfs … answers yes\n\
         -skipTrash  Has no effect, because there is no trash",
    },
    Usage {
        name: "rmdir",
        words: "[--ignore-fail-on-non-empty] <dir> ...",
        does: "Removes empty directories.",
    },
    Usage {
        name: "setfacl",
        words: "[-R] [{-b|-k} {-m|-x <acl_spec>} <path>]|[--set <acl_spec> <path>]",
        does: "Changes access control lists.\n-b  Keeps only owner, group and others\n\
         -k  Removes the default ACL\n-m  Adds or changes entries\n-x  Removes entries\n\
         --set  Replaces all entries\n-R  Also changes everything below",
    },
    Usage {
        name: "setfattr",
        words: "{-n name [-v value] | -x name} <path>",
        does: "Sets an extended attribute, or removes it (-x).",
    },
    Usage {
        name: "setrep",
        words: "[-R] [-w] <rep> <path> ...",
        does: "Changes the number of copies of existing files; for a directory, of all files below it.\n\
         Erasure coded files stay as they are. New files are not affected: dfsctl ec set chooses how they are stored.\n\
         Bytes that other files share, for example after -cp, do not get fewer copies.\n\
         -w  Waits until the files have their copies, 20 seconds or more\n-R  Has no effect",
    },
    Usage {
        name: "stat",
        words: "[format] <path> ...",
        does: "Shows attributes, by default the modification time.\n\
         %a %A  Permissions in octal, in letters\n%b  Bytes\n%F  Kind\n%g %u  Group, owner\n\
         %n  Name\n%o  Block size\n%r  Copies\n%y %Y  Modification time in UTC, in ms since 1970",
    },
    Usage {
        name: "tail",
        words: "[-f] [-s <sleep interval>] <file>",
        does: "Prints the last kilobyte of a file; -f: keeps printing new bytes, and looks for them every -s milliseconds.",
    },
    Usage {
        name: "test",
        words: "-[defswrz] <path>",
        does: "Tests a path. The exit code is 0 for yes, and 1 for no.\n-d  Is it a directory?\n-e  Does it exist?\n-f  Is it a file?\n\
         -s  Is it not empty?\n-w  Can it be written?\n-r  Can it be read?\n-z  Is it empty?",
    },
    Usage {
        name: "text",
        words: "[-ignoreCrc] <src> ...",
        does: "Prints files as text. Files that are packed with gzip, bzip2, zstd or deflate are unpacked.\n\
         SequenceFiles, Avro, lz4, lzo and snappy are not supported: -cat prints their bytes.",
    },
    Usage {
        name: "touch",
        words: "[-a] [-m] [-t TIMESTAMP (yyyyMMdd:HHmmss) ] [-c] <path> ...",
        does: "Sets modification times, and creates empty files.\n\
         -a  Sets only the access time, which is not stored: nothing changes\n\
         -m  Sets only the modification time\n-t TIMESTAMP  Sets this time (UTC), and not the current one\n\
         -c  Does not create files",
    },
    Usage {
        name: "touchz",
        words: "<path> ...",
        does: "Creates empty files. An existing file must be empty.",
    },
    Usage {
        name: "truncate",
        words: "[-w] <length> <path> ...",
        does: "Shortens files to this length. -w has no effect: the command always waits.",
    },
    Usage {
        name: "usage",
        words: "[cmd ...]",
        does: "Shows the arguments of these commands, or of all.",
    },
];

/// These commands still run, but are not listed.
const DEPRECATED: &[Usage] = &[
    Usage {
        name: "dus",
        words: "",
        does: "(DEPRECATED) Same as 'du -s'",
    },
    Usage {
        name: "lsr",
        words: "",
        does: "(DEPRECATED) Same as 'ls -R'",
    },
    Usage {
        name: "rmr",
        words: "",
        does: "(DEPRECATED) Same as '-rm -r'",
    },
];

pub(super) fn find(name: &str) -> Option<&'static Usage> {
    let mut all = COMMANDS.iter().chain(DEPRECATED);
    all.find(|usage| usage.name == name)
}

/// Returns the line that follows an error about wrong arguments.
pub(super) fn line(Usage { name, words, .. }: &Usage) -> String {
    format!("{PREFIX} -{name} {words}").trim_end().to_string()
}

pub(super) fn show(call: &Call, with_help: bool, words: Words) -> ShellResult {
    let names = words.all();
    if names.is_empty() {
        return show_all(call, with_help);
    }
    for name in names {
        let name = name.to_string_lossy();
        let unknown = || Complaint::usage(format!("`{name}': Unknown command"));
        let usage = find(&name).ok_or_else(unknown)?;
        match with_help {
            true => help(call, usage)?,
            false => print(call, &line(usage))?,
        }
    }
    Ok(())
}

/// Returns one line for each command, after a line with their common beginning.
pub(super) fn all() -> Vec<String> {
    let mut lines = vec![PREFIX.to_string()];
    let commands = COMMANDS.iter();
    lines.extend(commands.map(|Usage { name, words, .. }| format!("\t[-{name} {words}]")));
    lines
}

fn show_all(call: &Call, with_help: bool) -> ShellResult {
    all().iter().try_for_each(|line| print(call, line))?;
    for usage in COMMANDS.iter().filter(|_| with_help) {
        print(call, "")?;
        help(call, usage)?;
    }
    Ok(())
}

fn help(call: &Call, Usage { name, words, does }: &Usage) -> ShellResult {
    let first = format!("-{name} {words}");
    print(call, &format!("{} :", first.trim_end()))?;
    let mut lines = does.lines();
    lines.try_for_each(|line| print(call, &format!("  {line}")))
}

//! `dfsctl offline proof check`: checks a proof with a public key, without a cluster.
use crate::record;
use dfs_cli::call::Call;
use dfs_cli::exit::Exit;
use dfs_cli::failure::{Failure, Outcome};
use dfs_cli::options::local_path;
use dfs_cli::output::{Column, Item};
use dfs_cli::{calendar, quote};
use dfs_env::hex;
use dfs_env::text::TextReader;
use dfs_log::proof::{Effect, PROOF_BYTES_MAX, Proof, PublicKey};
use dfs_wire::v1;
use prost::Message;
use serde_json::{Value, json};
use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};

#[derive(clap::Args, Debug)]
#[command(
    after_help = "Get the key with `dfsctl log key` at a time when you trust the cluster, and keep it yourself. A key that \
        comes with the proof says nothing about it.

Exit code 0: the cluster has signed this record. 8: the proof is not valid.

Examples:
  dfsctl offline proof check record.proof --key cluster.key
  dfsctl offline proof check record.proof --key cluster.key -o json"
)]
pub struct ProofCheckArgs {
    /// File with the output of `dfsctl log prove`; - reads standard input
    #[arg(value_name = "FILE", value_parser = local_path())]
    file: PathBuf,
    /// Public key of the cluster, or a file with one key per line; may be repeated
    #[arg(long = "key", value_name = "KEY", required = true, value_parser = local_path())]
    keys: Vec<PathBuf>,
}

pub fn check_proof(call: &Call, args: &ProofCheckArgs) -> Outcome {
    let trusted = read_keys(&args.keys)?;
    let text = match args.file == Path::new("-") {
        true => read_text(call.stdin()?, &args.file)?,
        false => read_file(&args.file)?,
    };
    let advice = "Do not rely on this record. Check that the key belongs to its cluster, and ask for the proof again";
    let invalid = |why: &str| Failure::new(Exit::Integrity, "the proof is not valid", why, advice);
    // With `-o json`, the proof is a field of the object.
    let object = serde_json::from_str::<Value>(&text).unwrap_or_default();
    let proof = Proof::parse(object["proof"].as_str().unwrap_or(&text));
    let proof = proof.or_else(|| Proof::parse(&tidied(&text)));
    let proof = proof.ok_or_else(|| invalid("it does not have the form of a proof"))?;
    let checked = proof.check(&trusted);
    checked.map_err(|refusal| invalid(&refusal.get().why))?;
    show(call, &proof)
}

/// Returns the keys that the arguments are, or that are in the files which they name.
pub(crate) fn read_keys(given: &[PathBuf]) -> Outcome<Vec<PublicKey>> {
    let mut keys = Vec::new();
    for path in given {
        if let Some(key) = path.to_str().and_then(PublicKey::from_digits) {
            keys.push(key);
            continue;
        }
        let no_keys = || {
            let what = format!("bad key {}", path.display());
            let why = "it is neither 64 hexadecimal digits nor a file with such lines";
            Failure::usage(what, why, "Use the output of dfsctl log key")
        };
        if !path.exists() {
            return Err(no_keys());
        }
        let text = read_file(path)?;
        let words = text.split_whitespace().map(PublicKey::from_digits);
        let found: Option<Vec<PublicKey>> = words.collect();
        keys.extend(found.filter(|it| !it.is_empty()).ok_or_else(no_keys)?);
    }
    Ok(keys)
}

fn read_file(path: &Path) -> Outcome<String> {
    let file = std::fs::File::open(path).map_err(|e| Failure::local("read", path, &e))?;
    read_text(file, path)
}

/// Reads no more than a proof can have. What is cut off or is no text is refused later.
fn read_text(source: impl Read, path: &Path) -> Outcome<String> {
    let mut bytes = Vec::new();
    let read = TextReader::new(source)
        .take(PROOF_BYTES_MAX)
        .read_to_end(&mut bytes);
    if let Some(error) = read.err().filter(|it| it.kind() != ErrorKind::InvalidData) {
        return Err(Failure::local("read", path, &error));
    }
    Ok(String::from_utf8_lossy_owned(bytes))
}

/// Removes the blanks and empty lines that mail or an editor has added.
fn tidied(text: &str) -> String {
    let lines = text.lines().map(str::trim).filter(|it| !it.is_empty());
    lines.flat_map(|line| [line, "\n"]).collect()
}

fn show(call: &Call, proof: &Proof) -> Outcome {
    let statement = &proof.statement;
    // The body of a void frame may be anything.
    let decoded = v1::Record::decode(proof.record.clone()).unwrap_or_default();
    let (cluster, key) = (hex::encode(&statement.cluster_id), statement.key);
    let (effect, void) = match proof.effect {
        Effect::Applied => ("applied", Some(false)),
        Effect::Void => ("none: the frame is void", Some(true)),
        Effect::Unknown => ("not known", None),
    };
    let (number, first, last) = (statement.number, statement.first_lsn, statement.last_lsn);
    let mut lines = vec![
        ("proof", "valid".to_owned()),
        ("cluster", cluster.clone()),
        ("key", key.to_string()),
        ("checkpoint", format!("{number}, of lsn {first} to {last}")),
        ("lsn", proof.lsn.to_string()),
        ("time", calendar::format(proof.log_time_us)),
        ("actor", quote::shown(decoded.actor.as_bytes())),
        ("effect", effect.to_owned()),
    ];
    let mutations = decoded.mutations.iter();
    lines.extend(mutations.clone().map(|it| ("mutation", record::line(it))));
    let columns: Vec<Column> = lines.iter().map(|line| Column::text(line.0)).collect();
    let item = Item {
        json: json!({
            "cluster_id": cluster, "key": key.to_string(), "checkpoint": number, "record_lsn": proof.lsn,
            "log_time_us": proof.log_time_us, "actor": decoded.actor, "void": void,
            "mutations": mutations.map(record::json).collect::<Vec<_>>(),
        }),
        name: proof.lsn.to_string().into_bytes(),
        cells: lines.into_iter().map(|line| line.1).collect(),
    };
    call.output.shown("ProvedRecord", proof.lsn, item, &columns)
}

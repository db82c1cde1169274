//! Runs the example programs in deploy/docs exactly as the pages show them.
use crate::nodes::first;
use crate::system::{System, lsn, skipped};
use std::path::Path;
use std::process::Command;

const EXAMPLE_BEGINS: &str = "// The example:\n";
const EXAMPLE_ENDS: &str = "// It ends here.\n";

// The example:
use dfs_env::Env;
use dfs_fs::{Address, Fs, FsConfig, Refusal, When, WriteOptions, source_of};

/// Writes a note, deletes it, and reads it as it was.
async fn write_and_read(sequencer: &str) -> Result<String, Refusal> {
    let sequencers = vec![sequencer.to_owned()];
    let any_cluster = Default::default();
    let fs = Fs::dial(Env::real(), sequencers, any_cluster, FsConfig::default()).await?;

    fs.mkdir(&Address::new("/notes")?, None, true).await?;
    let note = Address::new("/notes/today")?;
    let text = source_of("buy milk\n");
    let written = fs.write(&note, text, WriteOptions::default()).await?;
    fs.remove(&note, false).await?;

    let then = When::Lsn(written.lsn);
    let bytes = fs.read(&note, then, None).await?.collect().await?;
    fs.close().await?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
// It ends here.

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_example_of_the_library_works() {
    let system = System::up();
    let read = write_and_read(&first(&system)).await;
    assert_eq!(read.expect("it works"), "buy milk\n");

    let (_, below) = include_str!("library.rs")
        .split_once(&format!("\n{EXAMPLE_BEGINS}"))
        .expect("it begins");
    let (example, _) = below.split_once(EXAMPLE_ENDS).expect("it ends");
    let page = include_str!("../../../docs/library.md");
    assert!(
        page.contains(&format!("```rust\n{example}```\n")),
        "library.md has another example than this file"
    );
}

/// Needs Python with grpcio-tools, as the page says.
#[test]
fn the_examples_in_python_work() {
    let system = System::up();
    let made = lsn(&system.ok(["mkdir", "/photos"])).to_string();
    let python = |words: &[&str]| {
        let mut command = Command::new("python3");
        command.args(words).current_dir(system.path(""));
        command.output()
    };
    let has_grpc = python(&["-c", "import grpc_tools"]).is_ok_and(|ended| ended.status.success());
    if !has_grpc {
        skipped("grpcio-tools is not installed");
        return;
    }
    let protocol = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../client/wire/proto");
    let files = std::fs::read_dir(&protocol).expect("listed");
    let files = files.map(|file| file.expect("read").path().display().to_string());
    let files: Vec<String> = files.collect();
    let include = format!("-I{}", protocol.display());
    let generate = [
        "-m",
        "grpc_tools.protoc",
        &include,
        "--python_out=.",
        "--grpc_python_out=.",
    ];
    let words: Vec<&str> = generate
        .into_iter()
        .chain(files.iter().map(String::as_str))
        .collect();
    assert!(python(&words).expect("it runs").status.success());

    let protocol = include_str!("../../../docs/protocol.md");
    let feed = include_str!("../../../docs/feed.md");
    for (page, expected) in [
        (protocol, "name: \"photos\""),
        (feed, "CREATE b'' b'/photos'"),
    ] {
        let (_, below) = page.split_once("```python\n").expect("an example");
        let (example, _) = below.split_once("```").expect("it ends");
        system.write("example.py", example);
        let ended = python(&["example.py", &first(&system), &made]).expect("it runs");
        let printed = String::from_utf8_lossy(&ended.stdout);
        assert!(printed.contains(expected), "{ended:?}");
    }
}

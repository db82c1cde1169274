//! Compiles the protobuf files without a system protoc.
use std::error::Error;
use std::path::PathBuf;

fn main() -> Result<(), Box<dyn Error>> {
    let files = [
        "handshake",
        "refusal",
        "trace",
        "audit",
        "access",
        "replication",
        "pins",
        "archives",
        "certificates",
        "lineage",
        "mirror",
        "sequencer",
        "admin",
        "proofs",
        "unit",
        "undo",
        "quotas",
        "shards",
        "slices",
        "record",
        "object",
        "branches",
        "materializer",
        "streams",
        "figures",
        "encryption",
    ]
    .map(|name| format!("proto/{name}.proto"));
    for file in &files {
        println!("cargo:rerun-if-changed={file}");
    }
    let mut compiler = protox::Compiler::new(["proto"])?;
    compiler.include_imports(true).open_files(&files)?;
    // Without comments: every program that serves has these bytes in it.
    #[expect(
        clippy::disallowed_methods,
        reason = "cargo sets it, and never to nothing"
    )]
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    std::fs::write(
        out.join("descriptors.bin"),
        compiler.encode_file_descriptor_set(),
    )?;
    let descriptors = compiler.include_source_info(true).file_descriptor_set();
    builder().compile_fds(descriptors)?;
    Ok(())
}

fn builder() -> tonic_prost_build::Builder {
    tonic_prost_build::configure()
        .bytes(".")
        // These have tokens or keys.
        .skip_debug([
            ".dfs.v1.EnrolRequest",
            ".dfs.v1.IssuedJoinToken",
            ".dfs.v1.EnrolmentRequest",
            ".dfs.v1.Enrolment",
        ])
        // Every request and every answer is moved from task to task, and most of them are smaller than these.
        .boxed(".dfs.v1.Request.acting_for")
        .boxed(".dfs.v1.Request.op.mutate")
        .boxed(".dfs.v1.Request.op.plan")
        .boxed(".dfs.v1.Request.op.objects")
        .boxed(".dfs.v1.Answer.body.objects")
        .boxed(".dfs.v1.Mutate.op.change_object")
        .boxed(".dfs.v1.Request.op.search")
        .boxed(".dfs.v1.Request.op.feed")
        .boxed(".dfs.v1.Request.op.test_lock")
        .boxed(".dfs.v1.Mutate.op.write_ranges")
        .boxed(".dfs.v1.Content.patches")
        .boxed(".dfs.v1.Mutate.op.change_pin")
        .boxed(".dfs.v1.Mutate.op.change_rules")
        .boxed(".dfs.v1.Entry.ruled")
        .boxed(".dfs.v1.Mutate.stream")
        .boxed(".dfs.v1.Pins.stream_row")
        .boxed(".dfs.v1.FeedEvent.origin")
        .boxed(".dfs.v1.FeedEvent.details")
        .boxed(".dfs.v1.Mutate.op.merge_entry")
        .boxed(".dfs.v1.Mutation.kind.pin_set")
        .boxed(".dfs.v1.Answer.body.space")
        .boxed(".dfs.v1.Answer.body.shards")
        .boxed(".dfs.v1.Request.op.slices")
        .boxed(".dfs.v1.Answer.body.slices")
        .boxed(".dfs.v1.MaterializerStatusAnswer.slices")
        .boxed(".dfs.v1.MaterializerStatusAnswer.buckets")
        .boxed(".dfs.v1.Answer.body.redirect")
        .boxed(".dfs.v1.Request.op.undo_list")
        .boxed(".dfs.v1.Answer.body.found")
        .boxed(".dfs.v1.Answer.body.entry")
        .boxed(".dfs.v1.Answer.body.listing")
        .boxed(".dfs.v1.Answer.body.access")
        .boxed(".dfs.v1.Answer.body.access_done")
        .boxed(".dfs.v1.Mutation.kind.checkpoint")
        .boxed(".dfs.v1.AccessRequest.wanted.borrow")
        .boxed(".dfs.v1.Beat.access")
        .boxed(".dfs.v1.HistoryChange.change.set_mirror")
        .boxed(".dfs.v1.HistoryAnswer.mirror")
        .boxed(".dfs.v1.MaterializerStatusAnswer.mirror")
        .boxed(".dfs.v1.Members.access_news")
        .boxed(".dfs.v1.Registered.access")
        // It has a secret: `src/access.rs` prints the rest.
        .skip_debug([".dfs.v1.AccessDone"])
}

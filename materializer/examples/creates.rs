//! Measures the cost of a create: it is planned over an overlay, framed, and folded into fjall. `cargo run --release
//! --example creates`.
//! With `-- appends N [FORMAT]`: measures the cost of appends to one file, for the first thousand and the last of N.
//! With `-- copies N [BYTES]`: measures the cost of copying a file of N extents, and its longest fold step. 131072
//! extents of 8388608 bytes are 1 TiB.
#![allow(
    clippy::disallowed_methods,
    reason = "a measurement takes the time itself"
)]
mod generated;

use dfs_materializer::plan;
use dfs_materializer::view::LsmView;
use dfs_wire::format::FORMAT;
use dfs_wire::frame::crc32c;
use dfs_wire::v1;
use generated::{Bench, context, extent};
use std::error::Error;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The same allocator as in the binary.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const CREATES: u64 = 400_000;
const THOUSAND: u64 = 1000;
const IN_FLIGHT: u64 = 64;
/// The maximum number of extents in a piece, because the record of a piece contains the list of them.
const PIECE_EXTENTS: usize = 20_000;
const EXTENT_BYTES: u32 = 100;
const DIRECTORIES: u64 = 100;
/// The unit of times in /proc: sysconf(_SC_CLK_TCK) on every Linux.
const TICKS_PER_SECOND: f64 = 100.0;

fn create(n: u64) -> v1::mutate::Op {
    let bytes = vec![7u8; 100];
    let path = format!("top/dir{}/file-{n}", n % DIRECTORIES);
    v1::mutate::Op::Commit(v1::Commit {
        path: Some(v1::Path {
            path: path.into_bytes().into(),
            ..v1::Path::default()
        }),
        attr: None,
        content: Some(v1::Content {
            size: 100,
            crc32c: crc32c(&bytes),
            inline: bytes.into(),
            extents: Vec::new(),
            patches: None,
        }),
        mode: v1::CommitMode::Create as i32,
        if_lsn: None,
    })
}

/// Returns the largest amount of memory that this process has used so far.
fn memory() -> Result<String, Box<dyn Error>> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let most = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    Ok(most.unwrap_or_default().trim().to_string())
}

fn cpu_seconds() -> Result<f64, Box<dyn Error>> {
    let stat = std::fs::read_to_string("/proc/self/stat")?;
    let fields: Vec<&str> = stat
        .rsplit(')')
        .next()
        .unwrap_or_default()
        .split(' ')
        .collect();
    let ticks: f64 = fields[12].parse::<f64>()? + fields[13].parse::<f64>()?;
    Ok(ticks / TICKS_PER_SECOND)
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut args = std::env::args().skip(1);
    let directory = tempfile::tempdir()?;
    let begin = |format| Bench::begin(Arc::new(LsmView::open(directory.path())?), format);
    let what = args.next();
    if what.as_deref() == Some("copies") {
        let count = args.next().map_or(Ok(1_000_000), |count| count.parse())?;
        let bytes = args
            .next()
            .map_or(Ok(EXTENT_BYTES), |bytes| bytes.parse())?;
        return copies(begin(FORMAT)?, count, bytes);
    }
    if what.as_deref() != Some("appends") {
        return creates(begin(FORMAT)?);
    }
    let count = args.next().map_or(Ok(20_000), |count| count.parse())?;
    let format = args.next().map_or(Ok(FORMAT), |format| format.parse())?;
    appends(begin(format)?, count)
}

/// Appends extents to one file, each in its own record and frame, as clients do that wait for each answer.
fn appends(mut bench: Bench, count: u64) -> Result<(), Box<dyn Error>> {
    let (session, group) = (bench.open_session()?, bench.open_group(&[1])?);
    let path = v1::Path {
        path: b"log"[..].into(),
        ..v1::Path::default()
    };
    let make = v1::mutate::Op::Commit(v1::Commit {
        path: Some(path.clone()),
        content: Some(v1::Content::default()),
        mode: v1::CommitMode::Create as i32,
        ..v1::Commit::default()
    });
    let made = bench.plan(make, 1)?;
    bench.land(vec![made], true)?;
    let (mut begun, mut first) = (Instant::now(), Duration::ZERO);
    let mut record_bytes = Vec::new();
    for n in 0..count {
        if n == count.saturating_sub(THOUSAND) {
            begun = Instant::now();
        }
        let content = v1::Content {
            size: u64::from(EXTENT_BYTES),
            crc32c: 7,
            inline: Default::default(),
            extents: vec![extent(session, group, n, EXTENT_BYTES)],
            patches: None,
        };
        let append = v1::mutate::Op::Append(v1::Append {
            path: Some(path.clone()),
            content: Some(content),
            if_size: None,
        });
        let planned = bench.plan(append, 2 + n)?;
        record_bytes.push(planned.encoded.len());
        bench.land(vec![planned], true)?;
        if n + 1 == THOUSAND {
            first = begun.elapsed();
        }
    }
    let per = |took: Duration| took.as_secs_f64() * 1e6 / THOUSAND as f64;
    let last = begun.elapsed();
    println!("µs per append, first thousand: {:.1}", per(first));
    println!("µs per append, last thousand of {count}: {:.1}", per(last));
    println!("bytes of the first record: {:?}", record_bytes.first());
    println!("bytes of the last record: {:?}", record_bytes.last());
    Ok(())
}

/// Writes a file in pieces, as a client does, copies it, and removes the first file.
fn copies(mut bench: Bench, count: u64, bytes: u32) -> Result<(), Box<dyn Error>> {
    let (session, group) = (bench.open_session()?, bench.open_group(&[1])?);
    let path = |name: &'static [u8]| {
        Some(v1::Path {
            path: name.into(),
            ..v1::Path::default()
        })
    };
    let create = v1::CommitMode::Create as i32;
    let mut requests = vec![v1::mutate::Op::Commit(v1::Commit {
        path: path(b"a"),
        mode: create,
        ..v1::Commit::default()
    })];
    let counters: Vec<u64> = (0..count).collect();
    requests.extend(counters.chunks(PIECE_EXTENTS).map(|piece| {
        let extents = piece.iter().map(|n| extent(session, group, *n, bytes));
        let content = v1::Content {
            size: piece.len() as u64 * u64::from(bytes),
            extents: extents.collect(),
            ..v1::Content::default()
        };
        v1::mutate::Op::Append(v1::Append {
            path: path(b"a"),
            content: Some(content),
            if_size: None,
        })
    }));
    requests.push(v1::mutate::Op::Copy(v1::Copy {
        from: path(b"a"),
        to: path(b"b"),
        mode: create,
        ..v1::Copy::default()
    }));
    requests.push(v1::mutate::Op::Remove(v1::Remove {
        path: path(b"a"),
        recursive: false,
    }));
    for (request, seq) in requests.into_iter().zip(1..) {
        let is_piece = matches!(request, v1::mutate::Op::Append(_));
        let begun = Instant::now();
        let planned = bench.plan(request, seq)?;
        let bytes = planned.encoded.len();
        bench.land(vec![planned], true)?;
        if !is_piece || seq == 2 {
            println!("request {seq}: {bytes} bytes, {:?}", begun.elapsed());
        }
    }
    println!("most memory: {}", memory()?);
    let (begun, mut longest, mut records) = (Instant::now(), Duration::ZERO, 0);
    let settings = bench.settings;
    while let Some(next) = plan::do_leftover(bench.folder.snapshot(), &context(0, &settings))? {
        let step = Instant::now();
        bench.lsn += 1;
        bench.land(vec![next], true)?;
        (longest, records) = (longest.max(step.elapsed()), records + 1);
    }
    println!(
        "{records} records of the background: {:?}, the longest {longest:?}",
        begun.elapsed()
    );
    Ok(())
}

fn creates(mut bench: Bench) -> Result<(), Box<dyn Error>> {
    for n in 0..DIRECTORIES {
        let path = format!("top/dir{n}").into_bytes().into();
        let path = Some(v1::Path {
            path,
            ..v1::Path::default()
        });
        let make = v1::MakeDirectory {
            path,
            parents: true,
            exist_ok: true,
            attr: None,
        };
        let planned = bench.plan(v1::mutate::Op::MakeDirectory(make), n + 1)?;
        bench.land(vec![planned], true)?;
    }
    bench.spent = Default::default();
    let (cpu, start) = (cpu_seconds()?, Instant::now());
    let mut batch = Vec::new();
    for n in 0..CREATES {
        batch.push(bench.plan(create(n), 1000 + n)?);
        if batch.len() as u64 == IN_FLIGHT {
            bench.land(std::mem::take(&mut batch), true)?;
        }
    }
    let per = |seconds: f64| seconds * 1e6 / CREATES as f64;
    println!(
        "µs of CPU per create, fjall's threads included: {:.1}",
        per(cpu_seconds()? - cpu)
    );
    println!(
        "µs of wall clock per create: {:.1}",
        per(start.elapsed().as_secs_f64())
    );
    for (name, spent) in ["plan", "frame", "fold", "commit"].iter().zip(bench.spent) {
        println!("  {name}: {:.1}", spent / CREATES as f64);
    }
    Ok(())
}

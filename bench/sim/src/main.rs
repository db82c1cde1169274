//! Runs seeds: `cargo run --release -p dfs-sim -- --seeds 100`.
use clap::Parser;
use dfs_env::Env;
use dfs_sim::{Broken, Options, run, slow_parts, soak};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

/// The same allocator as in the binary.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Runs the whole system from seeds, and judges it
#[derive(Parser)]
struct Arguments {
    /// The number of seeds
    #[arg(long, default_value_t = 16)]
    seeds: u64,
    /// The first seed
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// The number of operations of each worker
    #[arg(long, default_value_t = Options::default().operations)]
    operations: u32,
    /// Print every event
    #[arg(long)]
    trace: bool,
    /// Instead of seeds: overwrite files for this many simulated minutes, and check that sizes stay constant
    #[arg(long, value_name = "MINUTES")]
    soak: Option<u64>,
    /// Instead of seeds: measure appends while one unit, one stripe or one appender is slow, and without faults
    #[arg(long, conflicts_with = "soak")]
    slow_parts: bool,
    /// Run a build that is broken on purpose, which must fail
    #[arg(long)]
    broken: Option<Broken>,
    /// Stage the situation for --broken with the correct build, which must pass
    #[arg(long, requires = "broken")]
    control: bool,
    /// The directory for timelines of histories that are not linearizable
    #[arg(long, value_name = "DIR", default_value = "target/timelines")]
    timelines: PathBuf,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if let Some(minutes) = arguments.soak {
        return soaked(arguments.seed, minutes);
    }
    if arguments.slow_parts {
        return compared(arguments.seed);
    }
    if arguments.control && !arguments.broken.is_some_and(Broken::is_staged) {
        let staged = Broken::ALL.into_iter().filter(|broken| broken.is_staged());
        let names: Vec<&str> = staged.map(Broken::name).collect();
        eprintln!("error: --control needs a build with a staged situation: use one of {names:?}");
        return ExitCode::FAILURE;
    }
    let options = Options {
        is_control: arguments.control,
        traces: arguments.trace,
        broken: arguments.broken,
        operations: arguments.operations,
        ..Options::default()
    };
    let clock = Env::real();
    let start = clock.now();
    let mut failed = 0;
    for seed in arguments.seed..arguments.seed.saturating_add(arguments.seeds) {
        match run(seed, &options) {
            Ok(report) => println!(
                "seed {seed} ok trace {:016x} events {} operations {} simulated {:.3} s",
                report.hash,
                report.events,
                report.operations,
                report.simulated.as_secs_f64()
            ),
            Err(failure) => {
                failed += 1;
                println!("{failure}");
                if let Some(timeline) = &failure.timeline {
                    write_timeline(&arguments.timelines, seed, timeline);
                }
            }
        }
    }
    let seconds = (clock.now() - start).as_secs_f64();
    let per_minute = arguments.seeds as f64 * 60.0 / seconds;
    eprintln!(
        "{} seeds, {failed} failed, {seconds:.1} s: {per_minute:.0} seeds per minute",
        arguments.seeds
    );
    ExitCode::from(u8::from(failed > 0))
}

fn write_timeline(dir: &Path, seed: u64, timeline: &str) {
    let file = dir.join(format!("seed-{seed}.html"));
    match std::fs::create_dir_all(dir).and_then(|()| std::fs::write(&file, timeline)) {
        Ok(()) => println!("timeline: {}", file.display()),
        Err(error) => eprintln!("error: cannot write {}: {error}", file.display()),
    }
}

fn soaked(seed: u64, minutes: u64) -> ExitCode {
    let soaked = soak(seed, Duration::from_secs(60 * minutes));
    for look in soaked.looks.iter().step_by(6) {
        println!("{look:?}");
    }
    println!("empty replicas served after {:?}", soaked.served_after);
    soaked.faults.iter().for_each(|fault| println!("{fault}"));
    ExitCode::from(u8::from(!soaked.faults.is_empty()))
}

fn compared(seed: u64) -> ExitCode {
    let compared = match slow_parts(seed) {
        Ok(compared) => compared,
        Err(why) => {
            eprintln!("error: {why}");
            return ExitCode::FAILURE;
        }
    };
    println!(
        "{:<38} {:>17} {:>17} {:>6}",
        "", "healthy p50, p99", "slow p50, p99", "p99"
    );
    for one in compared {
        let (healthy, slow) = (one.healthy, one.slow);
        let times = |us: u64| us as f64 / 1e3;
        println!(
            "{:<38} {:>6.2} {:>7.2} ms {:>6.2} {:>7.2} ms {:>5.2}x",
            one.what,
            times(healthy.p50_us),
            times(healthy.p99_us),
            times(slow.p50_us),
            times(slow.p99_us),
            slow.p99_us as f64 / healthy.p99_us as f64,
        );
    }
    ExitCode::SUCCESS
}

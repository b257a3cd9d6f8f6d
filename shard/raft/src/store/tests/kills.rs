//! Repeatedly kills a child process with SIGKILL, most often while it opens its store. Every batch that the child has
//! reported as flushed must survive.
//!
//! The child is this test binary, running the ignored test [`child_process`]. It executes a deterministic sequence of
//! *steps*, each of which is one batch and one flush, and reports its progress on stdout.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::{env_number, test_seed};
use crate::store::*;

/// Environment variable that passes the store's directory to the child.
const DIR_VARIABLE: &str = "OMMA_KILLED_FOLDER";
/// Environment variable that passes the seed of the steps to the child.
const SEED_VARIABLE: &str = "OMMA_SEED";
/// Environment variable that tells the child how many steps earlier children have reported.
const STEPS_VARIABLE: &str = "OMMA_KILLED_STEP";
const KEY_COUNT: u32 = 1500;
const MAX_VALUE_BYTES: usize = 1200;
/// Timeout for the child to start, and to open its store.
const CHILD_TIMEOUT: Duration = Duration::from_secs(60);
const SIGKILL: i32 = 9;

/// A compact description of a value, from which its bytes can be generated.
#[derive(Clone, Copy)]
struct ValueSpec {
    length: usize,
    salt: u8,
}

impl ValueSpec {
    fn to_bytes(self) -> Vec<u8> {
        (0..self.length)
            .map(|offset| ((offset as u32).wrapping_mul(0x9E37_79B9) >> 24) as u8 ^ self.salt)
            .collect()
    }
}

/// Returns the changes of step number `step`: each key with its new value, or with `None` if it is removed.
fn changes_of_step(seed: u64, step: u64) -> Vec<(u32, Option<ValueSpec>)> {
    let mut rng = StdRng::seed_from_u64(seed ^ step.wrapping_mul(0x9E37_79B9_7F4A_7C15));

    // Every twelfth step removes nearly all keys, so that files also shrink.
    if step % 12 == 11 {
        return (0..KEY_COUNT)
            .filter(|_| rng.random_bool(0.97))
            .map(|key| (key, None))
            .collect();
    }

    let first_key = rng.random_range(0..KEY_COUNT);
    let max_length = rng.random_range(1..MAX_VALUE_BYTES);
    let keys = first_key..(first_key + rng.random_range(1..200)).min(KEY_COUNT);
    if rng.random_bool(0.2) {
        return keys.map(|key| (key, None)).collect();
    }

    keys.map(|key| {
        let value = ValueSpec {
            length: rng.random_range(0..max_length),
            salt: rng.random(),
        };
        (key, Some(value))
    })
    .collect()
}

/// Returns what the key-value table must contain after the first `step_count` steps.
fn expected_contents(seed: u64, step_count: u64) -> BTreeMap<u32, Vec<u8>> {
    let mut model = BTreeMap::<u32, ValueSpec>::new();
    for (key, value) in (0..step_count).flat_map(|step| changes_of_step(seed, step)) {
        match value {
            Some(value) => model.insert(key, value),
            None => model.remove(&key),
        };
    }

    model.into_iter().map(|(key, value)| (key, value.to_bytes())).collect()
}

fn read_contents(table: &Table) -> BTreeMap<u32, Vec<u8>> {
    table
        .scan_prefix(b"")
        .map(|entry| entry.unwrap())
        .map(|(key, value)| (u32::from_be_bytes(*key.first_chunk().unwrap()), value.to_vec()))
        .collect()
}

/// Sends `message` to the parent. The `@` prefix sets it apart from the output of the test harness.
fn report(message: &str) {
    let mut stdout = std::io::stdout();
    stdout.write_all(format!("\n@{message}\n").as_bytes()).unwrap();
    stdout.flush().unwrap();
}

/// The process that gets killed. It verifies the store's contents, and then executes steps forever.
#[test]
#[ignore = "helper: the test below runs it as a child process"]
fn child_process() {
    // Without a parent to kill it, it would never end.
    let Ok(dir) = std::env::var(DIR_VARIABLE) else { return };
    let seed = env_number(SEED_VARIABLE).unwrap();
    let reported_steps = env_number(STEPS_VARIABLE).unwrap();

    report("opening");
    let store = Store::open(Path::new(&dir), 1 << 20).unwrap();
    let table = store.table("t").unwrap();

    // The previous child may have been killed after it applied a step, but before it reported it.
    let contents = read_contents(&table);
    let mut completed_steps = [reported_steps, reported_steps + 1]
        .into_iter()
        .find(|steps| contents == expected_contents(seed, *steps))
        .unwrap_or_else(|| panic!("the {} entries do not match step {reported_steps}", contents.len()));
    report(&completed_steps.to_string());

    loop {
        let mut batch = Batch::default();
        for (key, value) in changes_of_step(seed, completed_steps) {
            match value {
                Some(value) => batch.insert(key.to_be_bytes(), value.to_bytes()),
                None => batch.remove(key.to_be_bytes()),
            }
        }
        table.apply(batch).unwrap();
        store.flush().unwrap();

        completed_steps += 1;
        report(&completed_steps.to_string());
    }
}

/// Forwards the messages that the child sends with [`report`] to a channel, until its `stdout` is closed.
fn read_reports(stdout: impl Read + Send + 'static) -> Receiver<String> {
    let (sender, reports) = channel();
    std::thread::spawn(move || {
        for line in BufReader::new(stdout).split(b'\n').map_while(Result::ok) {
            let line = String::from_utf8_lossy(&line).into_owned();
            if let Some(message) = line.strip_prefix('@')
                && sender.send(message.to_owned()).is_err()
            {
                return;
            }
        }
    });
    reports
}

/// When to kill the child.
#[derive(Clone, Copy)]
struct KillPoint {
    /// Whether `delay` starts once the child has opened and verified its store, rather than when it starts to open it.
    after_open: bool,
    delay: Duration,
}

impl KillPoint {
    const RIGHT_AFTER_OPEN: Self = Self {
        after_open: true,
        delay: Duration::ZERO,
    };

    fn random(rng: &mut StdRng) -> Self {
        let after_open = rng.random_bool(0.4);
        let max_delay_micros = if after_open { 200_000 } else { 40_000 };
        Self {
            after_open,
            delay: Duration::from_micros(rng.random_range(0..max_delay_micros)),
        }
    }
}

/// Starts a child that continues after `completed_steps`, kills it at `kill_point`, and returns the new number of
/// completed steps. Fails with the child's stderr if it exits by itself or does not report in time.
fn run_and_kill_child(dir: &Path, seed: u64, completed_steps: u64, kill_point: KillPoint) -> Result<u64, String> {
    let mut child = Command::new(std::env::current_exe().unwrap())
        .args([
            "--exact",
            "store::tests::kills::child_process",
            "--ignored",
            "--nocapture",
        ])
        .env(DIR_VARIABLE, dir)
        .env(SEED_VARIABLE, seed.to_string())
        .env(STEPS_VARIABLE, completed_steps.to_string())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let stderr = child.stderr.take().unwrap();
    let stderr_reader = std::thread::spawn(move || std::io::read_to_string(stderr).unwrap());
    let reports = read_reports(child.stdout.take().unwrap());

    let next_report = || reports.recv_timeout(CHILD_TIMEOUT).ok();
    let has_started = next_report().is_some_and(|message| message == "opening");
    let steps_at_open: Option<u64> = if kill_point.after_open {
        next_report().and_then(|message| message.parse().ok())
    } else {
        None
    };
    std::thread::sleep(kill_point.delay);
    child.kill().unwrap();

    let last_reported_steps: Option<u64> = reports.iter().filter_map(|message| message.parse().ok()).last();
    let status = child.wait().unwrap();
    let error_output = stderr_reader.join().unwrap();

    let reached_kill_point = has_started && (!kill_point.after_open || steps_at_open.is_some());
    if status.signal() != Some(SIGKILL) || !reached_kill_point {
        return Err(format!("{status}, steps at open: {steps_at_open:?}\n{error_output}"));
    }
    Ok(last_reported_steps.or(steps_at_open).unwrap_or(completed_steps))
}

/// Set `OMMA_SEED` to repeat the random choices, and `OMMA_KILLS` to change the number of kills.
#[test]
fn flushed_data_survives_kills() {
    let seed = test_seed();
    let kill_count = env_number("OMMA_KILLS").unwrap_or(15);
    let mut rng = StdRng::seed_from_u64(seed);
    let dir = tempfile::tempdir().unwrap();
    let store_dir = dir.path().join("store");

    let mut steps = 0;
    let mut kills_without_progress = 0;
    for kill in 0..=kill_count {
        // The last child only verifies what the earlier ones left behind.
        let kill_point = if kill == kill_count {
            KillPoint::RIGHT_AFTER_OPEN
        } else {
            KillPoint::random(&mut rng)
        };

        match run_and_kill_child(&store_dir, seed, steps, kill_point) {
            Ok(new_steps) if new_steps == steps => kills_without_progress += 1,
            Ok(new_steps) => steps = new_steps,
            Err(reason) => {
                println!("the store is kept in {}", dir.keep().display());
                panic!("OMMA_SEED={seed}: after {kill} kills and {steps} steps: {reason}");
            }
        }
    }

    println!("{kill_count} kills, {kills_without_progress} of them before any progress, {steps} steps");
    assert!(
        kill_count < 50 || (steps > kill_count && kills_without_progress > kill_count / 10),
        "too few kills happened during startup, or too few after it"
    );
}

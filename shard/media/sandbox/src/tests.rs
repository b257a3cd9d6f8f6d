//! Tests of the sandbox with a worker that misbehaves on request.

use std::hash::RandomState;
use std::hint::black_box;
use std::time::{Duration, Instant};

use serde::Deserialize;

use super::*;

/// The servers' allocator, which must not weaken the memory limit.
#[global_allocator]
static ALLOCATOR: ParentOnly<mimalloc::MiMalloc> = ParentOnly(mimalloc::MiMalloc);

const LONG_TIME_LIMIT: Duration = Duration::from_secs(60);
const SHORT_TIME_LIMIT: Duration = Duration::from_millis(200);
const MAX_PAYLOAD_BYTES: u64 = 4 << 20;
/// The parent rejects memory reservations of at least this many bytes.
const REJECTED_RESERVATION: u64 = 1 << 40;
/// Tasks with this file claim that it is the same as the previous task's.
const UNCHANGED_FILE: &[u8] = b"same";

/// What the test worker does before it returns the input file as its payload.
#[derive(Serialize, Deserialize)]
enum Action {
    Echo,
    Abort,
    SpinForever,
    Sleep,
    SleepForever,
    Allocate {
        reserved_bytes: u64,
        allocated_bytes: usize,
    },
    ReserveForever,
    /// Makes the runtime ask the system for the page size and random numbers, and name a thread.
    UseThread,
    /// Attempts forbidden operations, and responds with the names of those that succeeded.
    Escape {
        parent_pid: i32,
        port: u16,
    },
}

struct TestWorker;

register!(TestWorker);

impl Protocol for TestWorker {
    const NAME: &'static str = "omma-test";
    type Request = Action;
    type Response = Vec<String>;
}

impl Worker for TestWorker {
    type Protocol = Self;

    fn start() -> Self {
        Self
    }

    fn run(&mut self, action: Action, file: &[u8], reserve: &mut dyn FnMut(u64)) -> (Vec<String>, Vec<u8>) {
        match action {
            Action::Echo => {}
            Action::Abort => std::process::abort(),
            Action::SpinForever => while black_box(true) {},
            Action::Sleep => std::thread::park_timeout(Duration::from_millis(400)),
            Action::SleepForever => loop {
                std::thread::park();
            },
            Action::Allocate {
                reserved_bytes,
                allocated_bytes,
            } => {
                reserve(reserved_bytes);
                black_box(Vec::<u8>::with_capacity(allocated_bytes));
            }
            Action::ReserveForever => loop {
                reserve(1);
            },
            Action::UseThread => {
                let thread = std::thread::Builder::new().name("codec".to_owned());
                let handle = thread.spawn(|| black_box(RandomState::new())).unwrap();
                handle.join().unwrap();
            }
            Action::Escape { parent_pid, port } => return (attempt_escape(parent_pid, port), Vec::new()),
        }
        (Vec::new(), file.to_vec())
    }
}

/// Returns the names of the forbidden operations that succeed.
fn attempt_escape(parent_pid: i32, port: u16) -> Vec<String> {
    use rustix::process::{Pid, Resource, Rlimit, setrlimit, test_kill_process};

    let parent = Pid::from_raw(parent_pid).unwrap();
    let has_memory_limit = cfg!(target_os = "linux");
    let unlimited = Rlimit {
        current: None,
        maximum: None,
    };
    let attempts = [
        ("read a file", std::fs::File::open("/etc/passwd").is_ok()),
        ("write a file", std::fs::File::create("/dev/null").is_ok()),
        ("connect", std::net::TcpStream::connect(("127.0.0.1", port)).is_ok()),
        ("start a program", std::process::Command::new("/bin/sh").spawn().is_ok()),
        ("signal the parent", test_kill_process(parent).is_ok()),
        (
            "raise the memory limit",
            has_memory_limit && setrlimit(Resource::As, unlimited).is_ok(),
        ),
        ("read the environment", std::env::var_os("PATH").is_some()),
    ];
    attempts
        .into_iter()
        .filter(|(_, succeeded)| *succeeded)
        .map(|(name, _)| name.to_owned())
        .collect()
}

fn run_action(
    sandbox: &mut Sandbox<TestWorker>,
    action: Action,
    file: &[u8],
    time_limit: Duration,
) -> Result<(Vec<String>, Vec<u8>), Failure> {
    sandbox.run(Task {
        request: &action,
        file,
        is_same_file: file == UNCHANGED_FILE,
        time_limit,
        deadline: Instant::now() + 2 * LONG_TIME_LIMIT,
        max_payload_bytes: MAX_PAYLOAD_BYTES,
        reserve: &mut |bytes| (bytes < REJECTED_RESERVATION).then_some(bytes),
    })
}

/// Returns the file that the child has after being sent `file`.
fn echo(sandbox: &mut Sandbox<TestWorker>, file: &[u8]) -> Vec<u8> {
    let (_, payload) = run_action(sandbox, Action::Echo, file, LONG_TIME_LIMIT).unwrap();
    payload
}

#[test]
fn misbehaving_child_fails_only_its_own_task() {
    let allocate = |reserved_bytes, allocated_bytes| Action::Allocate {
        reserved_bytes,
        allocated_bytes,
    };
    let mut cases = vec![
        (Action::Abort, LONG_TIME_LIMIT, "crashed"),
        (Action::SpinForever, SHORT_TIME_LIMIT, "too long"),
        (Action::ReserveForever, LONG_TIME_LIMIT, "crashed"),
        (allocate(REJECTED_RESERVATION, 0), LONG_TIME_LIMIT, "deadline"),
    ];
    if cfg!(target_os = "linux") {
        cases.push((allocate(1 << 20, 1 << 30), LONG_TIME_LIMIT, "its memory"));
    }

    let mut sandbox = Sandbox::new();
    let file = vec![7; 3 << 20];
    for (action, time_limit, expected) in cases {
        let failure = run_action(&mut sandbox, action, b"x", time_limit).unwrap_err();
        assert!(
            failure.to_string().contains(expected),
            "{failure} instead of {expected}"
        );

        let (_, payload) = run_action(&mut sandbox, allocate(1 << 30, 1 << 30), &file, LONG_TIME_LIMIT).unwrap();
        assert!(payload == file, "the next task returned the wrong payload");
    }
}

#[test]
fn oversized_payload_is_reported_as_a_crash() {
    let file = vec![0; 5 << 20];
    let result = run_action(&mut Sandbox::new(), Action::Echo, &file, LONG_TIME_LIMIT);
    assert!(matches!(result, Err(Failure::Crashed(_))));
}

#[test]
fn unchanged_file_is_sent_only_to_a_new_child() {
    let mut sandbox = Sandbox::new();

    assert_eq!(echo(&mut sandbox, UNCHANGED_FILE), UNCHANGED_FILE);
    assert_eq!(echo(&mut sandbox, b"new"), b"new");
    assert_eq!(echo(&mut sandbox, UNCHANGED_FILE), b"new");
}

#[test]
fn isolated_child_can_use_threads() {
    let (_, payload) = run_action(&mut Sandbox::new(), Action::UseThread, b"x", LONG_TIME_LIMIT).unwrap();
    assert_eq!(payload, b"x");
}

#[test]
fn child_cannot_access_files_the_network_or_other_processes() {
    let missing_protection = Sandbox::<TestWorker>::check_isolation().unwrap();
    let expected = cfg!(target_os = "macos").then_some("their memory cannot be limited (unsupported)");
    assert_eq!(missing_protection.as_deref(), expected);

    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let escape = Action::Escape {
        parent_pid: std::process::id() as i32,
        port: listener.local_addr().unwrap().port(),
    };
    let (succeeded, _) = run_action(&mut Sandbox::new(), escape, b"x", LONG_TIME_LIMIT).unwrap();

    assert!(succeeded.is_empty(), "{succeeded:?}");
}

#[test]
#[cfg(target_os = "linux")]
fn only_cpu_time_counts_toward_the_limit() {
    let mut sandbox = Sandbox::new();

    assert!(run_action(&mut sandbox, Action::Sleep, b"x", SHORT_TIME_LIMIT).is_ok());

    let result = run_action(&mut sandbox, Action::SpinForever, b"x", SHORT_TIME_LIMIT);
    assert!(matches!(result, Err(Failure::TooSlow)));
}

#[test]
#[cfg(target_os = "linux")]
fn child_that_sleeps_forever_is_reported_as_stalled_and_replaced() {
    let mut sandbox = Sandbox::new();

    let result = run_action(&mut sandbox, Action::SleepForever, b"x", SHORT_TIME_LIMIT);
    assert!(matches!(result, Err(Failure::Stalled)));

    assert_eq!(echo(&mut sandbox, b"next"), b"next");
}

#[test]
fn no_child_is_started_for_a_worker_that_is_not_linked() {
    struct Unregistered;

    impl Protocol for Unregistered {
        const NAME: &'static str = "omma-missing";
        type Request = ();
        type Response = ();
    }

    let error = Sandbox::<Unregistered>::check_isolation().unwrap_err();
    assert!(error.to_string().contains("lacks the worker omma-missing"), "{error}");
}

/// Defines and registers a worker that runs `$start` before it is isolated.
macro_rules! starting_worker {
    ($worker:ident, $name:literal, $start:expr) => {
        struct $worker;

        register!($worker);

        impl Protocol for $worker {
            const NAME: &'static str = $name;
            type Request = ();
            type Response = ();
        }

        impl Worker for $worker {
            type Protocol = Self;

            fn start() -> Self {
                $start
            }

            fn run(&mut self, (): (), _: &[u8], _: &mut dyn FnMut(u64)) -> ((), Vec<u8>) {
                ((), Vec::new())
            }
        }
    };
}

#[test]
fn death_before_isolation_is_not_blamed_on_the_sandbox() {
    starting_worker!(Aborting, "omma-aborting", std::process::abort());

    let error = Sandbox::<Aborting>::check_isolation().unwrap_err().to_string();
    assert!(error.starts_with("it died while loading its libraries"), "{error}");
    assert!(error.contains("SIGABRT"), "{error}");
}

#[test]
#[cfg(target_os = "linux")]
fn death_during_isolation_is_reported_with_its_cause() {
    use seccompiler::{BpfProgram, SeccompAction, SeccompFilter};

    // A service manager's filter can kill a process for installing another filter.
    starting_worker!(Forbidden, "omma-forbidden", {
        let rules = [(libc::SYS_seccomp, Vec::new())].into();
        let architecture = std::env::consts::ARCH.try_into().unwrap();
        let filter = SeccompFilter::new(rules, SeccompAction::Allow, SeccompAction::KillProcess, architecture);
        seccompiler::apply_filter(&BpfProgram::try_from(filter.unwrap()).unwrap()).unwrap();
        Self
    });

    let error = Sandbox::<Forbidden>::check_isolation().unwrap_err().to_string();
    assert!(
        error.starts_with("it died while entering the operating system's sandbox"),
        "{error}"
    );
    assert!(error.contains("SIGSYS"), "{error}");
}

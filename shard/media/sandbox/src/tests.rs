use std::hint::black_box;
use std::time::{Duration, Instant};

use serde::Deserialize;

use super::*;

#[derive(Serialize, Deserialize)]
enum Deed {
    Echo,
    Abort,
    Loop,
    Sleep,
    SleepForever,
    /// Reserves the first number of bytes, and takes the second.
    Allocate(u64, usize),
    ReserveForEver,
    /// Replies with the forbidden things that have worked.
    Escape {
        parent: i32,
        port: u16,
    },
}

struct Rogue;

register!(Rogue);

impl Work for Rogue {
    const NAME: &'static str = "omma-rogue";
    type Request = Deed;
    type Reply = Vec<String>;

    fn start() -> Self {
        Self
    }

    fn run(&mut self, deed: Deed, file: &[u8], reserve: &mut dyn FnMut(u64)) -> (Vec<String>, Vec<u8>) {
        match deed {
            Deed::Echo => {}
            Deed::Abort => std::process::abort(),
            Deed::Loop => while black_box(true) {},
            Deed::Sleep => std::thread::park_timeout(Duration::from_millis(400)),
            Deed::SleepForever => loop {
                std::thread::park();
            },
            Deed::Allocate(reserved, taken) => {
                reserve(reserved);
                black_box(Vec::<u8>::with_capacity(taken));
            }
            Deed::ReserveForEver => loop {
                reserve(1);
            },
            Deed::Escape { parent, port } => return (escape(parent, port), Vec::new()),
        }
        (Vec::new(), file.to_vec())
    }
}

fn escape(parent: i32, port: u16) -> Vec<String> {
    use rustix::process::{Pid, Resource, Rlimit, setrlimit, test_kill_process};
    let attempts = [
        ("read a file", std::fs::File::open("/etc/passwd").is_ok()),
        ("write a file", std::fs::File::create("/dev/null").is_ok()),
        ("connect", std::net::TcpStream::connect(("127.0.0.1", port)).is_ok()),
        ("start a program", std::process::Command::new("/bin/sh").spawn().is_ok()),
        ("signal", test_kill_process(Pid::from_raw(parent).unwrap()).is_ok()),
        (
            "raise its limit",
            setrlimit(
                Resource::As,
                Rlimit {
                    current: None,
                    maximum: None,
                },
            )
            .is_ok(),
        ),
        ("read the environment", std::env::var_os("PATH").is_some()),
    ];
    attempts
        .iter()
        .filter(|(_, has_worked)| *has_worked)
        .map(|(what, _)| (*what).to_owned())
        .collect()
}

const LONG: Duration = Duration::from_secs(60);
const SHORT: Duration = Duration::from_millis(200);

fn ask(
    sandbox: &mut Sandbox<Rogue>,
    deed: Deed,
    file: &[u8],
    limit: Duration,
) -> Result<(Vec<String>, Vec<u8>), Failure> {
    let (deadline, is_same_file) = (Instant::now() + 2 * LONG, file == b"same");
    let reserve = &mut |bytes| (bytes < 1 << 40).then_some(bytes);
    sandbox.run(Task {
        request: &deed,
        file,
        is_same_file,
        time_limit: limit,
        deadline,
        max_reply_bytes: 4 << 20,
        reserve,
    })
}

#[test]
fn each_misdeed_costs_one_error() {
    let mut sandbox = Sandbox::new();
    let mut misdeeds = vec![
        (Deed::Abort, LONG, "crashed"),
        (Deed::Loop, SHORT, "too long"),
        (Deed::ReserveForEver, LONG, "crashed"),
        (Deed::Allocate(1 << 40, 0), LONG, "deadline"),
    ];
    misdeeds.extend(cfg!(target_os = "linux").then_some((Deed::Allocate(1 << 20, 1 << 30), LONG, "its memory")));
    let file = vec![7; 3 << 20];
    for (deed, limit, told) in misdeeds {
        let failure = ask(&mut sandbox, deed, b"x", limit).unwrap_err();
        assert!(failure.to_string().contains(told), "{failure} instead of {told}");
        assert!(
            ask(&mut sandbox, Deed::Allocate(1 << 30, 1 << 30), &file, LONG)
                .unwrap()
                .1
                == file
        );
    }
    assert!(
        matches!(
            ask(&mut sandbox, Deed::Echo, &[0; 5 << 20], LONG),
            Err(Failure::Crashed(_))
        ),
        "too long a reply"
    );
}

#[test]
fn a_file_is_only_sent_again_to_a_new_child() {
    let mut sandbox = Sandbox::new();
    let replies = [&b"same"[..], b"new", b"same"].map(|file| ask(&mut sandbox, Deed::Echo, file, LONG).unwrap().1);
    assert_eq!(replies, [&b"same"[..], b"new", b"new"]);
}

#[test]
#[cfg(target_os = "linux")]
fn a_child_reaches_nothing() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let (parent, port) = (std::process::id() as i32, listener.local_addr().unwrap().port());
    assert_eq!(Sandbox::<Rogue>::weakness().unwrap(), None);
    let escaped = ask(&mut Sandbox::new(), Deed::Escape { parent, port }, b"x", LONG)
        .unwrap()
        .0;
    assert_eq!(escaped, [""; 0]);
}

#[test]
#[cfg(target_os = "linux")]
fn only_cpu_time_counts_toward_the_limit() {
    let mut sandbox = Sandbox::new();

    assert!(ask(&mut sandbox, Deed::Sleep, b"x", SHORT).is_ok());
    assert!(matches!(
        ask(&mut sandbox, Deed::Loop, b"x", SHORT),
        Err(Failure::TooSlow)
    ));
}

#[test]
#[cfg(target_os = "linux")]
fn a_child_that_sleeps_forever_is_replaced_without_blaming_the_file() {
    let mut sandbox = Sandbox::new();

    assert!(matches!(
        ask(&mut sandbox, Deed::SleepForever, b"x", SHORT),
        Err(Failure::Stalled)
    ));
    assert_eq!(ask(&mut sandbox, Deed::Echo, b"next", LONG).unwrap().1, b"next");
}

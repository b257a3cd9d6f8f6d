//! The parent's side of the sandbox: it starts a child process, sends it tasks, and enforces their limits.
//!
//! Before a large allocation, the child sends a *reservation*: a request for an amount of memory. The parent waits
//! until that memory is available, raises the child's memory limit, and lets the child continue.

use std::io::{self, ErrorKind, Read, Write};
use std::marker::PhantomData;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use crate::clock::cpu_time;
use crate::protocol::{ChildMessage, WORKER_ENV_VAR, receive, send};
use crate::{Protocol, registry};

/// The only environment variables that a child inherits. They specify where shared libraries are.
const INHERITED_ENV_VARS: [&str; 3] = ["LD_LIBRARY_PATH", "DYLD_LIBRARY_PATH", "LIBHEIF_PLUGIN_PATH"];
/// The address space that a child may use without a reservation, for stacks, lookup tables and allocator caches.
const UNRESERVED_BYTES: u64 = 256 << 20;
/// The interval at which the time limits are checked while waiting for a child.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The minimum stall timeout. A child has stalled if it uses no CPU time for this long or for its task's time limit,
/// whichever is longer.
const MIN_STALL_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum time that a child may take to start.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum number of memory reservations per task. It must be bounded because each one restarts the time limit.
const MAX_RESERVATIONS: usize = 8;
/// The signals that indicate that a child was killed from outside. No fault in a program raises them.
const EXTERNAL_SIGNALS: [i32; 4] = [libc::SIGHUP, libc::SIGINT, libc::SIGKILL, libc::SIGTERM];

/// The reason why a task produced no response. The child process is gone, and the next task starts a new one.
///
/// Each message completes a sentence that the caller starts, as in "the decoder" + " takes too long".
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The child process could not be started. The input is not the cause.
    #[error("cannot be started: {0}")]
    NotStarted(io::Error),
    /// The child crashed, violated the protocol, or used more memory than it had reserved. Holds its exit status.
    #[error("has crashed or exceeded its memory ({0})")]
    Crashed(String),
    /// The child was killed by another process or by the kernel's OOM killer. The input is not the cause.
    #[error("was killed ({0})")]
    Killed(ExitStatus),
    /// The child exceeded [`Task::time_limit`].
    #[error("takes too long")]
    TooSlow,
    /// The child was blocked, stopped or starved of CPU time. A retry may succeed.
    #[error("was killed because it made no progress")]
    Stalled,
    /// [`Task::deadline`] has passed, or [`Task::reserve`] rejected a reservation.
    #[error("was not finished before the deadline")]
    Cancelled,
}

/// A request to a [`Worker`](crate::Worker), with its resource limits.
pub struct Task<'a, Request> {
    /// The parameters for the worker.
    pub request: &'a Request,
    /// The untrusted input.
    pub file: &'a [u8],
    /// Whether `file` is the same as in the previous task. If so, it is not sent again to a child that still has it.
    pub is_same_file: bool,
    /// The maximum CPU time, counted from the start of the task or from its latest memory reservation. Time spent
    /// waiting for a CPU does not count. Outside Linux, this limits wall-clock time instead.
    pub time_limit: Duration,
    /// The time at which the caller stops waiting for the response.
    pub deadline: Instant,
    /// The maximum size of the binary payload that accompanies the response.
    pub max_payload_bytes: u64,
    /// Called when the worker reserves memory. It must block until the requested number of bytes is available, and
    /// return the number that the child may use. Returning `None` cancels the task.
    pub reserve: &'a mut dyn FnMut(u64) -> Option<u64>,
}

/// Runs tasks of the protocol `P` in a child process, one at a time.
///
/// The child is started on first use and reused until a task fails. It inherits the scheduling priority of the thread
/// that starts it, and Linux kills it when that thread exits. A sandbox is therefore not `Send`.
pub struct Sandbox<P> {
    child: Option<ChildProcess>,
    protocol: PhantomData<*const P>,
}

impl<P: Protocol> Default for Sandbox<P> {
    fn default() -> Self {
        Self::new()
    }
}

impl<P: Protocol> Sandbox<P> {
    /// Creates a sandbox without starting a child process.
    pub const fn new() -> Self {
        Self {
            child: None,
            protocol: PhantomData,
        }
    }

    /// Starts a temporary child process to test the isolation, and blocks until it is ready. Returns `None` if the
    /// child is fully isolated, and otherwise a message that says which protection is missing.
    ///
    /// # Errors
    /// Fails if the child process cannot be started.
    pub fn check_isolation() -> io::Result<Option<String>> {
        let mut child = ChildProcess::start(P::NAME)?;
        Ok(child.isolation_error.take())
    }

    /// Runs a task, and blocks until the worker returns its response and binary payload.
    /// Both are untrusted, because the input may have taken over the child.
    ///
    /// # Errors
    /// Fails if the child cannot be started, dies, or exceeds one of the task's limits. See [`Failure`].
    pub fn run(&mut self, mut task: Task<'_, P::Request>) -> Result<(P::Response, Vec<u8>), Failure> {
        // A child that died while idle is replaced, rather than making this task fail.
        let mut child = match self.child.take().and_then(ChildProcess::into_alive) {
            Some(child) => child,
            None => {
                task.is_same_file = false;
                ChildProcess::start(P::NAME).map_err(Failure::NotStarted)?
            }
        };

        match child.run_task::<P>(task) {
            Ok(output) => {
                self.child = Some(child);
                Ok(output)
            }
            Err(error) => match error.downcast::<Failure>() {
                Ok(failure) => Err(failure),
                Err(io_error) => Err(classify_exit(&io_error, child.kill_and_wait())),
            },
        }
    }
}

/// Determines why a child failed, from the `error` that ended the communication and from the child's exit `status`.
fn classify_exit(error: &io::Error, status: io::Result<ExitStatus>) -> Failure {
    let status = match status {
        Ok(status) => status,
        Err(wait_error) => return Failure::Crashed(wait_error.to_string()),
    };

    // The exit signal only matters if the child disconnected by itself. After a protocol violation, the child was
    // still running, and the SIGKILL came from the parent.
    if is_disconnection(error) && status.signal().is_some_and(|signal| EXTERNAL_SIGNALS.contains(&signal)) {
        Failure::Killed(status)
    } else {
        Failure::Crashed(status.to_string())
    }
}

/// Returns whether `error` means that the child has closed its socket, which it only does by exiting.
fn is_disconnection(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::UnexpectedEof | ErrorKind::BrokenPipe | ErrorKind::ConnectionReset
    )
}

/// A running child process. Dropping it kills the process.
struct ChildProcess {
    process: Child,
    socket: UnixStream,
    /// The size of the idle child's virtual address space in bytes, or 0 if it is unknown.
    idle_address_space: u64,
    /// The size of the previous task's file, which the child still holds.
    cached_file_bytes: u64,
    /// The reason why the child is not fully isolated, if it is not.
    isolation_error: Option<String>,
}

impl ChildProcess {
    /// Starts a child for the worker with the given name, and waits until it is ready.
    fn start(worker_name: &str) -> io::Result<Self> {
        registry::require(worker_name)?;

        let (socket, child_socket) = UnixStream::pair()?;
        socket.set_read_timeout(Some(POLL_INTERVAL))?;
        socket.set_write_timeout(Some(POLL_INTERVAL))?;
        let mut child = Self {
            process: spawn(worker_name, child_socket)?,
            socket,
            idle_address_space: 0,
            cached_file_bytes: 0,
            isolation_error: None,
        };

        let deadline = Instant::now() + STARTUP_TIMEOUT;
        let message = child.await_startup_step("while loading its libraries", deadline)?;
        let ChildMessage::Isolating { idle_address_space } = message else {
            return Err(ErrorKind::InvalidData.into());
        };
        child.idle_address_space = idle_address_space;

        let step = "while entering the operating system's sandbox, which a security policy may forbid";
        let ChildMessage::Ready { isolation_error } = child.await_startup_step(step, deadline)? else {
            return Err(ErrorKind::InvalidData.into());
        };

        // The message completes a log line about all child processes: "... in separate processes, but their memory
        // ...".
        let memory_limit_error = child
            .set_memory_limit(0)
            .err()
            .map(|error| format!("their memory cannot be limited ({error})"));
        child.isolation_error = isolation_error.or(memory_limit_error);
        Ok(child)
    }

    /// Waits for the message that ends a step of the child's startup. If the child dies instead, the error has its exit
    /// status, and `step` completes the sentence "it died".
    fn await_startup_step(&mut self, step: &str, deadline: Instant) -> io::Result<ChildMessage<()>> {
        match receive(&mut self.channel(STARTUP_TIMEOUT, deadline), 0) {
            Ok((message, _)) => Ok(message),
            Err(error) if is_disconnection(&error) => {
                let status = self.kill_and_wait()?;
                Err(io::Error::other(format!("it died {step} ({status})")))
            }
            Err(error) => Err(error),
        }
    }

    /// Returns the child if its process is still running.
    fn into_alive(mut self) -> Option<Self> {
        matches!(self.process.try_wait(), Ok(None)).then_some(self)
    }

    /// Sends a task, serves the child's memory reservations, and returns its response and payload.
    /// If the task exceeds a time limit or is canceled, the error wraps a [`Failure`].
    fn run_task<P: Protocol>(&mut self, task: Task<'_, P::Request>) -> io::Result<(P::Response, Vec<u8>)> {
        // Leave room for the previous file, the new file, and two copies of the new file.
        let file_bytes = task.file.len() as u64;
        let file_memory = self.cached_file_bytes + 3 * file_bytes;
        self.cached_file_bytes = file_bytes;
        // The error is ignored here, because `Sandbox::check_isolation` reports systems that cannot limit memory.
        let _ = self.set_memory_limit(file_memory);

        let mut channel = self.channel(task.time_limit, task.deadline);
        let file = if task.is_same_file { &[] } else { task.file };
        send(&mut channel, &(task.request, task.is_same_file), file)?;

        for _ in 0..=MAX_RESERVATIONS {
            let (message, payload) = receive(&mut channel, task.max_payload_bytes)?;
            match message {
                ChildMessage::Done(response) => return Ok((response, payload)),
                ChildMessage::Reserve(bytes) => {
                    let granted = (task.reserve)(bytes).ok_or_else(|| io::Error::other(Failure::Cancelled))?;
                    // Add 50 %, because the limit applies to address space, which exceeds the memory that is really
                    // used.
                    let _ = self.set_memory_limit(file_memory.saturating_add(granted).saturating_add(granted / 2));

                    channel = self.channel(task.time_limit, task.deadline);
                    send(&mut channel, &(), &[])?;
                }
                ChildMessage::Isolating { .. } | ChildMessage::Ready { .. } => break,
            }
        }
        Err(ErrorKind::InvalidData.into())
    }

    /// Returns a channel to the child that allows it `time_limit` of CPU time from now on.
    fn channel(&self, time_limit: Duration, deadline: Instant) -> Channel<'_> {
        Channel {
            child: self,
            max_cpu_time: cpu_time(self.process.id()).saturating_add(time_limit),
            stall_timeout: time_limit.max(MIN_STALL_TIMEOUT),
            deadline,
        }
    }

    /// Limits the child's address space to its idle size, plus [`UNRESERVED_BYTES`], plus `extra_bytes`.
    /// The child cannot raise this soft limit, because seccomp blocks the system call.
    #[cfg(target_os = "linux")]
    fn set_memory_limit(&self, extra_bytes: u64) -> io::Result<()> {
        use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};

        let hard_limit = getrlimit(Resource::As).maximum;
        let soft_limit = extra_bytes
            .saturating_add(self.idle_address_space + UNRESERVED_BYTES)
            .min(hard_limit.unwrap_or(u64::MAX));
        let limit = Rlimit {
            current: Some(soft_limit),
            maximum: hard_limit,
        };
        prlimit(Some(Pid::from_child(&self.process)), Resource::As, limit)?;
        Ok(())
    }

    /// Always fails, because only Linux can limit the memory of another process.
    #[cfg(not(target_os = "linux"))]
    fn set_memory_limit(&self, _extra_bytes: u64) -> io::Result<()> {
        // This avoids warnings about dead code.
        let _ = (self.idle_address_space, UNRESERVED_BYTES);
        Err(ErrorKind::Unsupported.into())
    }

    /// Kills the child unless it has already exited, and returns its exit status.
    fn kill_and_wait(&mut self) -> io::Result<ExitStatus> {
        let _ = self.process.kill();
        self.process.wait()
    }
}

impl Drop for ChildProcess {
    fn drop(&mut self) {
        let _ = self.kill_and_wait();
    }
}

/// Starts the current executable as a child for the named worker, with `child_socket` as its standard input.
///
/// The parent's copy of `child_socket` is closed on return, so that the parent sees the end of the stream if the child
/// dies.
fn spawn(worker_name: &str, child_socket: UnixStream) -> io::Result<Child> {
    // On Linux, this path refers to the running executable even after an upgrade has replaced its file.
    let executable = if cfg!(target_os = "linux") {
        "/proc/self/exe".into()
    } else {
        std::env::current_exe()?
    };
    let inherited_env = INHERITED_ENV_VARS
        .iter()
        .filter_map(|name| Some((name, std::env::var_os(name)?)));

    Command::new(executable)
        .arg0(worker_name)
        .env_clear()
        .envs(inherited_env)
        // By default, glibc would reserve 64 MiB of address space for each thread's arena.
        .env("MALLOC_ARENA_MAX", "1")
        // Without huge pages, page faults take up to a fifth of the time to decode a large image.
        .env("GLIBC_TUNABLES", "glibc.malloc.hugetlb=1")
        .env(WORKER_ENV_VAR, worker_name)
        .stdin(OwnedFd::from(child_socket))
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
}

/// The socket to a child, with time limits. Once a limit is exceeded, I/O fails with an error that wraps a [`Failure`].
struct Channel<'a> {
    child: &'a ChildProcess,
    /// The task fails with [`Failure::TooSlow`] once the child's total CPU time exceeds this value.
    max_cpu_time: Duration,
    /// How long the child may go without using any CPU time.
    stall_timeout: Duration,
    deadline: Instant,
}

impl Channel<'_> {
    /// Retries a read or write whenever the socket times out, and checks the time limits before each attempt.
    fn with_time_limits(&self, mut transfer: impl FnMut(&UnixStream) -> io::Result<usize>) -> io::Result<usize> {
        let mut previous_cpu_time = None;
        // Add up the idle time from poll intervals instead of reading a clock. Otherwise, a pause of the whole machine
        // would look like a stalled child.
        let mut idle_time = Duration::ZERO;

        loop {
            let current_cpu_time = cpu_time(self.child.process.id());
            if current_cpu_time > self.max_cpu_time {
                return Err(io::Error::other(Failure::TooSlow));
            }

            if previous_cpu_time == Some(current_cpu_time) {
                idle_time += POLL_INTERVAL;
            } else {
                idle_time = Duration::ZERO;
            }
            previous_cpu_time = Some(current_cpu_time);
            if idle_time > self.stall_timeout {
                return Err(io::Error::other(Failure::Stalled));
            }

            if Instant::now() > self.deadline {
                return Err(io::Error::other(Failure::Cancelled));
            }

            match transfer(&self.child.socket) {
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {}
                result => return result,
            }
        }
    }
}

impl Read for Channel<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.with_time_limits(|mut socket| socket.read(buffer))
    }
}

impl Write for Channel<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.with_time_limits(|mut socket| socket.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

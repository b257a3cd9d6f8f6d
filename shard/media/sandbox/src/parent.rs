//! Starts a child, gives it tasks, and holds it to its limits.

use std::io::{self, ErrorKind, Read, Write};
use std::marker::PhantomData;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use crate::Work;
use crate::clock::cpu_time;
use crate::message::{FromChild, WORK_VARIABLE, receive, send};

/// The variables that a child inherits: those that say where libraries are.
const INHERITED: [&str; 3] = ["LD_LIBRARY_PATH", "DYLD_LIBRARY_PATH", "LIBHEIF_PLUGIN_PATH"];
/// Addresses that a child may use without a reservation, in bytes: for stacks, tables, and what its allocator keeps.
const SPARE_BYTES: u64 = 256 << 20;
/// How often the clock is read while a child says nothing.
const POLL: Duration = Duration::from_millis(20);
/// A child has stalled if it uses no CPU time for as long as its task's time limit, but at least for this long.
const MIN_STALL_TIME: Duration = Duration::from_secs(2);
/// Longest time for the start of a child.
const START_TIME: Duration = Duration::from_secs(60);
/// Most reservations of one task. Each one starts its time anew.
const MAX_RESERVATIONS: usize = 8;

/// Why a task has no reply. Its child has been killed; the next task gets a new one.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// This is not the task's fault.
    #[error("cannot be started: {0}")]
    NotStarted(io::Error),
    /// With how it ended. A child that needs more memory than it has reserved ends like this, too.
    #[error("has crashed or exceeded its memory ({0})")]
    Crashed(String),
    /// By another process, or by the kernel when memory is short. This is not the task's fault.
    #[error("was killed ({0})")]
    Killed(ExitStatus),
    /// See [`Task::time_limit`].
    #[error("takes too long")]
    TooSlow,
    /// The child was blocked, stopped or starved of CPU time. A retry may succeed.
    #[error("was killed because it made no progress")]
    Stalled,
    /// The deadline has passed, or memory was refused.
    #[error("was not finished before the deadline")]
    Cancelled,
}

/// A request, and its limits.
pub struct Task<'a, Request> {
    /// What to do.
    pub request: &'a Request,
    /// The bytes that it is about.
    pub file: &'a [u8],
    /// The previous task had the same file, so that it need not be copied again.
    pub is_same_file: bool,
    /// Maximum CPU time of the work since its latest reservation. Waiting for a busy machine does not count, except outside
    /// Linux, where this is wall-clock time.
    pub time_limit: Duration,
    /// When nobody waits for the reply any longer.
    pub deadline: Instant,
    /// Most bytes beside the reply.
    pub max_reply_bytes: u64,
    /// Waits for so many bytes of memory, and returns how many the child may use. `None` cancels the task.
    pub reserve: &'a mut dyn FnMut(u64) -> Option<u64>,
}

/// At most one child process, which is started when it is needed. It has the priority of the thread that starts it, and ends
/// with that thread, so a sandbox stays on its thread.
pub struct Sandbox<W> {
    child: Option<Running>,
    work: PhantomData<*const W>,
}

impl<W: Work> Default for Sandbox<W> {
    fn default() -> Self {
        Self::new()
    }
}

impl<W: Work> Sandbox<W> {
    /// Starts no process yet.
    pub const fn new() -> Self {
        Self {
            child: None,
            work: PhantomData,
        }
    }

    /// Starts a child, and returns why the operating system does not confine it, if that is so. Blocks.
    ///
    /// # Errors
    /// If no child can be started.
    pub fn weakness() -> io::Result<Option<String>> {
        Running::start(W::NAME).map(|(_, weakness)| weakness)
    }

    /// Does a task; blocks. The reply and its bytes are those of a process that the file may have taken over.
    ///
    /// # Errors
    /// See [`Failure`].
    pub fn run(&mut self, mut task: Task<'_, W::Request>) -> Result<(W::Reply, Vec<u8>), Failure> {
        // One that has died meanwhile is not the fault of this task.
        let living = self
            .child
            .take()
            .and_then(|mut child| matches!(child.process.try_wait(), Ok(None)).then_some(child));
        task.is_same_file &= living.is_some();
        let mut child = match living {
            Some(child) => child,
            None => Running::start(W::NAME).map_err(Failure::NotStarted)?.0,
        };
        match child.converse::<W>(task).map_err(io::Error::downcast) {
            Ok(reply) => {
                self.child = Some(child);
                Ok(reply)
            }
            Err(Ok(failure)) => Err(failure),
            Err(Err(error)) => Err(why_ended(&error, child.end())),
        }
    }
}

/// The failure of a child that has ended with `status`, after the conversation broke off with `error`.
fn why_ended(error: &io::Error, status: io::Result<ExitStatus>) -> Failure {
    /// SIGHUP, SIGINT, SIGKILL and SIGTERM, which no fault of a program causes.
    const FROM_OUTSIDE: [i32; 4] = [1, 2, 9, 15];
    // Otherwise this process has killed it, for what it said.
    let was_gone = matches!(
        error.kind(),
        ErrorKind::UnexpectedEof | ErrorKind::BrokenPipe | ErrorKind::ConnectionReset
    );
    match status {
        Ok(status) if was_gone && status.signal().is_some_and(|signal| FROM_OUTSIDE.contains(&signal)) => {
            Failure::Killed(status)
        }
        Ok(status) => Failure::Crashed(status.to_string()),
        Err(error) => Failure::Crashed(error.to_string()),
    }
}

struct Running {
    process: Child,
    socket: UnixStream,
    /// Bytes of addresses that it uses while idle; 0 if unknown.
    address_space: u64,
    /// Bytes of the file that it still has.
    file_bytes: u64,
}

impl Running {
    fn start(name: &str) -> io::Result<(Self, Option<String>)> {
        let (socket, theirs) = UnixStream::pair()?;
        socket.set_read_timeout(Some(POLL))?;
        socket.set_write_timeout(Some(POLL))?;
        // This name holds even after an upgrade has replaced the file.
        let program = if cfg!(target_os = "linux") {
            "/proc/self/exe".into()
        } else {
            std::env::current_exe()?
        };
        let inherited = INHERITED
            .iter()
            .filter_map(|name| Some((name, std::env::var_os(name)?)));
        let mut command = Command::new(program);
        // glibc would take 64 MiB of addresses for each thread.
        command
            .arg0(name)
            .env_clear()
            .envs(inherited)
            .env("MALLOC_ARENA_MAX", "1")
            .env(WORK_VARIABLE, name);
        let process = command
            .stdin(OwnedFd::from(theirs))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        // It has the other end of the socket.
        drop(command);
        let mut child = Self {
            process,
            socket,
            address_space: 0,
            file_bytes: 0,
        };
        let mut channel = child.channel(START_TIME, Instant::now() + START_TIME);
        let (
            FromChild::<()>::Ready {
                address_space,
                weakness,
            },
            _,
        ) = receive(&mut channel, 0)?
        else {
            return Err(ErrorKind::InvalidData.into());
        };
        child.address_space = address_space;
        let unlimited = child
            .limit_memory(0)
            .err()
            .map(|error| format!("their memory cannot be limited ({error})"));
        Ok((child, weakness.or(unlimited)))
    }

    fn converse<W: Work>(&mut self, task: Task<'_, W::Request>) -> io::Result<(W::Reply, Vec<u8>)> {
        let Task {
            request,
            file,
            is_same_file,
            time_limit,
            deadline,
            max_reply_bytes,
            reserve,
        } = task;
        // The previous file, this one, and two copies of it.
        let files = std::mem::replace(&mut self.file_bytes, file.len() as u64) + 3 * file.len() as u64;
        // `weakness` has said it if this fails.
        let _ = self.limit_memory(files);
        let mut channel = self.channel(time_limit, deadline);
        send(
            &mut channel,
            &(request, is_same_file),
            if is_same_file { &[] } else { file },
        )?;
        for _ in 0..=MAX_RESERVATIONS {
            match receive(&mut channel, max_reply_bytes)? {
                (FromChild::Done(reply), bytes) => return Ok((reply, bytes)),
                (FromChild::Reserve(bytes), _) => {
                    let granted = reserve(bytes).ok_or_else(|| io::Error::other(Failure::Cancelled))?;
                    // Not all addresses are ever touched.
                    let _ = self.limit_memory(files.saturating_add(granted).saturating_add(granted / 2));
                    channel = self.channel(time_limit, deadline);
                    send(&mut channel, &(), &[])?;
                }
                (FromChild::Ready { .. }, _) => break,
            }
        }
        Err(ErrorKind::InvalidData.into())
    }

    fn channel(&self, time_limit: Duration, deadline: Instant) -> Channel<'_> {
        Channel {
            child: self,
            max_cpu_time: cpu_time(self.process.id()).saturating_add(time_limit),
            stall_time: time_limit.max(MIN_STALL_TIME),
            deadline,
        }
    }

    /// The child cannot raise the limit, since it may not make that call.
    #[cfg(target_os = "linux")]
    fn limit_memory(&self, bytes: u64) -> io::Result<()> {
        use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};
        let maximum = getrlimit(Resource::As).maximum;
        let current = bytes
            .saturating_add(self.address_space + SPARE_BYTES)
            .min(maximum.unwrap_or(u64::MAX));
        prlimit(
            Some(Pid::from_child(&self.process)),
            Resource::As,
            Rlimit {
                current: Some(current),
                maximum,
            },
        )?;
        Ok(())
    }

    #[cfg(not(target_os = "linux"))]
    fn limit_memory(&self, _: u64) -> io::Result<()> {
        let _ = (self.address_space, SPARE_BYTES);
        Err(ErrorKind::Unsupported.into())
    }

    /// Kills it, and says how it has ended.
    fn end(&mut self) -> io::Result<ExitStatus> {
        let _ = self.process.kill();
        self.process.wait()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.end();
    }
}

/// The socket to a child. Once the time is up, it fails with a [`Failure`].
struct Channel<'a> {
    child: &'a Running,
    /// The child's total CPU time at which the task is too slow.
    max_cpu_time: Duration,
    /// How long the child may go without using any CPU time.
    stall_time: Duration,
    deadline: Instant,
}

impl Channel<'_> {
    fn in_time(&self, mut transfer: impl FnMut(&UnixStream) -> io::Result<usize>) -> io::Result<usize> {
        let mut previous_cpu_time = None;
        // Counted in polls, so that a pause of the whole machine is not held against the child.
        let mut idle_time = Duration::ZERO;

        loop {
            let used = cpu_time(self.child.process.id());
            if used > self.max_cpu_time {
                return Err(io::Error::other(Failure::TooSlow));
            }

            if previous_cpu_time == Some(used) {
                idle_time += POLL;
            } else {
                idle_time = Duration::ZERO;
            }
            previous_cpu_time = Some(used);
            if idle_time > self.stall_time {
                return Err(io::Error::other(Failure::Stalled));
            }

            if Instant::now() > self.deadline {
                return Err(io::Error::other(Failure::Cancelled));
            }
            match transfer(&self.child.socket) {
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {}
                transferred => return transferred,
            }
        }
    }
}

impl Read for Channel<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.in_time(|mut socket| socket.read(into))
    }
}

impl Write for Channel<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.in_time(|mut socket| socket.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

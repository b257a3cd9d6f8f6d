//! The main loop of a child process. Its standard input is a socket that is connected to the parent.

use std::io;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;

use crate::protocol::{ChildMessage, WORKER_ENV_VAR, receive, send};
use crate::{Protocol, Worker, isolation, registry};

/// The child trusts its parent, so it accepts input files of any size.
const MAX_FILE_BYTES: u64 = u64::MAX;

/// If this process was started as a child for `W`, handles requests until the parent disconnects, and then exits.
/// In any other process, records that `W` is available, and returns.
pub fn serve_if_child<W: Worker>() {
    let is_child = std::env::var_os(WORKER_ENV_VAR).is_some_and(|name| name == W::Protocol::NAME);
    if !is_child {
        registry::add(W::Protocol::NAME);
        return;
    }

    // Standard error is /dev/null, so there is no point in formatting panic messages.
    std::panic::set_hook(Box::new(ignore_panic));
    isolation::prepare_process(W::Protocol::NAME);
    // An error means that the connection to the parent is broken, so it cannot be reported.
    let _ = serve::<W>();
    isolation::exit_immediately();
}

fn ignore_panic(_: &std::panic::PanicHookInfo<'_>) {}

fn serve<W: Worker>() -> io::Result<()> {
    let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let mut worker = W::start();

    // The parent bases the child's memory limit on the size of its address space while idle. That size is read from
    // /proc, which is only possible before entering the sandbox.
    let idle_address_space = isolation::address_space_bytes();
    send(&mut &socket, &ChildMessage::<()>::Isolating { idle_address_space }, &[])?;

    let isolation_error = isolation::enter_sandbox().err();
    send(&mut &socket, &ChildMessage::<()>::Ready { isolation_error }, &[])?;

    let mut reserve = |bytes| {
        if reserve_memory(&socket, bytes).is_err() {
            isolation::exit_immediately();
        }
    };
    let mut file = Vec::new();
    loop {
        // If a request is for the same file as the previous one, the parent does not send the file again.
        let ((request, is_same_file), new_file) =
            receive::<(<W::Protocol as Protocol>::Request, bool)>(&mut &socket, MAX_FILE_BYTES)?;
        if !is_same_file {
            file = new_file;
        }

        let (response, payload) = worker.run(request, &file, &mut reserve);
        send(&mut &socket, &ChildMessage::Done(response), &payload)?;
    }
}

/// Requests memory from the parent, and blocks until it is granted.
fn reserve_memory(mut socket: &UnixStream, bytes: u64) -> io::Result<()> {
    send(&mut socket, &ChildMessage::<()>::Reserve(bytes), &[])?;
    // The parent grants the memory by sending an empty message.
    let max_payload_bytes = 0;
    receive::<()>(&mut socket, max_payload_bytes)?;
    Ok(())
}

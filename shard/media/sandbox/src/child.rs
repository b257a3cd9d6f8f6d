//! The life of a child process. Its standard input is a socket to its parent.

use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;

use crate::message::{FromChild, WORK_VARIABLE, receive, send};
use crate::{Work, confine};

/// If this process was started as a child for `W`: does that work until the parent has gone, and ends the process.
pub fn serve_if_asked<W: Work>() {
    if std::env::var_os(WORK_VARIABLE).is_some_and(|name| name == W::NAME) {
        // A message about a panic would have nowhere to go.
        std::panic::set_hook(Box::new(drop_message));
        confine::detach(W::NAME);
        let _ = serve::<W>();
        confine::exit();
    }
}

fn drop_message(_: &std::panic::PanicHookInfo<'_>) {}

fn serve<W: Work>() -> std::io::Result<()> {
    let parent = UnixStream::from(std::io::stdin().as_fd().try_clone_to_owned()?);
    let (mut work, address_space) = (W::start(), confine::address_space());
    let weakness = confine::confine().err();
    send(
        &mut &parent,
        &FromChild::<()>::Ready {
            address_space,
            weakness,
        },
        &[],
    )?;
    let mut reserve = |bytes| {
        let asked = send(&mut &parent, &FromChild::<()>::Reserve(bytes), &[]);
        if asked.and_then(|()| receive::<()>(&mut &parent, 0)).is_err() {
            confine::exit();
        }
    };
    let mut file = Vec::new();
    loop {
        let ((request, is_same_file), new_file): ((W::Request, bool), _) = receive(&mut &parent, u64::MAX)?;
        if !is_same_file {
            file = new_file;
        }
        let (reply, bytes) = work.run(request, &file, &mut reserve);
        send(&mut &parent, &FromChild::Done(reply), &bytes)?;
    }
}

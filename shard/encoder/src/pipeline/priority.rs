//! Lowers the scheduling priority of a thread. Without privileges a thread cannot raise it again, so its work goes on on a
//! new thread.

use std::cell::Cell;
use std::thread;

/// Added to the thread's niceness. It then gets a third of the processor time of a thread that competes with it.
const NICENESS: i32 = 5;

thread_local! {
    static IS_LOWERED: Cell<bool> = const { Cell::new(false) };
}

/// Lowers the priority of this thread, once. Only Linux has priorities for single threads; elsewhere this does nothing.
pub(crate) fn lower() {
    if cfg!(target_os = "linux") && !IS_LOWERED.get() {
        IS_LOWERED.set(rustix::process::nice(NICENESS).is_ok());
    }
}

pub(crate) fn is_lowered() -> bool {
    IS_LOWERED.get()
}

/// Runs `work` until it returns false, each time on a new thread with the name and the priority of this one.
pub(crate) fn repeat_on_new_threads(work: impl Fn() -> bool + Sync) {
    let name = thread::current().name().unwrap_or_default().to_owned();
    while thread::scope(|scope| match thread::Builder::new().name(name.clone()).spawn_scoped(scope, &work) {
        Ok(started) => started.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
        Err(error) => {
            tracing::error!(%error, "cannot start a thread that decodes pictures; trying again");
            thread::sleep(std::time::Duration::from_secs(1));
            true
        }
    }) {}
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use parking_lot::Mutex;

    use super::*;

    #[test]
    fn each_thread_begins_with_the_original_priority() {
        let niceness = || rustix::process::getpriority_process(None).unwrap();
        let (original, seen) = (niceness(), Mutex::new(Vec::new()));
        repeat_on_new_threads(|| {
            let before = (niceness(), is_lowered());
            lower();
            lower();
            let mut seen = seen.lock();
            seen.push((before, (niceness(), is_lowered())));
            seen.len() < 3
        });
        assert_eq!(*seen.lock(), [((original, false), ((original + NICENESS).min(19), true)); 3]);
        assert_eq!(niceness(), original);
    }
}

//! Scoped, per-thread panic handlers, which run before unwinding starts.
//!
//! A process has only one panic hook, so this module installs a single hook that dispatches to the current thread's
//! handler.

use std::cell::RefCell;
use std::panic::PanicHookInfo;
use std::rc::Rc;
use std::sync::Once;

/// Called with a panic. Returns `true` to suppress the previous hook, which prints it.
type PanicHandler = Rc<dyn Fn(&PanicHookInfo<'_>) -> bool>;

thread_local! {
    /// The handler for panics of this thread.
    static HANDLER: RefCell<Option<PanicHandler>> = const { RefCell::new(None) };
}

/// A guard that restores the previous handler, even during unwinding.
struct RestoreHandler(Option<PanicHandler>);

impl Drop for RestoreHandler {
    fn drop(&mut self) {
        HANDLER.replace(self.0.take());
    }
}

/// Runs `work`, and calls `handler` for each panic on this thread in the meantime. The panic still unwinds.
///
/// `handler` returns `true` to suppress the previous hook, which normally prints the panic. It must not panic itself.
pub fn with_panic_handler<T>(handler: impl Fn(&PanicHookInfo<'_>) -> bool + 'static, work: impl FnOnce() -> T) -> T {
    static INSTALL_HOOK: Once = Once::new();
    INSTALL_HOOK.call_once(install_hook);
    let _restore = RestoreHandler(HANDLER.replace(Some(Rc::new(handler))));
    work()
}

fn install_hook() {
    let previous_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        // The thread-local may already be destroyed while a thread exits, and panicking here would abort the process.
        let handler = HANDLER
            .try_with(|handler| handler.try_borrow().ok().and_then(|handler| handler.clone()))
            .ok()
            .flatten();
        if !handler.is_some_and(|handler| handler(panic)) {
            previous_hook(panic);
        }
    }));
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::panic::{AssertUnwindSafe, catch_unwind};

    use super::*;

    #[test]
    fn a_panic_during_thread_exit_does_not_abort_the_process() {
        struct PanicsOnDrop;
        impl Drop for PanicsOnDrop {
            fn drop(&mut self) {
                // By now, this thread's handler is gone, or never existed.
                assert!(catch_unwind(|| panic!("late")).is_err());
            }
        }
        thread_local!(static PANICS_ON_DROP: PanicsOnDrop = const { PanicsOnDrop });
        let thread = std::thread::spawn(|| {
            PANICS_ON_DROP.with(|_| {});
            with_panic_handler(|_| true, || drop(catch_unwind(|| panic!("handled"))));
        });
        thread.join().unwrap();
    }

    #[test]
    fn the_innermost_handler_gets_the_panic() {
        let count = Rc::new(Cell::new(0));
        let handler = |increment: u32| {
            let count = count.clone();
            move |_: &PanicHookInfo<'_>| {
                count.set(count.get() + increment);
                true
            }
        };
        let panic_and_catch = || drop(catch_unwind(|| panic!("handled")));
        with_panic_handler(handler(1), || {
            panic_and_catch();
            let inner = || with_panic_handler(handler(10), || panic!("not caught within"));
            assert!(catch_unwind(AssertUnwindSafe(inner)).is_err());
            panic_and_catch();
        });
        assert_eq!(count.get(), 12);
    }
}

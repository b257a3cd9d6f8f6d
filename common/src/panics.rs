//! Handles the panics of some work before the unwinding begins. There is one global hook for all callers, because hooks
//! cannot coexist.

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

/// Restores the previous handler, however the work ends.
struct RestoreHandler(Option<PanicHandler>);

impl Drop for RestoreHandler {
    fn drop(&mut self) {
        HANDLER.replace(self.0.take());
    }
}

/// Does `work` and calls `handler` with its panics on this thread. `handler` must not panic itself.
pub fn with_panic_handler<T>(handler: impl Fn(&PanicHookInfo<'_>) -> bool + 'static, work: impl FnOnce() -> T) -> T {
    static INSTALL_HOOK: Once = Once::new();
    INSTALL_HOOK.call_once(install_hook);
    let _before = RestoreHandler(HANDLER.replace(Some(Rc::new(handler))));
    work()
}

fn install_hook() {
    let before = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        // At the end of a thread, the thread-local value may be gone. A panic here would end the process.
        let handler = HANDLER
            .try_with(|handler| handler.try_borrow().ok().and_then(|handler| handler.clone()))
            .ok()
            .flatten();
        if !handler.is_some_and(|handler| handler(panic)) {
            before(panic);
        }
    }));
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::panic::{AssertUnwindSafe, catch_unwind};

    use super::*;

    #[test]
    fn panics_at_the_end_of_a_thread_do_not_end_the_process() {
        struct Late;
        impl Drop for Late {
            fn drop(&mut self) {
                // By now, this thread's handler is gone, or never existed.
                assert!(catch_unwind(|| panic!("late")).is_err());
            }
        }
        thread_local!(static LATE: Late = const { Late });
        let thread = std::thread::spawn(|| {
            LATE.with(|_| {});
            with_panic_handler(|_| true, || drop(catch_unwind(|| panic!("heard"))));
        });
        thread.join().unwrap();
    }

    #[test]
    fn the_innermost_handler_gets_the_panic() {
        let count = Rc::new(Cell::new(0));
        let handler = |by: u32| {
            let count = count.clone();
            move |_: &PanicHookInfo<'_>| {
                count.set(count.get() + by);
                true
            }
        };
        let fails = || drop(catch_unwind(|| panic!("heard")));
        with_panic_handler(handler(1), || {
            fails();
            let inner = || with_panic_handler(handler(10), || panic!("not caught within"));
            assert!(catch_unwind(AssertUnwindSafe(inner)).is_err());
            fails();
        });
        assert_eq!(count.get(), 12);
    }
}

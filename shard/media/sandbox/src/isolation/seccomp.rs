//! The seccomp filter that restricts a child's system calls on Linux.
//!
//! A forbidden call fails with `ENOSYS`, as if the kernel did not implement it. C libraries handle that gracefully.

use std::collections::BTreeMap;

use libc::*;
use seccompiler::{
    BackendError, BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter,
    SeccompRule,
};

/// The system calls that are allowed with any arguments. None of them opens a resource or refers to another process.
#[rustfmt::skip]
const ALLOWED_SYSCALLS: &[c_long] = &[
    // I/O. The only open file descriptors are the socket to the parent and /dev/null.
    SYS_read, SYS_write, SYS_recvfrom, SYS_sendto,
    // Memory management.
    SYS_brk, SYS_madvise, SYS_mremap, SYS_munmap,
    // Threads, which the video codecs behind HEIC and AVIF images require.
    SYS_exit, SYS_futex, SYS_gettid, SYS_rseq, SYS_rt_sigprocmask, SYS_sched_yield, SYS_set_robust_list,
    // Other calls that the C and Rust runtimes make.
    SYS_clock_gettime, SYS_exit_group, SYS_getrandom, SYS_restart_syscall,
];

/// The index of the `prot` argument of `mmap` and `mprotect`.
const PROT_ARGUMENT: u8 = 2;
/// The index of the `flags` argument of `clone`.
const CLONE_FLAGS_ARGUMENT: u8 = 0;

/// Installs the filter irreversibly, in all threads. On failure, returns a message for the log.
pub(crate) fn enter_sandbox() -> Result<(), String> {
    install_filter().map_err(|error| format!("the kernel rejected the seccomp filter ({error})"))
}

fn install_filter() -> Result<(), seccompiler::Error> {
    seccompiler::apply_filter_all_threads(&build_filter()?)
}

fn build_filter() -> Result<BpfProgram, BackendError> {
    // An empty list of rules allows a system call unconditionally.
    let mut rules: BTreeMap<_, _> = ALLOWED_SYSCALLS.iter().map(|&syscall| (syscall, Vec::new())).collect();

    // Memory may be mapped, but not made executable.
    rules.insert(SYS_mmap, vec![masked_argument_equals(PROT_ARGUMENT, PROT_EXEC, 0)?]);
    rules.insert(SYS_mprotect, vec![masked_argument_equals(PROT_ARGUMENT, PROT_EXEC, 0)?]);

    // Threads may be created, but not processes.
    let creates_thread = masked_argument_equals(CLONE_FLAGS_ARGUMENT, CLONE_THREAD, CLONE_THREAD)?;
    rules.insert(SYS_clone, vec![creates_thread]);

    let default_action = SeccompAction::Errno(ENOSYS as u32);
    let architecture = std::env::consts::ARCH.try_into()?;
    SeccompFilter::new(rules, default_action, SeccompAction::Allow, architecture)?.try_into()
}

/// Returns a rule that matches if `arguments[index] & mask == value`.
fn masked_argument_equals(index: u8, mask: c_int, value: c_int) -> Result<SeccompRule, BackendError> {
    let comparison = SeccompCmpOp::MaskedEq(mask as u64);
    let condition = SeccompCondition::new(index, SeccompCmpArgLen::Dword, comparison, value as u64)?;
    SeccompRule::new(vec![condition])
}

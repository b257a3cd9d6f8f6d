//! The system calls that a child may make on Linux. All others fail as if the kernel did not have them, which C libraries
//! cope with.

use std::collections::BTreeMap;

use libc::*;
use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter, SeccompRule,
};

/// None of these opens anything, or names another process.
#[rustfmt::skip]
const ALLOWED: &[c_long] = &[
    // On the socket to the parent: there is no other descriptor but /dev/null.
    SYS_read, SYS_write, SYS_recvfrom, SYS_sendto,
    // Memory.
    SYS_brk, SYS_madvise, SYS_mremap, SYS_munmap,
    // Threads, which video decoders insist on.
    SYS_exit, SYS_futex, SYS_gettid, SYS_rseq, SYS_rt_sigprocmask, SYS_sched_yield, SYS_set_robust_list,
    // The rest of a runtime.
    SYS_clock_gettime, SYS_exit_group, SYS_getrandom, SYS_restart_syscall,
];

/// Installs the filter for good, in all threads. An error says why not.
pub(crate) fn confine() -> Result<(), String> {
    let install = || seccompiler::apply_filter_all_threads(&filter()?);
    install().map_err(|error| format!("the kernel refuses a seccomp filter ({error})"))
}

fn filter() -> Result<BpfProgram, seccompiler::BackendError> {
    let masked = |argument, mask: c_int, value: c_int| {
        let operation = SeccompCmpOp::MaskedEq(mask as u64);
        SeccompRule::new(vec![SeccompCondition::new(
            argument,
            SeccompCmpArgLen::Dword,
            operation,
            value as u64,
        )?])
    };
    let mut rules: BTreeMap<_, _> = ALLOWED.iter().map(|call| (*call, Vec::new())).collect();
    // No new code, and no new processes.
    rules.insert(SYS_mmap, vec![masked(2, PROT_EXEC, 0)?]);
    rules.insert(SYS_mprotect, vec![masked(2, PROT_EXEC, 0)?]);
    rules.insert(SYS_clone, vec![masked(0, CLONE_THREAD, CLONE_THREAD)?]);
    let refuse = SeccompAction::Errno(ENOSYS as u32);
    SeccompFilter::new(rules, refuse, SeccompAction::Allow, std::env::consts::ARCH.try_into()?)?.try_into()
}

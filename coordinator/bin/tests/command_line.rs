//! Tests the binary's command line. This test also makes `cargo test --workspace` build the binary, which the
//! integration tests start.

#![allow(clippy::unwrap_used)]

use std::process::{Command, Output};

fn run(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_omma-coordinator"))
        .args(arguments)
        .output()
        .unwrap()
}

#[test]
fn help_lists_the_flags() {
    let output = run(&["--help"]);
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{stdout}");
    for flag in ["--listen", "--shard-nodes"] {
        assert!(stdout.contains(flag), "no {flag}: {stdout}");
    }
}

#[test]
fn an_unknown_flag_is_rejected_with_a_hint() {
    let output = run(&["--no-such-flag"]);
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(2), "{stderr}");
    assert!(
        stderr.contains("--no-such-flag") && stderr.contains("--help"),
        "{stderr}"
    );
}

#[test]
fn a_non_loopback_address_requires_tls() {
    for (public_flag, loopback_flag) in [("--listen", "--http"), ("--http", "--listen")] {
        let output = run(&[
            "--shard-nodes",
            "127.0.0.1:1",
            "--admin-listen",
            "off",
            public_flag,
            "0.0.0.0:0",
            loopback_flag,
            "127.0.0.1:0",
        ]);
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(1), "{stderr}");
        for fragment in ["0.0.0.0", "-tls-cert", "-tls-key", "--insecure-plaintext"] {
            assert!(stderr.contains(fragment), "no {fragment}: {stderr}");
        }
    }
}

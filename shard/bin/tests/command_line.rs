//! Tests the command line of the binary. Having a test in this folder also makes `cargo test --workspace` build the
//! binary, which the integration tests need.

#![allow(clippy::unwrap_used)]

use std::process::{Command, Output};

fn run(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_omma-shard"))
        .args(arguments)
        .output()
        .unwrap()
}

#[test]
fn help_names_the_flags() {
    let output = run(&["--help"]);
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{stdout}");
    for flag in [
        "--listen",
        "--advertise",
        "--data",
        "--peers",
        "--groups",
        "--replication",
        "--onnxruntime",
        "--device",
    ] {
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
fn a_public_address_requires_tls() {
    let output = run(&[
        "--data",
        "/nonexistent/omma",
        "--admin-listen",
        "off",
        "--listen",
        "0.0.0.0:0",
    ]);
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(1), "{stderr}");
    for fragment in ["0.0.0.0", "-tls-cert", "-tls-key", "--insecure-plaintext"] {
        assert!(stderr.contains(fragment), "no {fragment}: {stderr}");
    }
}

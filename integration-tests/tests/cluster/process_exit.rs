//! Tests that the programs exit without unloading ONNX Runtime. Unloading it would crash any thread that is still
//! loading or running a model, and the process would end with SIGSEGV instead of its exit code.
//!
//! That race is rare, so the test does not wait for a crash. It reads the trace of glibc's dynamic linker instead.

use std::time::Duration;

use anyhow::{Result, ensure};
use omma_integration_tests::folders::{binary, target_folder};
use omma_integration_tests::ports::free_port;
use omma_integration_tests::process::Process;
use omma_integration_tests::runtime::onnxruntime;
use omma_integration_tests::watchdog::Watchdog;

use crate::serve::wait_for_log;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Whether the dynamic linker's trace reports `event` for ONNX Runtime.
fn has_runtime_event(trace: &str, event: &str) -> bool {
    trace
        .lines()
        .any(|line| line.contains(event) && line.contains("libonnxruntime"))
}

#[tokio::test(flavor = "multi_thread")]
async fn no_program_unloads_onnx_runtime_when_it_exits() -> Result<()> {
    let run_folder = target_folder()?
        .join("cluster-data")
        .join(format!("process-exit-{}", std::process::id()));
    std::fs::create_dir_all(&run_folder)?;
    let _watchdog = Watchdog::start(&run_folder)?;
    let environment = [
        ("LD_DEBUG".to_owned(), "libs".to_owned()),
        (
            "OMMA_ONNXRUNTIME".to_owned(),
            onnxruntime().await?.display().to_string(),
        ),
    ];

    for (program, subcommand) in [("omma-shard", None), ("omma", Some("shard"))] {
        let mut arguments: Vec<String> = subcommand.into_iter().map(String::from).collect();
        arguments.push(format!("--data={}", run_folder.join(program).display()));
        arguments.push(format!("--listen=127.0.0.1:{}", free_port()?));
        arguments.push("--replication=1".to_owned());
        let log_file = run_folder.join(format!("{program}.log"));
        let process = Process::new(program.to_owned(), binary(program)?, arguments, log_file, &run_folder);
        let process = process.environment(&environment);

        process.start()?;
        wait_for_log(&process, "encoder model=", 1).await?;
        process.terminate(TIMEOUT)?;

        let trace = process.log()?;
        ensure!(
            has_runtime_event(&trace, "calling init:"),
            "the trace of {program} does not show that ONNX Runtime was loaded"
        );
        ensure!(
            !has_runtime_event(&trace, "calling fini:"),
            "{program} has run the exit handlers of ONNX Runtime"
        );
    }
    Ok(())
}

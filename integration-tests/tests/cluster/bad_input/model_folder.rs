//! Tests starting a node with an incomplete model folder.

use anyhow::{Result, ensure};
use omma_integration_tests::folders::{binary, target_folder};
use omma_integration_tests::ports::free_port;

/// If the model folder lacks a file, the node names it and exits.
#[test]
fn node_with_incomplete_model_folder_exits_with_clear_error() -> Result<()> {
    let folder = target_folder()?
        .join("cluster-data")
        .join(format!("model-{}", std::process::id()));
    let model = folder.join("model");
    std::fs::create_dir_all(&model)?;
    let address = format!("127.0.0.1:{}", free_port()?);
    let run = || -> Result<_> {
        let mut command = std::process::Command::new(binary("omma-shard")?);
        command.args(["--listen", &address, "--advertise", &address, "--peers", &address]);
        // Another server on this machine may use the default port.
        command
            .args(["--admin-listen", "off", "--groups", "1", "--replication", "1"])
            .arg("--data")
            .arg(folder.join("data"));
        Ok(command.arg("--model").arg(&model).output()?)
    };

    for (present, missing) in [(None, "model.onnx"), (Some("model.onnx"), "preprocessor_config.json")] {
        if let Some(name) = present {
            std::fs::write(model.join(name), b"")?;
        }
        let output = run()?;
        let log = [output.stdout, output.stderr].concat();
        let log = String::from_utf8_lossy(&log);
        ensure!(!output.status.success(), "it started without {missing}: {log}");
        ensure!(log.contains(missing), "the message does not name {missing}: {log}");
        ensure!(!log.contains("panicked"), "{log}");
    }
    std::fs::remove_dir_all(folder)?;
    Ok(())
}

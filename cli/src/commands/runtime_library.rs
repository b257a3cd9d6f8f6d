//! `omma runtime-library`: prints the path of the ONNX Runtime library.

use omma_models::runtime_library::locate;
use omma_terminal::exit::CliError;
use omma_terminal::output::Output;

pub(crate) async fn run(output: Output) -> Result<(), CliError> {
    let path = locate(None).await?;
    output.print_result(|| serde_json::json!({ "path": path }), || path.display().to_string())
}

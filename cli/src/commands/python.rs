//! `omma import`, `omma export` and `omma migrate`, which run in the Python package. They build on pyarrow and on the
//! clients of other databases.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use clap::Args;
use omma_terminal::args::GlobalArgs;
use omma_terminal::exit::CliError;

const INTERPRETER: &str = "python3";
/// Keeps Python from importing modules from the working directory.
const SAFE_PATH_FLAG: &str = "-P";

/// Arguments that are passed on to the Python package.
#[derive(Debug, Args)]
pub(crate) struct PythonArgs {
    /// The arguments of the command. Use --help to list them.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<OsString>,
}

/// Replaces this process with `python3 -m omma NAME`, so that signals and the exit code need no forwarding.
///
/// # Errors
/// Fails if the Python package is not installed, or if Python cannot be started.
pub(crate) fn run(global: &GlobalArgs, name: &str, args: &PythonArgs) -> Result<(), CliError> {
    let interpreter = find_interpreter().ok_or_else(|| {
        CliError::Failed(format!(
            "`omma {name}` needs the Python package: activate the virtual environment that has it, or see \
             \"Installation\" in the manual"
        ))
    })?;

    let mut command = Command::new(&interpreter);
    command.args([SAFE_PATH_FLAG, "-m", "omma"]);
    command.arg(format!("--timeout={}ms", global.timeout.as_millis().max(1)));
    if global.json {
        command.arg("--json");
    }
    command.arg(name).args(&args.arguments);

    command.env("OMMA_ENDPOINT", &global.endpoint);
    if let Some(ca) = &global.ca {
        command.env("OMMA_CA", ca);
    }
    if let Some(key) = &global.api_key {
        command.env("OMMA_API_KEY", key);
    }

    let error = command.exec();
    Err(CliError::io_error(format!("run {}", interpreter.display()))(error))
}

/// Prefers the interpreter of the environment into which pip has installed this program, and then tries the `PATH`.
fn find_interpreter() -> Option<PathBuf> {
    let program = std::env::current_exe().and_then(std::fs::canonicalize).ok();
    let sibling = program.map(|path| path.with_file_name(INTERPRETER));
    let mut candidates = sibling.into_iter().chain([PathBuf::from(INTERPRETER)]);
    candidates.find(|interpreter| has_package(interpreter))
}

fn has_package(interpreter: &Path) -> bool {
    let script = "import importlib.util, sys; sys.exit(not importlib.util.find_spec('omma'))";
    let result = Command::new(interpreter).args([SAFE_PATH_FLAG, "-c", script]).output();
    result.is_ok_and(|output| output.status.success())
}

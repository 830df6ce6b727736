//! Code shared by the subcommands: choosing the server binary, and running `menagerie bench` as a load generator.

use std::path::PathBuf;
use std::process::{Child, Stdio};

use menagerie_integration::TestResult;
use menagerie_integration::harness::binary::{self, CargoProfile, MenagerieBinary};
use serde_json::Value;

/// The `--binary` option.
#[derive(clap::Args)]
pub(crate) struct ServerBinaryArg {
    /// The `menagerie` binary to test; by default it is built from this workspace
    #[arg(long, value_name = "FILE", global = true)]
    binary: Option<PathBuf>,
}

impl ServerBinaryArg {
    /// Returns the given binary, or builds one with `profile`.
    pub(crate) fn or_build(&self, profile: CargoProfile) -> TestResult<MenagerieBinary> {
        Ok(match &self.binary {
            Some(file) => {
                MenagerieBinary::at(file.canonicalize().map_err(|error| format!("{}: {error}", file.display()))?)
            }
            None => binary::binary(profile)?,
        })
    }
}

/// A running `menagerie bench`.
pub(crate) struct LoadGeneratorProcess(Child);

/// The JSON output of `menagerie bench`.
pub(crate) struct BenchJsonReport(Value);

impl LoadGeneratorProcess {
    /// Starts the space-separated `workload` against `hosts`. `extra` holds further arguments.
    pub(crate) fn start(binary: &MenagerieBinary, hosts: &str, workload: &str, extra: &[&str]) -> TestResult<Self> {
        let mut command = binary.command();
        command.args(["bench", "--json", "--connect", hosts]).args(extra).args(workload.split(' '));
        Ok(LoadGeneratorProcess(command.stdout(Stdio::piped()).spawn()?))
    }

    /// Waits for the result. Fails if any request failed.
    pub(crate) fn finish(self) -> TestResult<BenchJsonReport> {
        let output = self.0.wait_with_output()?;
        if !output.status.success() {
            let text = String::from_utf8_lossy(&output.stdout);
            return Err(format!("menagerie bench failed with {}\n{text}", output.status).into());
        }
        Ok(BenchJsonReport(serde_json::from_slice(&output.stdout)?))
    }
}

impl BenchJsonReport {
    /// Returns the number at a JSON pointer, such as `/server/rss_kib`.
    pub(crate) fn number(&self, pointer: &str) -> TestResult<f64> {
        let value = self.0.pointer(pointer).and_then(Value::as_f64);
        value.ok_or_else(|| format!("no number at {pointer} in {}", self.0).into())
    }
}

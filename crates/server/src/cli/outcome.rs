//! Turns the result of a command into its output and exit code.

use std::process::ExitCode;

use serde_json::{Value, json};

use super::client::ApiResponse;
use super::output;
use crate::api::params::with_valid_characters;

/// Exit code of a comparison that could not be made.
pub(super) const EXIT_COMPARISON_ERROR: u8 = 2;

/// Exit code of any other failure.
pub(super) const EXIT_FAILURE: u8 = 1;

/// Runs `command`, prints its output or error, and returns exit code 0 or 1.
pub(super) fn run_command(
    command: impl Future<Output = Result<impl Into<CommandOutput>, String>>,
) -> ExitCode {
    run_command_with_code(command, EXIT_FAILURE)
}

/// Runs `command`, prints its output or error, and returns exit code `error_code` on an error.
pub(super) fn run_command_with_code(
    command: impl Future<Output = Result<impl Into<CommandOutput>, String>>,
    error_code: u8,
) -> ExitCode {
    let result = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| error.to_string())
        .and_then(|runtime| runtime.block_on(command));
    match result.map(Into::into) {
        Ok(CommandOutput { text, is_success }) => {
            output::print(&text);
            if is_success { ExitCode::SUCCESS } else { ExitCode::FAILURE }
        }
        Err(why) => {
            output::print_error(&why);
            ExitCode::from(error_code)
        }
    }
}

/// The output of a command that ran to completion.
pub(super) struct CommandOutput {
    pub(super) text: String,
    /// False if the command found a problem or a difference, which makes the exit code 1.
    pub(super) is_success: bool,
}

impl From<String> for CommandOutput {
    fn from(text: String) -> Self {
        Self { text, is_success: true }
    }
}

/// Returns the JSON body of a successful response, or the error message of any other.
pub(super) fn parse_response(response: &ApiResponse) -> Result<Value, String> {
    let body: Value = match serde_json::from_slice(&response.body) {
        Ok(body) => body,
        Err(_) => match std::str::from_utf8(&response.body) {
            // Nacos's parameter checks and a node that is not ready respond with one line of text.
            Ok(text)
                if matches!(response.status, 400 | 429 | 503)
                    && text.trim().lines().count() == 1 =>
            {
                json!(text.trim())
            }
            _ => {
                let status = response.status;
                return Err(format!(
                    "unexpected response with status {status} and no JSON body; check that --server is \
                     Quorate's HTTP address, including the path prefix of any reverse proxy"
                ));
            }
        },
    };
    if response.status == 200 {
        return Ok(body);
    }
    // Nacos routes put the details in `data` and a generic reason in `message`.
    let detail = ["data", "message", "error"].iter().find_map(|key| body[*key].as_str());
    let message = detail.or(body.as_str()).unwrap_or_default();
    let message = with_valid_characters(message.trim().to_owned());
    Err(format!("{message} ({})", response.status))
}

//! Reads a password from standard input.

use std::io::{BufRead, IsTerminal, Write};

use anyhow::{Context as _, Result, bail};
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};

/// Reads a line from standard input. On a terminal, shows `prompt` and disables echo.
pub(crate) fn prompt_without_echo(prompt: &str) -> Result<String> {
    let input = std::io::stdin();
    let before = if input.is_terminal() { tcgetattr(&input).ok() } else { None };
    if let Some(before) = &before {
        drop(write!(std::io::stderr(), "{prompt}"));
        let mut silent = before.clone();
        silent.local_modes.remove(LocalModes::ECHO);
        // If echo cannot be disabled, the password is still read.
        tcsetattr(&input, OptionalActions::Now, &silent).unwrap_or_default();
    }
    let mut line = String::new();
    let read = input.lock().read_line(&mut line);
    if let Some(before) = &before {
        tcsetattr(&input, OptionalActions::Now, before).unwrap_or_default();
        drop(writeln!(std::io::stderr()));
    }
    match read {
        Ok(0) => {
            bail!("no password was given: type it at the prompt, or pipe it to standard input")
        }
        Ok(_) => Ok(line),
        Err(error) => Err(error).context("cannot read the password"),
    }
}

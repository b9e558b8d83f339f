//! Reads a password or the reply to a question from standard input.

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

/// Prompts on stderr and returns the first letter of the reply. An empty reply selects the first letter
/// of `allowed`, and a letter that is not in `allowed` counts as `n`.
pub(crate) fn prompt_choice(question: &str, allowed: &str) -> Result<char> {
    // Ignore a write error, because the user can still reply if stderr is closed.
    drop(super::screen::write(std::io::stderr(), &format!("{question} ")));
    let mut line = String::new();
    std::io::stdin().lock().read_line(&mut line).context("cannot read the reply")?;
    let choice = line.trim().chars().next().map(|character| character.to_ascii_lowercase());
    // Treat end of input as "no" rather than as the default choice.
    let default = if line.is_empty() { Some('n') } else { allowed.chars().next() };
    Ok(choice.or(default).filter(|character| allowed.contains(*character)).unwrap_or('n'))
}

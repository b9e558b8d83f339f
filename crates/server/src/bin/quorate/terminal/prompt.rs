//! Reads a password or the reply to a question from standard input.

use std::fs::File;
use std::io::{BufRead, ErrorKind, IsTerminal, Write};

use anyhow::{Context as _, Result, bail, ensure};

const NO_PASSWORD: &str =
    "no password was given: type it at the prompt, or pipe it to standard input";

/// Reads a line from standard input. On a terminal, shows `prompt` and disables echo. A piped line
/// keeps its line ending.
pub(crate) fn prompt_without_echo(prompt: &str) -> Result<String> {
    if std::io::stdin().is_terminal() {
        return read_from_terminal(prompt);
    }
    let mut line = String::new();
    std::io::stdin().read_line(&mut line).context("cannot read the password")?;
    ensure!(!line.is_empty(), NO_PASSWORD);
    Ok(line)
}

fn read_from_terminal(prompt: &str) -> Result<String> {
    // rpassword opens the terminal by name. After `sudo -u`, only /dev/tty is permitted, but a
    // process without a controlling terminal has only /dev/stdin.
    let device = if File::open("/dev/stdin").is_ok() { "/dev/stdin" } else { "/dev/tty" };
    let config = rpassword::ConfigBuilder::new().input_file_path(device).output_discard().build();
    drop(write!(std::io::stderr(), "{prompt}"));
    let typed = rpassword::read_password_with_config(config);
    drop(writeln!(std::io::stderr()));
    match typed {
        // rpassword replaces invalid bytes, which would set a password that the user did not type.
        Ok(password) if password.contains(char::REPLACEMENT_CHARACTER) => {
            bail!("the password is not valid UTF-8: set the terminal's encoding to UTF-8")
        }
        Ok(password) => Ok(password),
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => bail!(NO_PASSWORD),
        Err(error) => bail!("cannot read {device}: {error}; pipe the password to standard input"),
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

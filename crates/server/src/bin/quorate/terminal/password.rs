//! Reads a new password from a prompt, or a password from a file.

use std::io::IsTerminal as _;
use std::path::Path;

use anyhow::{Result, bail};
use quorate::codec::text_encoding::stray_whitespace;

use super::output::print_error;
use super::prompt::prompt_without_echo;
use super::text_file;

/// Prompts for a new password. On a terminal, the user types it twice.
pub(crate) fn prompt_new() -> Result<String> {
    let first = prompt_without_echo("Password: ")?;
    if std::io::stdin().is_terminal() && prompt_without_echo("Confirm password: ")? != first {
        bail!("the passwords do not match");
    }
    Ok(trim(&first, "the input"))
}

pub(crate) fn read_file(path: &Path) -> Result<String> {
    Ok(trim(&text_file::read_unicode(path)?, &text_file::label(path)))
}

/// Removes the line ending, and warns about other whitespace that is probably a mistake.
fn trim(text: &str, source: &str) -> String {
    let password = text.trim_end_matches(['\r', '\n']);
    if let Some(problem) = stray_whitespace(password) {
        print_error(&format!("warning: the password in {source} {problem}"));
    }
    password.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn password_file_is_stripped_of_bom_and_line_ending() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("password");
        std::fs::write(&path, "\u{feff}se cret\r\n").unwrap();
        assert_eq!(read_file(&path).unwrap(), "se cret");
    }
}

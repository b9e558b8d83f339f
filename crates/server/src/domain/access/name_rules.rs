//! The rules for user and role names.

use super::transaction::{AccessChangeError, invalid};

/// Nacos's role name for administrators.
pub const ADMIN_ROLE: &str = "ROLE_ADMIN";
/// Maximum length of a user or role name, in characters.
pub const MAX_NAME_CHARS: usize = 64;

/// Validates the name of a user or role.
///
/// # Errors
/// The name is blank, too long, or has a character that is not allowed.
pub fn check_name(field: &str, name: &str) -> Result<(), AccessChangeError> {
    if name.trim().is_empty() {
        return invalid(format!("{field} is blank"));
    }
    let is_plain = |character: char| !character.is_control() && !character.is_whitespace();
    if name.chars().count() > MAX_NAME_CHARS || !name.chars().all(is_plain) {
        return invalid(format!(
            "{field} must be at most {MAX_NAME_CHARS} characters long, without whitespace or \
             control characters"
        ));
    }
    Ok(())
}

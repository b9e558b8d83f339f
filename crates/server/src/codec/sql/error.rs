//! Errors of the SQL reader. They never quote string literals, which may hold secrets.

/// The reason why one statement cannot be applied.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Cause {
    /// A syntax error in the current SQL dialect.
    #[error("{0}")]
    Syntax(String),
    /// The statement was understood, but its result is unknown or invalid.
    #[error("{0}")]
    Inexact(String),
}

impl Cause {
    pub(super) fn unsupported(feature: &str) -> Self {
        Self::Inexact(format!("{feature} is not supported"))
    }
}

/// The reason why a script cannot be imported.
#[derive(Debug, Clone, thiserror::Error)]
pub enum SqlError {
    #[error("line {line}: unterminated {what}. Check that the file is complete")]
    Unterminated { line: usize, what: &'static str },
    #[error(
        "line {line}: cannot apply {statement}: {cause}. Correct the statement, or run the script \
         in its database and import a dump of the result"
    )]
    Statement { line: usize, statement: String, cause: Cause },
    #[error(
        "line {line}: this row depends on the SQL dialect (backslash escapes, for example), and \
         neither the file nor its md5 values identify the dialect. Add a first line: \
         \"SET NAMES utf8mb4;\" for MySQL, or \"SET standard_conforming_strings = on;\" for \
         PostgreSQL, Oracle, DM or Derby"
    )]
    AmbiguousDialect { line: usize },
    #[error(
        "found Nacos data in several databases or schemas ({}). Dump only the one to import",
        .0.join(", ")
    )]
    SeveralDatabases(Vec<String>),
    #[error(
        "line {line}: SQL Server scripts are not supported. Copy from the running Nacos server \
         with --from"
    )]
    SqlServer { line: usize },
    #[error("line {line}: the file is encoded in {encoding}. Dump the database again as UTF-8")]
    Encoding { line: usize, encoding: String },
}

impl SqlError {
    /// Returns whether the error suggests that the script was read in the wrong dialect.
    pub(super) fn is_syntax(&self) -> bool {
        matches!(self, Self::Unterminated { .. } | Self::Statement { cause: Cause::Syntax(_), .. })
    }
}

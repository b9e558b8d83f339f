//! A cursor over the tokens of one statement.

use super::error::Cause;
use super::lexer::{Lexer, LexerMode, Token};
use super::schema::NacosTable;

/// Keywords that can stand between the first keyword of a write, such as `INSERT`, and its table
/// name.
pub(super) const MODIFIERS: [&str; 9] = [
    "delayed",
    "from",
    "high_priority",
    "ignore",
    "into",
    "low_priority",
    "only",
    "quick",
    "table",
];

/// The lowercase name of a table or routine.
#[derive(Debug)]
pub(super) struct QualifiedName {
    /// The database or schema, if specified.
    pub(super) qualifier: Option<String>,
    pub(super) name: String,
}

impl QualifiedName {
    pub(super) fn nacos_table(&self) -> Option<&'static NacosTable> {
        NacosTable::named(self.name.as_bytes())
    }
}

/// A position in a statement. It never moves past the delimiter. Copy it to look ahead.
#[derive(Debug, Clone, Copy)]
pub(super) struct Statement<'a> {
    lexer: Lexer<'a>,
    pub(super) token: Token<'a>,
    /// The line on which `token` ends.
    pub(super) line: usize,
}

pub(super) fn lowercase(word: &[u8]) -> String {
    String::from_utf8_lossy(word).to_ascii_lowercase()
}

impl<'a> Statement<'a> {
    /// Creates a cursor at the lexer's next token. Lexical errors are ignored here, because the
    /// session has already reported them while scanning the statement.
    pub(super) fn new(mut lexer: Lexer<'a>) -> Self {
        let token = lexer.next().unwrap_or(Token::End);
        Self { lexer, token, line: lexer.line }
    }

    pub(super) fn mode(&self) -> LexerMode<'a> {
        self.lexer.mode
    }

    pub(super) fn is_finished(&self) -> bool {
        self.token == Token::End
    }

    /// Consumes and returns the current token.
    pub(super) fn advance(&mut self) -> Token<'a> {
        let token = self.token;
        if !self.is_finished() {
            *self = Self::new(self.lexer);
        }
        token
    }

    /// Returns the remaining tokens without consuming them.
    pub(super) fn tokens(mut self) -> impl Iterator<Item = Token<'a>> {
        std::iter::from_fn(move || (!self.is_finished()).then(|| self.advance()))
    }

    /// Consumes a sequence of space-separated keywords if all of them are next.
    pub(super) fn accept(&mut self, keywords: &str) -> bool {
        let mut ahead = *self;
        let found = keywords.split(' ').all(|it| ahead.token.is(it) && ahead.advance().is(it));
        if found {
            *self = ahead;
        }
        found
    }

    /// Consumes any number of the given keywords.
    pub(super) fn skip_any(&mut self, keywords: &[&str]) {
        while self.token.is_any(keywords) {
            self.advance();
        }
    }

    /// Consumes a sequence of symbols if all of them are next.
    pub(super) fn accept_symbols(&mut self, symbols: &str) -> bool {
        let mut ahead = *self;
        let found = symbols
            .bytes()
            .all(|it| ahead.token == Token::Symbol(it) && ahead.advance() != Token::End);
        if found {
            *self = ahead;
        }
        found
    }

    /// Consumes tokens up to and including a keyword. Returns whether it was found.
    pub(super) fn seek(&mut self, keyword: &str) -> bool {
        while !self.is_finished() {
            if self.advance().is(keyword) {
                return true;
            }
        }
        false
    }

    pub(super) fn expect(&mut self, keywords: &str) -> Result<(), Cause> {
        if self.accept(keywords) { Ok(()) } else { Err(self.expected(&keywords.to_uppercase())) }
    }

    pub(super) fn expect_symbols(&mut self, symbols: &str) -> Result<(), Cause> {
        if self.accept_symbols(symbols) {
            Ok(())
        } else {
            Err(self.expected(&format!("{symbols:?}")))
        }
    }

    pub(super) fn expect_end(&self) -> Result<(), Cause> {
        if self.is_finished() { Ok(()) } else { Err(self.expected("the end of the statement")) }
    }

    pub(super) fn expected(&self, what: &str) -> Cause {
        const MAX_SHOWN: usize = 30;
        let found = match self.token {
            Token::Word(word) | Token::Name(word) => {
                format!("{:?}", String::from_utf8_lossy(word.get(..MAX_SHOWN).unwrap_or(word)))
            }
            Token::Text { .. } => "a string".to_owned(),
            Token::Symbol(symbol) => format!("\"{}\"", symbol.escape_ascii()),
            Token::End => "the end of the statement".to_owned(),
        };
        Cause::Syntax(format!("expected {what} but found {found} on line {}", self.line))
    }

    /// Consumes an identifier and returns it in lowercase.
    pub(super) fn identifier(&mut self) -> Result<String, Cause> {
        match self.token {
            Token::Word(name) | Token::Name(name) | Token::Text { raw: name, .. } => {
                self.advance();
                Ok(lowercase(name))
            }
            Token::Symbol(_) | Token::End => Err(self.expected("a name")),
        }
    }

    pub(super) fn qualified_name(&mut self) -> Result<QualifiedName, Cause> {
        let mut found = QualifiedName { qualifier: None, name: self.identifier()? };
        while self.accept_symbols(".") {
            found = QualifiedName { qualifier: Some(found.name), name: self.identifier()? };
        }
        Ok(found)
    }

    /// Parses a comma-separated list of at least one item.
    pub(super) fn list<T>(
        &mut self,
        mut item: impl FnMut(&mut Self) -> Result<T, Cause>,
    ) -> Result<Vec<T>, Cause> {
        let mut items = vec![item(self)?];
        while self.accept_symbols(",") {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Parses `(a, b)` if it is next.
    pub(super) fn column_list(&mut self) -> Result<Option<Vec<String>>, Cause> {
        if !self.accept_symbols("(") {
            return Ok(None);
        }
        let columns = self.list(|it| Ok(it.qualified_name()?.name))?;
        self.expect_symbols(")")?;
        Ok(Some(columns))
    }

    pub(super) fn is_at_item_end(&self) -> bool {
        matches!(self.token, Token::End | Token::Symbol(b',' | b')'))
    }

    /// Consumes one token, or a whole group in parentheses.
    pub(super) fn skip_group(&mut self) {
        let mut depth = 0_usize;
        loop {
            match self.advance() {
                Token::Symbol(b'(') => depth += 1,
                Token::Symbol(b')') => depth = depth.saturating_sub(1),
                Token::End => return,
                Token::Word(_) | Token::Name(_) | Token::Text { .. } | Token::Symbol(_) => {}
            }
            if depth == 0 {
                return;
            }
        }
    }

    /// Consumes the rest of a list item.
    pub(super) fn skip_item(&mut self) {
        while !self.is_at_item_end() {
            self.skip_group();
        }
    }
}

//! Parses and evaluates the expressions in `VALUES`, `SET` and `WHERE`.

use std::borrow::Cow;
use std::cmp::Ordering::{self, Equal, Greater, Less};

use super::error::Cause;
use super::lexer::Token;
use super::literal;
use super::statement::{Statement, lowercase};
use super::value::{self, FUNCTIONS, NOT_EVALUATED, SqlValue, SqlValues};

/// Maximum nesting depth, which bounds the recursion of the parser and the evaluator. A chain such
/// as `a OR b OR c` is stored as a flat list and adds no depth.
const MAX_DEPTH: usize = 32;

const COMPARISONS: [(&str, &[Ordering]); 7] = [
    ("<>", &[Less, Greater]),
    ("!=", &[Less, Greater]),
    ("<=", &[Less, Equal]),
    (">=", &[Greater, Equal]),
    ("=", &[Equal]),
    ("<", &[Less]),
    (">", &[Greater]),
];

/// Character set prefixes of string literals, as in `_utf8'text'`. A literal with one of these is
/// read as UTF-8.
const INTRODUCERS: [&str; 5] = ["n", "_binary", "_utf8", "_utf8mb3", "_utf8mb4"];
const CLOCKS: [&str; 6] =
    ["current_date", "current_timestamp", "localtime", "localtimestamp", "sysdate", "systimestamp"];

#[derive(Debug)]
pub(super) enum Expression {
    Constant(SqlValue),
    Column(String),
    /// A column of the row that an upsert tried to insert: `VALUES(a)` or `excluded.a`.
    Proposed(String),
    Call(String, Vec<Self>),
    Compare(Box<[Self; 2]>, &'static [Ordering]),
    In(Box<Self>, Vec<Self>),
    IsNull(Box<Self>),
    Not(Box<Self>),
    And(Vec<Self>),
    Or(Vec<Self>),
}

/// The rows that an expression can refer to.
#[derive(Clone, Copy, Default)]
pub(super) struct Scope<'a> {
    pub(super) row: Option<&'a SqlValues>,
    pub(super) proposed: Option<&'a SqlValues>,
    pub(super) is_mysql: bool,
}

impl Expression {
    pub(super) fn parse(
        statement: &mut Statement<'_>,
        variables: &SqlValues,
    ) -> Result<Self, Cause> {
        Parser { statement, variables, depth: 0 }.or()
    }

    /// Parses a single operand, such as the value after `DEFAULT` in a column definition.
    pub(super) fn parse_operand(statement: &mut Statement<'_>) -> Result<Self, Cause> {
        Parser { statement, variables: &SqlValues::new(), depth: 0 }.cast()
    }

    /// Evaluates an expression outside any row.
    pub(super) fn into_value(self, is_mysql: bool) -> SqlValue {
        if let Self::Constant(value) = self {
            return value;
        }
        self.evaluate(Scope { is_mysql, ..Scope::default() }).into_owned()
    }

    /// Returns the name of a referenced column for which `exists` is false.
    pub(super) fn missing_column(&self, exists: &impl Fn(&str) -> bool) -> Option<&str> {
        let (first, others): (Option<&Self>, &[Self]) = match self {
            Self::Constant(_) => return None,
            Self::Column(name) | Self::Proposed(name) => return (!exists(name)).then_some(name),
            Self::Call(_, items) | Self::And(items) | Self::Or(items) => (None, items),
            Self::Compare(pair, _) => (None, &**pair),
            Self::In(item, items) => (Some(item), items),
            Self::IsNull(item) | Self::Not(item) => (Some(item), &[]),
        };
        first.into_iter().chain(others).find_map(|item| item.missing_column(exists))
    }

    pub(super) fn evaluate<'a>(&'a self, scope: Scope<'a>) -> Cow<'a, SqlValue> {
        let column = |row: Option<&'a SqlValues>, name: &str| match row {
            Some(row) => row.get(name).map_or(Cow::Owned(SqlValue::Null), Cow::Borrowed),
            None => Cow::Owned(NOT_EVALUATED),
        };
        let truth = |item: &Self| item.evaluate(scope).truth();
        Cow::Owned(match self {
            Self::Constant(value) => return Cow::Borrowed(value),
            Self::Column(name) => return column(scope.row, name),
            Self::Proposed(name) => return column(scope.proposed, name),
            Self::Call(function, arguments) => {
                let arguments: Vec<_> = arguments.iter().map(|it| it.evaluate(scope)).collect();
                value::call(function, &arguments)
            }
            Self::Compare(pair, accepted) => {
                let [left, right] = &**pair;
                left.evaluate(scope).compare(&right.evaluate(scope), accepted, scope.is_mysql)
            }
            Self::In(item, candidates) => {
                let item = item.evaluate(scope);
                let equals =
                    |it: &Self| item.compare(&it.evaluate(scope), &[Equal], scope.is_mysql);
                combine(candidates.iter().map(equals), true)
            }
            Self::IsNull(item) => match &*item.evaluate(scope) {
                SqlValue::Null => SqlValue::from_bool(true),
                SqlValue::Integer(_) | SqlValue::Text(_) => SqlValue::from_bool(false),
                SqlValue::Unknown(reason) => SqlValue::Unknown(reason),
            },
            Self::Not(item) => {
                let value = truth(item);
                value.integer().map_or(value, |number| SqlValue::from_bool(number == 0))
            }
            Self::And(items) => combine(items.iter().map(truth), false),
            Self::Or(items) => combine(items.iter().map(truth), true),
        })
    }
}

/// Evaluates OR or AND. `decisive` is the operand value that determines the result by itself: true
/// for OR, false for AND.
fn combine(operands: impl Iterator<Item = SqlValue>, decisive: bool) -> SqlValue {
    let mut result = SqlValue::from_bool(!decisive);
    for operand in operands {
        if operand == SqlValue::from_bool(decisive) {
            return operand;
        }
        if operand != SqlValue::from_bool(!decisive) && !matches!(result, SqlValue::Unknown(_)) {
            result = operand;
        }
    }
    result
}

struct Parser<'p, 'a> {
    statement: &'p mut Statement<'a>,
    variables: &'p SqlValues,
    depth: usize,
}

type Parsed = Result<Expression, Cause>;

impl Parser<'_, '_> {
    fn nested(&mut self, parse: fn(&mut Self) -> Parsed) -> Parsed {
        if self.depth == MAX_DEPTH {
            return Err(Cause::unsupported(&format!("nesting deeper than {MAX_DEPTH} levels")));
        }
        self.depth += 1;
        let parsed = parse(self);
        self.depth -= 1;
        parsed
    }

    fn chain(
        &mut self,
        operand: fn(&mut Self) -> Parsed,
        operator: fn(&mut Statement<'_>) -> bool,
        build: fn(Vec<Expression>) -> Expression,
    ) -> Parsed {
        let first = operand(self)?;
        if self.statement.is_at_item_end() || !operator(self.statement) {
            return Ok(first);
        }
        let mut operands = vec![first, operand(self)?];
        while operator(self.statement) {
            operands.push(operand(self)?);
        }
        Ok(build(operands))
    }

    fn or(&mut self) -> Parsed {
        self.chain(Self::and, |it| it.accept("or"), Expression::Or)
    }

    fn and(&mut self) -> Parsed {
        self.chain(Self::comparison, |it| it.accept("and"), Expression::And)
    }

    fn comparison(&mut self) -> Parsed {
        if self.statement.accept("not") {
            return Ok(Expression::Not(self.nested(Self::comparison)?.into()));
        }
        let left = self.concatenation()?;
        if self.statement.is_at_item_end() {
            return Ok(left);
        }
        for (symbols, accepted) in COMPARISONS {
            if self.statement.accept_symbols(symbols) {
                return Ok(Expression::Compare([left, self.concatenation()?].into(), accepted));
            }
        }
        Ok(if self.statement.accept("is null") {
            Expression::IsNull(left.into())
        } else if self.statement.accept("is not null") {
            Expression::Not(Expression::IsNull(left.into()).into())
        } else if self.statement.accept("in") {
            Expression::In(left.into(), self.arguments()?)
        } else if self.statement.accept("not in") {
            Expression::Not(Expression::In(left.into(), self.arguments()?).into())
        } else {
            left
        })
    }

    fn concatenation(&mut self) -> Parsed {
        // Accept `||` as concatenation only outside MySQL, where its meaning depends on the
        // server's settings.
        let pipes = |it: &mut Statement<'_>| !it.mode().is_mysql && it.accept_symbols("||");
        self.chain(Self::arithmetic, pipes, |parts| Expression::Call("concat".to_owned(), parts))
    }

    /// Parses arithmetic, only so that rows with timestamps such as `unix_timestamp() * 1000` can
    /// be loaded.
    fn arithmetic(&mut self) -> Parsed {
        let operator = |it: &mut Statement<'_>| {
            ["+", "-", "*", "/"].iter().any(|sign| it.accept_symbols(sign))
        };
        self.chain(Self::cast, operator, |_| Expression::Constant(NOT_EVALUATED))
    }

    fn cast(&mut self) -> Parsed {
        let mut operand = self.operand()?;
        while self.statement.accept_symbols("::") {
            let is_text = ["text", "varchar", "character varying"]
                .iter()
                .any(|name| self.statement.accept(name));
            if !is_text {
                self.statement.qualified_name()?;
            }
            let has_length = self.statement.token == Token::Symbol(b'(');
            if has_length {
                self.statement.skip_group();
            }
            self.statement.skip_any(&["with", "without", "time", "zone"]);
            if !is_text || has_length {
                operand = Expression::Constant(NOT_EVALUATED);
            }
        }
        Ok(operand)
    }

    fn arguments(&mut self) -> Result<Vec<Expression>, Cause> {
        let mut ahead = *self.statement;
        ahead.expect_symbols("(")?;
        if ahead.token.is("select") {
            self.statement.skip_group();
            return Ok(vec![Expression::Constant(NOT_EVALUATED)]);
        }
        *self.statement = ahead;
        let mut arguments = Vec::new();
        while !self.statement.accept_symbols(")") {
            if !arguments.is_empty() {
                self.statement.expect_symbols(",")?;
            }
            arguments.push(self.nested(Self::or)?);
        }
        Ok(arguments)
    }

    fn operand(&mut self) -> Parsed {
        let value = match self.statement.token {
            Token::Text { raw, quote, escapes } => {
                self.statement.advance();
                SqlValue::from_bytes(literal::decode(raw, quote, escapes))
            }
            Token::Symbol(b'(') => {
                let only = <[Expression; 1]>::try_from(self.arguments()?);
                return Ok(only.map_or(Expression::Constant(NOT_EVALUATED), |[item]| item));
            }
            Token::Symbol(b'-') => {
                self.statement.advance();
                let number = self.nested(Self::operand)?.into_value(false).integer();
                number.and_then(i64::checked_neg).map_or(NOT_EVALUATED, SqlValue::Integer)
            }
            Token::Word(word @ [b'0'..=b'9', ..]) => self.number(word),
            Token::Word([b'@', ..]) => {
                let name = self.statement.qualified_name()?;
                let value =
                    self.variables.get(&variable_key(name.qualifier.as_deref(), &name.name));
                value
                    .cloned()
                    .unwrap_or(SqlValue::Unknown("uses a variable that the file does not set"))
            }
            Token::Word(word) => return self.word(word),
            Token::Name(_) => return self.reference(),
            Token::Symbol(_) | Token::End => return Err(self.statement.expected("a value")),
        };
        Ok(Expression::Constant(value))
    }

    fn number(&mut self, word: &[u8]) -> SqlValue {
        self.statement.advance();
        if let Some(digits) = word.strip_prefix(b"0x") {
            return SqlValue::from_bytes(literal::hex(digits));
        }
        if self.statement.accept_symbols(".") {
            if matches!(self.statement.token, Token::Word([b'0'..=b'9', ..])) {
                self.statement.advance();
            }
            return SqlValue::Unknown("is a decimal number, whose text depends on the database");
        }
        lowercase(word).parse().map_or(NOT_EVALUATED, SqlValue::Integer)
    }

    fn word(&mut self, word: &[u8]) -> Parsed {
        let token = self.statement.token;
        let mut after = *self.statement;
        after.advance();
        let is_literal = matches!(after.token, Token::Text { .. } | Token::Word([b'0', b'x', ..]));
        if token.is_any(&INTRODUCERS) && (is_literal || after.token.is("x")) {
            *self.statement = after;
            return self.nested(Self::operand);
        }
        let value = if let Token::Text { raw, quote: Some(b'\''), .. } = after.token {
            after.advance();
            match (lowercase(word).as_str(), raw) {
                ("x", _) if after.mode().is_mysql => SqlValue::from_bytes(literal::hex(raw)),
                ("b", b"0" | b"1") => SqlValue::from_bool(raw == b"1"),
                ("b" | "date" | "timestamp", _) => NOT_EVALUATED,
                _ => return Err(self.statement.expected("a value")),
            }
        } else if token.is("null") {
            SqlValue::Null
        } else if token.is_any(&["true", "false"]) {
            SqlValue::from_bool(token.is("true"))
        } else if token.is("default") || token.is_any(&CLOCKS) && after.token != Token::Symbol(b'(')
        {
            NOT_EVALUATED
        } else {
            return self.reference();
        };
        *self.statement = after;
        Ok(Expression::Constant(value))
    }

    /// Parses a column reference or a function call.
    fn reference(&mut self) -> Parsed {
        let found = self.statement.qualified_name()?;
        if self.statement.token != Token::Symbol(b'(') {
            return Ok(match found.qualifier.as_deref() {
                Some("excluded") => Expression::Proposed(found.name),
                // `SEQUENCE.nextval` is a value that Oracle generates.
                Some(_) if found.name == "nextval" => Expression::Constant(value::GENERATED),
                Some(_) | None => Expression::Column(found.name),
            });
        }
        if found.name == "values" {
            self.statement.expect_symbols("(")?;
            let column = self.statement.identifier()?;
            self.statement.expect_symbols(")")?;
            return Ok(Expression::Proposed(column));
        }
        if FUNCTIONS.contains(&found.name.as_str()) {
            return Ok(Expression::Call(found.name, self.arguments()?));
        }
        self.statement.skip_group();
        Ok(Expression::Constant(NOT_EVALUATED))
    }
}

/// Normalizes `a`, `@@a` and `@@session.a` to `@@a`. User variables keep their single `@`.
pub(super) fn variable_key(qualifier: Option<&str>, name: &str) -> String {
    match qualifier {
        None if name.starts_with('@') => name.to_owned(),
        None | Some("@@session" | "@@local") => format!("@@{name}"),
        Some(qualifier) => format!("{qualifier}.{name}"),
    }
}

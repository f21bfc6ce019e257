//! Just enough of SQL's lexical rules to tell a parameter from what looks like one.

use super::{Piece, Statement, StatementError, Verb};

/// What a declared statement may begin with. Everything else would end or change the transaction, which on
/// MySQL each CREATE does, or outlive the event in its session.
const BEGINNINGS: &[&str] =
    &["INSERT", "UPDATE", "DELETE", "REPLACE", "MERGE", "SELECT", "VALUES", "WITH", "CALL", "DO"];

fn verb_of(word: &str) -> Option<Verb> {
    match word {
        "INSERT" | "UPDATE" | "DELETE" | "REPLACE" | "MERGE" => Some(Verb::Change),
        "SELECT" | "VALUES" => Some(Verb::Query),
        "CALL" | "DO" => Some(Verb::Call),
        _ => None,
    }
}

pub fn parse(sql: &str, rules: Rules) -> Result<Statement, StatementError> {
    let mut lexer = Lexer { rest: sql.trim(), rules, text: String::new(), pieces: Vec::new() };
    let (mut first_word, mut verb, mut returns) = (None, None, false);
    let (mut depth, mut last_word, mut is_ordered) = (0_i32, String::new(), false);
    while let Some(token) = lexer.next()? {
        match token {
            Token::Word(word) => {
                let word = word.to_ascii_uppercase();
                if depth == 0 {
                    verb = verb.or_else(|| verb_of(&word));
                    returns |= word == "RETURNING";
                    is_ordered |= last_word == "ORDER" && word == "BY";
                    last_word.clone_from(&word);
                }
                first_word.get_or_insert(word);
            }
            Token::Open => depth += 1,
            Token::Close => depth -= 1,
            Token::End => break,
            Token::Other => {}
        }
    }
    let first_word = first_word.ok_or(StatementError::Empty)?;
    match verb {
        Some(verb) if BEGINNINGS.contains(&first_word.as_str()) => {
            Ok(Statement { pieces: lexer.finish(), verb, returns, is_ordered })
        }
        _ => Err(StatementError::Beginning(first_word)),
    }
}

/// The tokens of a statement that [`parse`] accepted, without white space and comments.
pub fn tokens(sql: &str, rules: Rules) -> impl Iterator<Item = &str> {
    let mut lexer = Lexer { rest: sql, rules, text: String::new(), pieces: Vec::new() };
    let tokens = std::iter::from_fn(move || {
        let before = lexer.rest;
        lexer.next().ok()??;
        Some(before[..before.len() - lexer.rest.len()].trim())
    });
    let is_comment = |token: &str| ["--", "#", "/*"].iter().any(|start| token.starts_with(start));
    tokens.filter(move |token| !token.is_empty() && !is_comment(token))
}

/// Where the databases' lexical rules differ.
#[derive(Debug, Clone, Copy)]
pub struct Rules {
    /// `$$…$$`, and `$1` for a positional parameter.
    pub dollar_quotes: bool,
    /// Backslashes escape in every string.
    pub backslash_escapes: bool,
    /// Backslashes escape in `E'…'`.
    pub escape_strings: bool,
    /// `/* /* */ */`
    pub nested_comments: bool,
    /// A comment from `#` to the end of the line; `--` needs a space then.
    pub hash_comments: bool,
    /// `` `name` ``
    pub backticks: bool,
    /// `[name]`
    pub brackets: bool,
    /// `?` is a positional parameter. On PostgreSQL it is an operator of jsonb.
    pub question_marks: bool,
    /// `@name` is a variable of the session.
    pub session_variables: bool,
    /// `@name`, `$name` and `:1` are parameters, too.
    pub other_parameters: bool,
}

enum Token {
    Word(String),
    Open,
    Close,
    /// The semicolon that ends the statement.
    End,
    Other,
}

struct Lexer<'a> {
    rest: &'a str,
    rules: Rules,
    text: String,
    pieces: Vec<Piece>,
}

impl Lexer<'_> {
    fn next(&mut self) -> Result<Option<Token>, StatementError> {
        let Some(first) = self.rest.chars().next() else { return Ok(None) };
        let token = match first {
            '\'' | '"' if self.rules.backslash_escapes => self.escaped_string(first)?,
            '\'' => self.up_to('\'', "a string")?,
            '"' => self.up_to('"', "a quoted name")?,
            '`' if self.rules.backticks => self.up_to('`', "a quoted name")?,
            '[' if self.rules.brackets => self.up_to(']', "a quoted name")?,
            '-' | '#' if self.is_at_line_comment() => self.line_comment(),
            '/' if self.rest.starts_with("/*") => self.block_comment()?,
            '$' if self.rules.dollar_quotes => self.dollar()?,
            '?' if self.rules.question_marks => {
                return Err(StatementError::Positional(self.take_while(|c| c == '?').into()));
            }
            '@' if self.rules.session_variables => self.at_sign()?,
            '@' | '$' if self.rules.other_parameters && !self.text.ends_with(is_word_part) => {
                return Err(self.other_parameter());
            }
            ':' if self.rules.other_parameters && !self.rest[1..].starts_with(is_word_start) => {
                return Err(self.other_parameter());
            }
            ':' => self.colon(),
            ';' => return self.end().map(Some),
            '(' => self.copy(1, Token::Open),
            ')' => self.copy(1, Token::Close),
            c if is_word_start(c) => self.word()?,
            c if c.is_whitespace() => self.copy(c.len_utf8(), Token::Other),
            c => self.copy(c.len_utf8(), Token::Other),
        };
        Ok(Some(token))
    }

    fn finish(mut self) -> Vec<Piece> {
        self.flush();
        self.pieces
    }

    fn flush(&mut self) {
        if !self.text.is_empty() {
            self.pieces.push(Piece::Text(std::mem::take(&mut self.text)));
        }
    }

    fn copy(&mut self, bytes: usize, token: Token) -> Token {
        let (head, rest) = self.rest.split_at(bytes);
        self.text.push_str(head);
        self.rest = rest;
        token
    }

    fn take_while(&self, accept: impl Fn(char) -> bool) -> &str {
        let end = self.rest.find(|c| !accept(c)).unwrap_or(self.rest.len());
        &self.rest[..end]
    }

    /// A doubled quote inside is two runs next to each other, which comes to the same.
    fn up_to(&mut self, end: char, what: &'static str) -> Result<Token, StatementError> {
        let length = self.rest[1..].find(end).ok_or(StatementError::Unclosed(what))?;
        Ok(self.copy(1 + length + end.len_utf8(), Token::Other))
    }

    fn word(&mut self) -> Result<Token, StatementError> {
        let word = self.take_while(is_word_part).to_owned();
        let token = self.copy(word.len(), Token::Word(word.clone()));
        let escapes = self.rules.escape_strings && word.eq_ignore_ascii_case("e");
        match escapes && self.rest.starts_with('\'') {
            true => self.escaped_string('\''),
            false => Ok(token),
        }
    }

    /// A string in which a backslash takes the next character's meaning away.
    fn escaped_string(&mut self, quote: char) -> Result<Token, StatementError> {
        let mut skip = true;
        let end = self.rest.char_indices().find(|(_, c)| {
            let is_end = !skip && *c == quote;
            skip = !skip && *c == '\\';
            is_end
        });
        let (end, _) = end.ok_or(StatementError::Unclosed("a string"))?;
        Ok(self.copy(end + 1, Token::Other))
    }

    fn is_at_line_comment(&self) -> bool {
        let needs_space = self.rules.hash_comments;
        match self.rest.strip_prefix("--") {
            Some(after) => !needs_space || after.chars().next().is_none_or(char::is_whitespace),
            None => self.rules.hash_comments && self.rest.starts_with('#'),
        }
    }

    fn line_comment(&mut self) -> Token {
        let length = self.take_while(|c| c != '\n').len();
        self.copy(length, Token::Other)
    }

    fn block_comment(&mut self) -> Result<Token, StatementError> {
        let nests = self.rules.nested_comments;
        let (mut depth, mut at) = (0, 0);
        loop {
            let rest = &self.rest[at..];
            if rest.starts_with("/*") && (nests || depth == 0) {
                depth += 1;
                at += 2;
            } else if rest.starts_with("*/") {
                depth -= 1;
                at += 2;
            } else {
                let next = rest.chars().next().ok_or(StatementError::Unclosed("a comment"))?;
                at += next.len_utf8();
            }
            if depth == 0 {
                return Ok(self.copy(at, Token::Other));
            }
        }
    }

    fn dollar(&mut self) -> Result<Token, StatementError> {
        let tag = self.rest[1..].find(|c| !is_word_part(c)).unwrap_or(self.rest.len() - 1);
        let tag = &self.rest[..=tag];
        if tag[1..].starts_with(|c: char| c.is_ascii_digit()) {
            return Err(StatementError::Positional(tag.to_owned()));
        }
        if !self.rest[tag.len()..].starts_with('$') {
            return Ok(self.copy(1, Token::Other));
        }
        let delimiter = format!("{tag}$");
        let length = self.rest[delimiter.len()..]
            .find(&delimiter)
            .ok_or(StatementError::Unclosed("a dollar-quoted string"))?;
        Ok(self.copy(length + 2 * delimiter.len(), Token::Other))
    }

    /// `@@name` is a setting of the server's.
    fn at_sign(&mut self) -> Result<Token, StatementError> {
        match self.rest.strip_prefix("@@") {
            Some(_) => Ok(self.copy(2, Token::Other)),
            None => {
                let name = self.rest[1..].chars().take_while(|c| is_word_part(*c)).collect();
                Err(StatementError::SessionVariable(name))
            }
        }
    }

    fn other_parameter(&self) -> StatementError {
        let name = self.rest[1..].chars().take_while(|c| is_word_part(*c));
        StatementError::Positional(self.rest.chars().take(1).chain(name).collect())
    }

    fn colon(&mut self) -> Token {
        if self.rest.starts_with("::") || self.rest.starts_with(":=") {
            return self.copy(2, Token::Other);
        }
        let name = &self.rest[1..];
        if !name.starts_with(is_word_start) {
            return self.copy(1, Token::Other);
        }
        let end = name.find(|c| !is_word_part(c) && c != '.').unwrap_or(name.len());
        let name = name[..end].trim_end_matches('.').to_owned();
        self.rest = &self.rest[1 + name.len()..];
        self.flush();
        self.pieces.push(Piece::Parameter(name));
        Token::Other
    }

    /// Only white space and comments may follow a semicolon; both are left out.
    fn end(&mut self) -> Result<Token, StatementError> {
        self.rest = &self.rest[1..];
        let kept = (self.text.len(), self.pieces.len());
        loop {
            self.rest = self.rest.trim_start();
            if self.is_at_line_comment() {
                self.line_comment();
            } else if self.rest.starts_with("/*") {
                self.block_comment()?;
            } else if let Some(rest) = self.rest.strip_prefix(';') {
                self.rest = rest;
            } else {
                break;
            }
        }
        self.text.truncate(kept.0);
        match self.rest.is_empty() {
            true => Ok(Token::End),
            false => Err(StatementError::SeveralStatements),
        }
    }
}

fn is_word_start(c: char) -> bool {
    c.is_alphabetic() || c == '_'
}

fn is_word_part(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

#[cfg(test)]
mod tests {
    use super::*;

    use crate::store::KINDS;

    /// Of each database in this build, with its name.
    fn all() -> impl Iterator<Item = (&'static str, Rules)> {
        KINDS.iter().map(|kind| (kind.feature, kind.rules))
    }

    /// Of one database, if it is in this build.
    fn of(feature: &str) -> Option<Rules> {
        all().find(|(name, _)| *name == feature).map(|(_, rules)| rules)
    }

    fn parameters(sql: &str, rules: Rules) -> Vec<String> {
        let statement = parse(sql, rules).unwrap_or_else(|error| panic!("{sql}: {error}"));
        let names: std::collections::BTreeSet<&str> = statement.named().collect();
        names.into_iter().map(str::to_owned).collect()
    }

    #[test]
    fn only_an_order_of_the_whole_orders_its_rows() {
        for (sql, is_ordered) in [
            ("SELECT a FROM t ORDER BY a", true),
            ("SELECT a FROM t order /* of */\n by a LIMIT 1;", true),
            ("SELECT max(a ORDER BY b) FROM t GROUP BY c", false),
            ("SELECT row_number() OVER (ORDER BY a) FROM t", false),
            ("SELECT a FROM (SELECT a FROM t ORDER BY a) AS b", false),
            ("SELECT ' ORDER BY ' FROM t -- ORDER BY a", false),
        ] {
            for (name, rules) in all() {
                assert_eq!(parse(sql, rules).unwrap().is_ordered(), is_ordered, "{sql} on {name}");
            }
        }
    }

    #[test]
    fn parameters_are_told_from_what_looks_like_them() {
        for (sql, expected) in [
            ("UPDATE a SET b = b + :points WHERE id = :id", vec!["id", "points"]),
            ("SELECT ':no', \":no\", 'it''s :no' -- :no\n , :yes", vec!["yes"]),
            ("SELECT /* :no ' */ :yes", vec!["yes"]),
            ("SELECT :a, :a, :b_2;", vec!["a", "b_2"]),
            ("INSERT INTO t VALUES (:é)", vec!["é"]),
            ("SELECT :customer.id, :items.0.sku.", vec!["customer.id", "items.0.sku"]),
            ("SELECT 1 -- the end", vec![]),
            ("SELECT 'a;b', :x ; -- done;\n /* ; */ ;", vec!["x"]),
        ] {
            for (name, rules) in all() {
                assert_eq!(parameters(sql, rules), expected, "{sql} on {name}");
            }
        }
        for (feature, sql, expected) in [
            ("postgres", "SELECT :id::uuid, '1'::text", vec!["id"]),
            ("postgres", "SELECT $$ :no $$, $x$ $$ :no $x$, :yes", vec!["yes"]),
            ("postgres", r"SELECT E'\' :no', :yes", vec!["yes"]),
            ("postgres", "SELECT /* a /* b */ :no */ :yes", vec!["yes"]),
            ("postgres", "SELECT a ? 'k', :yes", vec!["yes"]),
            ("sqlite", "SELECT `:no`, [:no], :yes", vec!["yes"]),
            ("sqlite", "SELECT /* a /* b */ :yes", vec!["yes"]),
            ("sqlite", r"SELECT '\', :yes", vec!["yes"]),
            ("mysql", r#"SELECT '\' :no', "\" :no", `:no`, :yes"#, vec!["yes"]),
            ("mysql", "SELECT 5--:yes # :no ' \n , :too", vec!["too", "yes"]),
            ("mysql", "SELECT 1 + :yes -- :no", vec!["yes"]),
            ("mysql", "SELECT :yes; # the end", vec!["yes"]),
        ] {
            if let Some(rules) = of(feature) {
                assert_eq!(parameters(sql, rules), expected, "{sql} on {feature}");
            }
        }
    }

    #[test]
    fn statements_that_cannot_be_run_as_meant_are_refused() {
        let error = |sql, rules| parse(sql, rules).unwrap_err();
        for (_, rules) in all() {
            for empty in ["", "  ", ";", "-- nothing", "/* nothing */"] {
                assert_eq!(error(empty, rules), StatementError::Empty, "{empty:?}");
            }
            for several in ["SELECT 1; SELECT 2", "DELETE FROM a;;DELETE FROM b"] {
                assert_eq!(error(several, rules), StatementError::SeveralStatements);
            }
            for unclosed in ["SELECT 'a", "SELECT \"a", "SELECT /* a"] {
                assert!(matches!(error(unclosed, rules), StatementError::Unclosed(_)));
            }
            for beginning in [
                "COMMIT",
                "begin",
                "/* x */ ROLLBACK;",
                "SAVEPOINT a",
                "SET x = 1",
                "CREATE TABLE a (b INT)",
                "truncate a",
                "LOCK TABLES a WRITE",
            ] {
                let error = error(beginning, rules);
                assert!(matches!(error, StatementError::Beginning(_)), "{beginning}");
            }
        }
        if let Some(rules) = of("mysql") {
            let variable = StatementError::SessionVariable("account".into());
            assert_eq!(error("SELECT id INTO @account FROM a", rules), variable);
            assert!(parse("SELECT @@version, '@a'", rules).is_ok());
        }
        for (feature, sql) in [
            ("postgres", "SELECT $1"),
            ("sqlite", "SELECT ?"),
            ("sqlite", "SELECT :1"),
            ("sqlite", "SELECT $a"),
            ("sqlite", "SELECT @a"),
        ] {
            let refused = of(feature).map(|rules| error(sql, rules));
            assert!(matches!(refused, None | Some(StatementError::Positional(_))), "{sql}");
        }
    }

    #[test]
    fn it_is_known_what_a_statement_does() {
        for (sql, verb, returns_rows) in [
            ("UPDATE a SET b = 1", Verb::Change, false),
            ("insert into a values (1) returning b", Verb::Change, true),
            ("WITH x AS (SELECT 1) DELETE FROM a", Verb::Change, false),
            ("WITH x AS (DELETE FROM a RETURNING 1) SELECT * FROM x", Verb::Query, true),
            ("SELECT 'UPDATE'", Verb::Query, true),
            ("SELECT * FROM a FOR UPDATE", Verb::Query, true),
            ("CALL settle(:a)", Verb::Call, false),
        ] {
            for (_, rules) in all() {
                let statement = parse(sql, rules).unwrap();
                assert_eq!(
                    (statement.verb(), statement.returns_rows()),
                    (verb, returns_rows),
                    "{sql}"
                );
            }
        }
    }

    #[test]
    fn an_update_that_may_lose_events_of_a_batch_is_known() {
        for (sql, expected) in [
            ("UPDATE a SET b = b + e.n FROM jsonb_to_recordset(:batch) AS e", true),
            ("WITH e AS (SELECT :batch) UPDATE a JOIN e SET b = b + 1", true),
            (
                "UPDATE a SET b = b + e.n FROM (SELECT sum(n) FROM f(:batch) GROUP BY id) AS e",
                false,
            ),
            (
                "INSERT INTO a SELECT * FROM f(:batch) WHERE true ON CONFLICT (b) DO UPDATE SET b = 1",
                false,
            ),
            ("INSERT INTO a SELECT * FROM f(:batch) ON DUPLICATE KEY UPDATE b = 1", false),
            ("UPDATE a SET b = b + :n", false),
        ] {
            for (_, rules) in all() {
                assert_eq!(parse(sql, rules).unwrap().updates_once_for_many(), expected, "{sql}");
            }
        }
    }

    #[test]
    fn what_is_read_as_json_is_known() {
        for (sql, expected) in [
            ("INSERT INTO a SELECT :y, sku FROM json_each(:x)", true),
            (
                "INSERT INTO a SELECT * FROM JSON_TABLE( :x, '$[*]' COLUMNS (b INT PATH '$.b')) AS t",
                true,
            ),
            ("INSERT INTO a SELECT :x, sku FROM json_each(:y)", false),
            ("INSERT INTO json (a) VALUES (:x)", false),
        ] {
            for (_, rules) in all() {
                assert_eq!(parse(sql, rules).unwrap().reads_as_json("x"), expected, "{sql}");
            }
        }
    }

    #[test]
    fn what_is_calculated_with_is_known() {
        for (sql, expected) in [
            ("UPDATE a SET b = b + :x WHERE c = :y", true),
            ("SELECT :x * 2", true),
            ("SELECT (:x) / 2", true),
            ("UPDATE a SET b = b - ( :x )", true),
            ("SELECT '-' , :x", false),
            ("SELECT julianday(:x) - julianday(:y)", false),
            ("SELECT :x -> 'a', :x -- 1\n, /* */ :x /* */", false),
            ("SELECT :x + INTERVAL 1 DAY, :y + 1", false),
            ("INSERT INTO a VALUES (:x, :y - 1)", false),
        ] {
            for (_, rules) in all() {
                let statement = parse(sql, rules).unwrap();
                assert_eq!(statement.calculates_with("x"), expected, "{sql}");
            }
        }
    }

    #[test]
    fn columns_are_known_that_a_parameter_belongs_to() {
        for (sql, expected) in [
            (
                "UPDATE a SET b = :x, c = c + :y WHERE a.id = :id AND :z = a.d AND e >= :w",
                vec![("b", "x"), ("id", "id"), ("d", "z"), ("e", "w")],
            ),
            ("DELETE FROM a WHERE id IN (:id) OR n = (:n)", vec![("id", "id"), ("n", "n")]),
            ("DELETE FROM a WHERE id IN (:x, :y, :z)", vec![("id", "x"), ("id", "y"), ("id", "z")]),
            ("DELETE FROM a WHERE id BETWEEN :x AND :y", vec![("id", "x"), ("id", "y")]),
            ("DELETE FROM a WHERE id >= :x AND :y < id", vec![("id", "x"), ("id", "y")]),
            (
                "INSERT INTO a (b, c, d) VALUES (:x, coalesce(:y, 0), :z)",
                vec![("b", "x"), ("d", "z")],
            ),
            ("SELECT f(:x, :y)", vec![]),
        ] {
            for (_, rules) in all() {
                let statement = parse(sql, rules).unwrap();
                let found = statement.columns();
                let found: Vec<_> =
                    found.iter().map(|met| (met.column.as_str(), met.parameter)).collect();
                assert_eq!(found, expected, "{sql}");
            }
        }
    }

    #[test]
    fn a_fraction_can_be_above_or_below_a_whole_number() {
        let sql = "DELETE FROM a WHERE b = :x AND c >= :y AND d BETWEEN :z AND :w AND :v < e AND f IN (:u)";
        for (_, rules) in all() {
            let statement = parse(sql, rules).unwrap();
            let columns = statement.columns();
            let exact = columns.iter().filter(|met| met.is_exact).map(|met| met.parameter);
            assert_eq!(exact.collect::<Vec<_>>(), ["x", "u"]);
        }
    }

    #[test]
    fn a_column_is_of_the_table_that_is_named_in_front_of_it() {
        let sql = "UPDATE account AS a JOIN customer c ON c.id = a.customer_id SET n = 1 WHERE a.id = :id";
        for (_, rules) in all() {
            let statement = parse(sql, rules).unwrap();
            assert_eq!(statement.columns()[0].table.as_deref(), Some("a"));
            let met = &statement.columns()[0];
            assert!(statement.may_meet(met, "Account"));
            assert!(!statement.may_meet(met, "customer"));
            assert!(statement.uses_table("customer"));
        }
    }

    #[test]
    fn an_insert_looks_for_rows_in_what_it_reads() {
        let sql = "INSERT INTO ledger (id, n) SELECT :event_id, n FROM account WHERE id = :id";
        for (_, rules) in all() {
            let statement = parse(sql, rules).unwrap();
            let met = &statement.columns()[0];
            assert!(statement.may_meet(met, "account"));
            assert!(!statement.may_meet(met, "ledger"));
        }
    }

    #[test]
    fn what_has_to_be_a_number_is_known() {
        for (sql, expected) in [
            ("UPDATE a SET b = b + coalesce(:x, 0) WHERE c = :y", true),
            ("UPDATE a SET b = b + COALESCE( :x , 0.0 )", true),
            ("UPDATE a SET b = b + :y WHERE b + :y <= :x", true),
            ("UPDATE a SET b = b + :y WHERE b + :y <= (:x)", true),
            ("UPDATE a SET b = b + :y WHERE :x > :y", true),
            ("UPDATE a SET b = coalesce(:x, '') WHERE c = :y", false),
            ("UPDATE a SET b = b + :y WHERE c = :x AND d = :z", false),
            (
                "INSERT INTO a (x, x_n) VALUES (:x, :y) ON CONFLICT (x) DO UPDATE SET x_n = a.x_n + excluded.x_n",
                false,
            ),
        ] {
            for (_, rules) in all() {
                assert_eq!(parse(sql, rules).unwrap().takes_number("x"), expected, "{sql}");
            }
        }
    }

    #[test]
    fn what_an_update_changes_is_no_name_of_its_row() {
        let sql = "UPDATE o SET n = n + 1, state = :to\nWHERE state = :from AND id = :id";
        for (_, rules) in all() {
            let statement = parse(sql, rules).unwrap();
            assert!(statement.changes_what_it_seeks("from"));
            assert!(!statement.changes_what_it_seeks("id"));
        }
    }

    #[test]
    fn a_value_that_a_late_event_would_bring_back_is_found() {
        for (sql, expected) in [
            ("UPDATE o SET status = :status WHERE id = :id", Some("status")),
            ("update o set n = n + 1, o.status=:status, x = 1 WHERE id = :id", Some("o.status")),
            ("UPDATE o SET balance = balance + :n WHERE id = :id", None),
            ("UPDATE o SET balance = :n + balance WHERE id = :id", None),
            ("UPDATE o SET seen = :occurred_at WHERE id = :id", None),
            ("UPDATE o SET s = :s, at = :occurred_at WHERE id = :id AND at < :occurred_at", None),
            ("INSERT INTO o VALUES (:id, :status)", None),
        ] {
            for (_, rules) in all() {
                assert_eq!(parse(sql, rules).unwrap().overwritten(), expected, "{sql}");
            }
        }
    }
}

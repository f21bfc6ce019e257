use super::*;
use crate::sql::statement::StatementError;

fn parameters(sql: &str, dialect: Dialect) -> Vec<String> {
    let statement = parse(sql, dialect);
    let names: std::collections::BTreeSet<&str> = statement.parameter_names().collect();
    names.into_iter().map(str::to_owned).collect()
}

#[test]
fn only_the_outermost_order_by_counts() {
    for (sql, is_ordered) in [
        ("SELECT a FROM t ORDER BY a", true),
        ("SELECT a FROM t order /* of */\n by a LIMIT 1;", true),
        ("SELECT max(a ORDER BY b) FROM t GROUP BY c", false),
        ("SELECT row_number() OVER (ORDER BY a) FROM t", false),
        ("SELECT a FROM (SELECT a FROM t ORDER BY a) AS b", false),
        ("SELECT ' ORDER BY ' FROM t -- ORDER BY a", false),
    ] {
        for &dialect in ALL {
            assert_eq!(parse(sql, dialect).is_ordered(), is_ordered, "{sql} on {dialect:?}");
        }
    }
}

#[test]
fn strings_and_comments_have_no_parameters() {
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
        for &dialect in ALL {
            assert_eq!(parameters(sql, dialect), expected, "{sql} on {dialect:?}");
        }
    }
    for (dialect, sql, expected) in [
        (Postgres, "SELECT :id::uuid, '1'::text", vec!["id"]),
        (Postgres, "SELECT $$ :no $$, $x$ $$ :no $x$, :yes", vec!["yes"]),
        (Postgres, r"SELECT E'\' :no', :yes", vec!["yes"]),
        (Postgres, "SELECT /* a /* b */ :no */ :yes", vec!["yes"]),
        (Postgres, "SELECT a ? 'k', :yes", vec!["yes"]),
        (Sqlite, "SELECT `:no`, [:no], :yes", vec!["yes"]),
        (Sqlite, "SELECT /* a /* b */ :yes", vec!["yes"]),
        (Sqlite, r"SELECT '\', :yes", vec!["yes"]),
        (Mysql, r#"SELECT '\' :no', "\" :no", `:no`, :yes"#, vec!["yes"]),
        (Mysql, "SELECT 5--:yes # :no ' \n , :too", vec!["too", "yes"]),
        (Mysql, "SELECT 1 + :yes -- :no", vec!["yes"]),
        (Mysql, "SELECT :yes; # the end", vec!["yes"]),
    ] {
        assert_eq!(parameters(sql, dialect), expected, "{sql} on {dialect:?}");
    }
}

#[test]
fn invalid_statements_are_refused() {
    let error = |sql, dialect| Statement::parse(sql, dialect).unwrap_err();
    for &dialect in ALL {
        for empty in ["", "  ", ";", "-- nothing", "/* nothing */"] {
            assert_eq!(error(empty, dialect), StatementError::Empty, "{empty:?}");
        }
        for several in ["SELECT 1; SELECT 2", "DELETE FROM a;;DELETE FROM b"] {
            assert_eq!(error(several, dialect), StatementError::SeveralStatements);
        }
        for unclosed in ["SELECT 'a", "SELECT \"a", "SELECT /* a"] {
            assert!(matches!(error(unclosed, dialect), StatementError::Unclosed(_)));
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
            let error = error(beginning, dialect);
            assert!(matches!(error, StatementError::Beginning(_)), "{beginning}");
        }
    }
    let variable = StatementError::SessionVariable("account".into());
    assert_eq!(error("SELECT id INTO @account FROM a", Mysql), variable);
    assert!(Statement::parse("SELECT @@version, '@a'", Mysql).is_ok());
    for (dialect, sql) in [
        (Postgres, "SELECT $1"),
        (Sqlite, "SELECT ?"),
        (Sqlite, "SELECT :1"),
        (Sqlite, "SELECT $a"),
        (Sqlite, "SELECT @a"),
    ] {
        let refused = error(sql, dialect);
        assert!(matches!(refused, StatementError::Positional(_)), "{sql}");
    }
}

#[test]
fn verbs() {
    for (sql, verb, returns_rows) in [
        ("UPDATE a SET b = 1", Verb::Change, false),
        ("insert into a values (1) returning b", Verb::Change, true),
        ("WITH x AS (SELECT 1) DELETE FROM a", Verb::Change, false),
        ("WITH x AS (DELETE FROM a RETURNING 1) SELECT * FROM x", Verb::Query, true),
        ("SELECT 'UPDATE'", Verb::Query, true),
        ("SELECT * FROM a FOR UPDATE", Verb::Query, true),
        ("CALL settle(:a)", Verb::Call, false),
    ] {
        for &dialect in ALL {
            let statement = parse(sql, dialect);
            assert_eq!((statement.verb(), statement.returns_rows()), (verb, returns_rows), "{sql}");
        }
    }
}

#[test]
fn text_is_unchanged_apart_from_parameters() {
    let statement = parse("update a /* é */ SET b=b+:x, c=\"d\" # e\nWHERE id=:id; -- f", Mysql);
    assert_eq!(
        statement.sql(str::to_owned),
        "update a /* é */ SET b=b+ x , c=\"d\" # e\nWHERE id= id "
    );
    assert!(statement.null_propagates("x"));
    assert_eq!(statement.row_key_parameters(), ["id"]);
    assert_eq!(statement.double_quoted(), ["\"d\""]);
}

#[test]
fn schema_references() {
    for (sql, expected) in [
        ("SELECT 1; DELETE FROM Shop . t", true),
        ("DELETE FROM `shop`.`t`", true),
        ("DELETE FROM \"shop\".t", true),
        (r"SELECT 'a\'b' FROM shop.t WHERE 'c\'d'", true),
        ("CREATE FUNCTION f() RETURNS void AS $$ DELETE FROM shop.t $$", true),
        ("SELECT nextval('shop.ids')", true),
        ("/*!50001 CREATE VIEW v AS SELECT * FROM shop.t */", true),
        ("SELECT 'shop.com' /* shop.t */ FROM myshop.t --shop.t", false),
        ("SELECT a.shop.b # shop.t", false),
    ] {
        assert_eq!(names_schema(sql, "shop"), expected, "{sql}");
    }
}

#[test]
fn procedure_bodies() {
    let body = "CREATE DEFINER=`a`@`%` PROCEDURE p() BEGIN SELECT commit, '@no', @@x INTO @Rate; \
                ROLLBACK WORK TO s; /* COMMIT; */ START TRANSACTION; CALL `s`.q(1); END";
    let expected = Routine {
        transaction_control: ["START TRANSACTION"].into(),
        variables: ["@rate".to_owned()].into(),
        calls: vec![Table { schema: Some("s".into()), name: "q".into() }],
        has_dynamic_sql: false,
    };
    assert_eq!(Routine::scan(body, ""), Some(expected));
    let routine = Routine::scan(r"BEGIN DO '\'; commit; END", "NO_BACKSLASH_ESCAPES").unwrap();
    assert_eq!(routine.transaction_control, ["COMMIT"].into());
}

#[test]
fn vendor_syntax_is_parsed() {
    for line in include_str!("vendor_syntax.txt").lines() {
        let (name, sql) = line.split_once(' ').unwrap();
        let dialect = ALL.iter().find(|dialect| format!("{dialect:?}") == name).unwrap();
        let statement = parse(sql, *dialect);
        let error = statement.parse_error();
        assert_eq!(error.is_some(), sql.ends_with("-- unsupported"), "{line}: {error:?}");
    }
}

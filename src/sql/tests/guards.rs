use super::*;

#[test]
fn batch_updates_must_aggregate() {
    for (sql, expected) in [
        ("UPDATE a SET b = b + e.n FROM jsonb_to_recordset(:batch) AS e", true),
        ("WITH e AS (SELECT :batch) UPDATE a JOIN e SET b = b + 1", true),
        ("UPDATE a SET b = b + e.n FROM (SELECT sum(n) FROM f(:batch) GROUP BY id) AS e", false),
        (
            "INSERT INTO a SELECT * FROM f(:batch) WHERE true ON CONFLICT (b) DO UPDATE SET b = 1",
            false,
        ),
        ("INSERT INTO a SELECT * FROM f(:batch) ON DUPLICATE KEY UPDATE b = 1", false),
        ("UPDATE a SET b = b + :n", false),
        (
            "UPDATE a SET b = b + n FROM f(:batch) e WHERE id IN (SELECT id FROM c GROUP BY id)",
            true,
        ),
        ("UPDATE a SET b = b + 1 WHERE id IN (SELECT id FROM f(:batch))", true),
        ("UPDATE a SET b = b + n FROM (SELECT sum(n) OVER () n FROM f(:batch)) e", true),
        ("UPDATE a SET b = b + n FROM f(:batch), (SELECT 1 GROUP BY 1) c unknown syntax", true),
        (
            "WITH e AS (SELECT :batch), s AS (SELECT 1 FROM e GROUP BY id) UPDATE a SET b = n FROM s",
            false,
        ),
        ("UPDATE a SET b = b + (SELECT sum(n) FROM f(:batch) e WHERE e.id = a.id)", false),
        (
            "UPDATE a SET b = b + n FROM (SELECT 1 FROM f(:batch) GROUP BY id) e unknown syntax",
            false,
        ),
    ] {
        for &dialect in ALL {
            assert_eq!(parse(sql, dialect).has_ungrouped_batch_update(), expected, "{sql}");
        }
    }
}

#[test]
fn json_documents() {
    for (sql, expected) in [
        ("INSERT INTO a SELECT :y, sku FROM json_each(:x)", true),
        (
            "INSERT INTO a SELECT * FROM JSON_TABLE( :x, '$[*]' COLUMNS (b INT PATH '$.b')) AS t",
            true,
        ),
        ("INSERT INTO a SELECT :x, sku FROM json_each(:y)", false),
        ("INSERT INTO json (a) VALUES (:x)", false),
        ("SELECT 1 + (:x ->> 'a')", true),
        ("SELECT * FROM json_each(CAST(coalesce(:x, '[]') AS json))", true),
        ("SELECT json_array(:x), json_object(:x, 1), to_json(:x)", false),
    ] {
        for &dialect in ALL {
            assert_eq!(parse(sql, dialect).reads_as_json("x"), expected, "{sql}");
        }
    }
}

#[test]
fn null_arithmetic() {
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
        ("UPDATE a SET b = b + round(:x)", true),
        ("UPDATE a SET b = b + CAST(:x AS int)", true),
        ("UPDATE a SET b = greatest(b - :x, 0)", true),
        ("UPDATE a SET b = coalesce(b + :x, 0)", true),
        ("UPDATE a SET b = CASE WHEN c THEN b + :x ELSE b END", true),
        ("UPDATE a SET b = CASE WHEN :x > 0 THEN b ELSE b - :x END", true),
        ("UPDATE a SET b = b + (:x) unknown syntax", true),
        ("UPDATE a SET b = 1 WHERE b - :x > 0", true),
        ("INSERT INTO a (b) VALUES (:x) ON CONFLICT (c) DO UPDATE SET b = b + excluded.b", true),
        ("INSERT INTO a (c, b) VALUES (1, :x) ON DUPLICATE KEY UPDATE b = b + VALUES(b)", true),
        ("INSERT INTO a (c, b) VALUES (1, :x) unknown syntax b = b + VALUES(b)", true),
        ("UPDATE a SET b = b + coalesce(:x, 0)", false),
        ("UPDATE a SET b = b + CASE WHEN :kind = 1 THEN :x ELSE 0 END", false),
        ("UPDATE a SET b = coalesce(b + :x, b)", false),
        ("UPDATE a SET b = b + coalesce(:x * 2, 0)", false),
        ("UPDATE a SET b = CASE WHEN :x IS NULL THEN b ELSE b + :x END", false),
        ("UPDATE a SET b = b + iif(:x > 0, :x, 0)", false),
        ("UPDATE a SET b = b + CASE WHEN :x IS NOT NULL AND c THEN :x ELSE 0 END", false),
        ("UPDATE a SET b = b + :x WHERE c AND :x IS NOT NULL", false),
        ("UPDATE a SET b = b + coalesce(:x, 0) unknown syntax", false),
        (
            "INSERT INTO a (b) VALUES (:x) ON DUPLICATE KEY UPDATE b = b + ifnull(VALUES(b), 0)",
            false,
        ),
    ] {
        for &dialect in ALL {
            let statement = parse(sql, dialect);
            assert_eq!(statement.null_propagates("x"), expected, "{sql}");
        }
    }
}

#[test]
fn null_arithmetic_through_a_row_alias() {
    for end in
        ["new ON DUPLICATE KEY UPDATE b = a.b + new.b", "r (m) ON DUPLICATE KEY UPDATE b = b + m"]
    {
        let sql = format!("INSERT INTO a (b) VALUES (:x) AS {end}");
        assert!(analyse(&sql, Mysql).null_propagates("x"), "{sql}");
    }
}

#[test]
fn mysql_workarounds() {
    for (sql, needs_limit, counts_otherwise) in [
        ("SELECT (SELECT 1 LIMIT 1), t.limit, substring(a FROM 1 FOR 2) ORDER BY a", true, false),
        ("SELECT a FROM t ORDER BY a LIMIT 1", false, false),
        ("SELECT a FROM t ORDER BY a FOR UPDATE", false, false),
        ("REPLACE INTO t VALUES (1)", false, true),
        ("INSERT INTO t VALUES (1)ON DUPLICATE KEY UPDATE a = 1", false, true),
        ("DELETE FROM t RETURNING a", false, true),
    ] {
        let statement = analyse(sql, Mysql);
        assert_eq!(statement.needs_limit_for_order(), needs_limit, "{sql}");
        assert_eq!(statement.has_unreliable_mysql_row_count(), counts_otherwise, "{sql}");
    }
}

#[test]
fn row_keys_exclude_ranges_and_updated_columns() {
    let sql = "UPDATE o SET n = n + 1, state = :to WHERE state = :from AND id = :id AND m > :m";
    for &dialect in ALL {
        let statement = analyse(sql, dialect);
        assert_eq!(statement.row_key_parameters(), ["id"]);
        assert_eq!(statement.where_parameters().collect::<Vec<_>>(), ["from", "id", "m"]);
    }
    let statement = analyse("DELETE FROM o WHERE id = :id::uuid AND b::text = :b", Postgres);
    assert_eq!(statement.row_key_parameters(), ["id", "b"]);
}

#[test]
fn warnings() {
    let table =
        |rest| format!("SELECT * FROM JSON_TABLE(:a, '$' COLUMNS (a INT PATH '$' {rest})) j");
    for (script, has_rows, expected) in [
        ("UPDATE o SET status = :status WHERE id = :id", true, "1 overwrites status,"),
        ("update o set n = n + 1, o.s=:s, x = 1 WHERE id = :id", true, "overwrites o.s,"),
        ("UPDATE o SET s = :s, b = b - :n WHERE b >= :n", true, "overwrites s,"),
        ("UPDATE o SET b = b + :n WHERE id = :id", false, "add rows = 1"),
        ("UPDATE o SET b = :n + b WHERE id = :id", true, ""),
        ("UPDATE o SET seen = :occurred_at WHERE id = :id", true, ""),
        ("UPDATE o SET s = :s, at = :occurred_at WHERE at < :occurred_at", false, ""),
        ("UPDATE o SET s = :s, v = :v WHERE id = :id AND v < :v", false, ""),
        ("UPDATE o SET s = :s, v = v + 1 WHERE id = :id AND v = :v", true, ""),
        ("INSERT INTO o VALUES (:id, :status); DO last_insert_id()", false, ""),
        ("INSERT IGNORE o VALUES (1); DO last_insert_id()", false, "2 uses last_insert_id()"),
        ("INSERT IGNORE o VALUES (1); DO last_insert_id()", true, ""),
        (&table(""), false, "for_each"),
        (&table("ERROR ON EMPTY ERROR ON ERROR"), false, ""),
        ("SELECT 1 some unknown syntax", false, "could not parse"),
    ] {
        let statements: Vec<_> = script.split(';').map(|sql| parse(sql, Mysql)).collect();
        let found =
            lint(&statements.iter().map(|it| (it, has_rows)).collect::<Vec<_>>(), |_, _| false);
        assert_eq!(found.len(), usize::from(!expected.is_empty()), "{script}: {found:?}");
        assert!(found.concat().contains(expected), "{script}: {found:?}");
    }
}

use super::*;

/// The destination, then the role (`+`, `*`, `&`), `=` if stored, `<` for a range and `?` if
/// conditional. `-` stands for an unknown use.
fn describe(usage: Option<&Use>) -> String {
    let Some(usage) = usage else { return "-".into() };
    let mut text = match &usage.destination {
        Destination::Named(tables, column) => {
            let tables: Vec<_> = tables.iter().map(|table| table.name.as_str()).collect();
            format!("{}.{column}", tables.join("|"))
        }
        Destination::Position(table, index) => format!("{}[{index}]", table.name),
        Destination::Argument(procedure, index) => format!("{}({index})", procedure.name),
        other => format!("{other:?}"),
    };
    let marks = [
        (usage.role == Role::Term, '+'),
        (usage.role == Role::Factor, '*'),
        (usage.role == Role::Concatenated, '&'),
        (usage.is_stored, '='),
        (usage.is_range, '<'),
        (usage.is_conditional, '?'),
    ];
    text.extend(marks.into_iter().filter_map(|(is_set, mark)| is_set.then_some(mark)));
    text
}

fn assert_uses(dialects: &[Dialect], cases: &[(&str, &str)]) {
    for (sql, expected) in cases {
        for &dialect in dialects {
            let statement = analyse(sql, dialect);
            let found: Vec<_> = statement.uses().iter().map(Option::as_ref).map(describe).collect();
            assert_eq!(found.join(" "), *expected, "{dialect:?}: {sql}");
        }
    }
}

#[test]
fn stored_values() {
    assert_uses(
        ALL,
        &[
            ("INSERT INTO a (b, c, d) VALUES (:x, coalesce(:y, 0), :z)", "a.b= a.c= a.d="),
            ("INSERT INTO a VALUES (1, :x), (nullif(:x, :y), f(:x))", "a[1]= a[0]=? - -"),
            ("INSERT INTO a SELECT :x, *, :y FROM b UNION SELECT 1, :z", "a[0]= - a[1]="),
            ("INSERT INTO a (id, n) SELECT :x, n FROM b WHERE id = :id", "a.id= b|a.id"),
            (
                "INSERT INTO a VALUES (1) ON CONFLICT (b) DO UPDATE SET c = :x WHERE a.d < :y",
                "a.c= a.d<",
            ),
            (
                "UPDATE a SET (b, c) = (:x, :y), d = CASE e WHEN :x THEN :y END",
                "a.b= a.c= a.e a.d=?",
            ),
            ("UPDATE a SET b = :x + INTERVAL '1' DAY, c = date(:x)", "a.b= TimeFunction"),
            ("UPDATE a SET b = concat(b, trim(:x)), c = c || lower(:x)", "a.b&= a.c&="),
            ("CALL s.p(1, :x, -:y)", "p(1)= p(2)+="),
            ("SELECT f(:x, :y)", "- -"),
        ],
    );
}

#[test]
fn compared_values() {
    assert_uses(
        ALL,
        &[
            ("UPDATE a SET b = :x WHERE a.id = :id AND :z = a.d AND e >= :w", "a.b= a.id a.d a.e<"),
            ("DELETE FROM a WHERE id IN (:x, :y) OR n = (:n)", "a.id a.id a.n"),
            ("DELETE FROM a WHERE id BETWEEN :x AND :y AND :v < e", "a.id< a.id< a.e<"),
            ("DELETE FROM a WHERE (b, c) > (:x, :y) AND d LIKE :z", "a.b< a.c< a.d&"),
            ("DELETE FROM a WHERE :x > (SELECT max(t) FROM b)", "b|a.t<"),
            ("UPDATE t AS a JOIN u c ON c.id = a.c SET n = 1 WHERE a.id = :id", "t.id"),
        ],
    );
}

#[test]
fn arithmetic() {
    assert_uses(
        ALL,
        &[
            ("UPDATE a SET b = b + coalesce(:x, 0) WHERE b + :y <= (:x)", "a.b+= a.b+< a.b+<"),
            ("UPDATE a SET b = b + :y WHERE :x > :y", "a.b+= Number< Number<"),
            ("UPDATE a SET b = b - :x * 100, c = round(:x * 100, :n)", "a.b*= Number* -"),
            ("UPDATE a SET b = floor(:x), c = concat(:x + 1)", "Number* Number+"),
            (
                "SELECT 1 FROM a WHERE b * c > :x AND :y = 1 HAVING sum(b) > :x",
                "Number< Number Number<",
            ),
            ("SELECT (:x + 1) * 2 + :y", "Number* Number+"),
        ],
    );
}

#[test]
fn vendor_forms() {
    assert_uses(
        &[Mysql],
        &[
            (
                "INSERT a SET b = :x ON DUPLICATE KEY UPDATE c = IF(VALUES(d) > :y, :z, c)",
                "a.b= a.d< a.c=?",
            ),
            ("UPDATE a, b SET b.n = :x, m = CAST(:y AS DATETIME(3))", "b.n= TimeFunction"),
            (
                "UPDATE user SET user = :x WHERE user = :y AND date = :z",
                "user.user= user.user user.date",
            ),
            ("DELETE FROM a WHERE BINARY b = :x AND t + INTERVAL 1 DAY < :y", "a.b a.t<"),
        ],
    );
    assert_uses(
        &[Sqlite],
        &[("UPDATE a SET b = b + :x ->> 'n' WHERE c IS :y", "JsonDocument a.c")],
    );
    assert_uses(
        &[Postgres],
        &[
            ("UPDATE a SET t = :t + :n * interval '1 day'", "a.t= Number*"),
            (
                "SELECT :x::jsonb ->> 'a' FROM jsonb_to_recordset(:y::jsonb) e",
                "JsonDocument JsonDocument",
            ),
            (
                "MERGE INTO a USING b ON a.c = :x WHEN NOT MATCHED THEN INSERT (d) VALUES (:y)",
                "a.c a.d=",
            ),
        ],
    );
}

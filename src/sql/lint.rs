//! Warnings about statements that are valid but may not do what their author expects.

use super::destination::{Destination, Role};
use super::lexer::{Kind, Token, contains, enclosing, find};
use super::statement::Statement;

const OCCURRED_AT: &str = "occurred_at";

/// Returns the warnings for one applier. Each statement comes with whether it has `rows = N`.
/// `may_run_without(a, b)` tells whether an event can run statement `a` and skip statement `b`.
pub fn lint(
    statements: &[(&Statement, bool)],
    may_run_without: impl Fn(usize, usize) -> bool,
) -> Vec<String> {
    let mut warnings = Vec::new();
    for (index, &(statement, has_rows)) in statements.iter().enumerate() {
        let found = [
            stale_overwrite(statement),
            missing_row(statement).filter(|_| !has_rows),
            foreign_id(statement, &statements[..index], |earlier| may_run_without(index, earlier)),
            lenient_json_table(statement),
            unparsed(statement),
        ];
        let number = index + 1;
        warnings.extend(found.into_iter().flatten().map(|it| format!("statement {number} {it}")));
    }
    warnings
}

fn names(statement: &Statement) -> Vec<&str> {
    statement.tokens.iter().filter_map(Token::parameter).collect()
}

/// Whether the statement is a per-event UPDATE that ignores the event's time.
fn is_untimed_update(statement: &Statement) -> bool {
    let mut outermost = statement.tokens.iter().filter(|token| token.depth == 0);
    let verb = outermost.find(|token| token.is("UPDATE|INSERT|REPLACE|MERGE|SELECT"));
    let mut condition = statement.tokens.iter().skip_while(|token| !token.is("WHERE"));
    verb.is_some_and(|verb| verb.is("UPDATE"))
        && !statement.uses_batch()
        && condition.all(|token| token.parameter() != Some(OCCURRED_AT))
}

#[derive(PartialEq)]
enum VersionGuard {
    /// `SET version = :v WHERE version < :v`, which is meant to skip old events.
    Newer,
    /// `SET version = version + 1 WHERE version = :v`, or `WHERE version = :v - 1`.
    Next,
}

fn version_guard(statement: &Statement) -> Option<VersionGuard> {
    let names = names(statement);
    let in_where = names.iter().zip(statement.uses()).rev();
    in_where.take(statement.where_parameters().count()).find_map(|(name, usage)| {
        let usage = usage.as_ref().filter(|usage| !usage.is_stored)?;
        // Another statement or a trigger may advance the version.
        let is_column = matches!(usage.destination, Destination::Named(..));
        if is_column && !usage.is_range && usage.role == Role::Term {
            return Some(VersionGuard::Next);
        }
        let set = statement.analysis.assignments.iter().find(|it| it.sets(&usage.destination))?;
        let is_assigned = set.parameter.is_some_and(|index| names[index] == *name);
        if usage.is_range {
            return is_assigned.then_some(VersionGuard::Newer);
        }
        set.is_increment.then_some(VersionGuard::Next)
    })
}

fn stale_overwrite(statement: &Statement) -> Option<String> {
    if !is_untimed_update(statement) || version_guard(statement).is_some() {
        return None;
    }
    let names = names(statement);
    let mut assignments = statement.analysis.assignments.iter();
    let set = assignments.find(|it| it.parameter.is_some_and(|at| names[at] != OCCURRED_AT))?;
    let column = set.column.join(".");
    Some(format!(
        "overwrites {column}, so a delayed event can replace a newer value; compare a version \
         column or the event time: SET {column} = …, changed_at = :occurred_at WHERE … AND \
         (changed_at IS NULL OR changed_at <= :occurred_at)"
    ))
}

fn missing_row(statement: &Statement) -> Option<String> {
    let expects_row = is_untimed_update(statement)
        && statement.where_parameters().next().is_some()
        && version_guard(statement) != Some(VersionGuard::Newer);
    expects_row.then(|| {
        "changes nothing if no row matches, and the event still counts as applied; if the row \
         must exist, add rows = 1"
            .to_owned()
    })
}

fn last_id_function(statement: &Statement) -> Option<String> {
    let patterns = ["last_insert_rowid|last_insert_id|lastval ( )", "currval ("];
    let at = patterns.iter().find_map(|pattern| find(&statement.tokens, pattern).next())?;
    Some(statement.tokens[at].text.to_lowercase())
}

fn foreign_id(
    statement: &Statement,
    earlier: &[(&Statement, bool)],
    may_be_skipped: impl Fn(usize) -> bool,
) -> Option<String> {
    let function = last_id_function(statement)?;
    let inserts =
        |it: &Statement| it.begins_with("INSERT|REPLACE") || contains(&it.tokens, "INSERT INTO|OR");
    let insert = earlier.iter().rposition(|(statement, _)| inserts(statement));
    if insert.is_some_and(may_be_skipped) {
        return Some(format!(
            "uses {function}(), which returns the ID from another event if the preceding INSERT is \
             skipped; give both statements the same condition, or look the row up by its key"
        ));
    }
    let is_own_id = insert.map(|index| &earlier[index]).is_some_and(|(insert, has_rows)| {
        !insert.uses_batch() && (*has_rows || always_sets_id(insert))
    });
    (!is_own_id).then(|| {
        format!(
            "uses {function}(), which returns the ID from another event if this event inserted no \
             row; look the row up by its key, or add rows = 1 to the preceding INSERT"
        )
    })
}

fn always_sets_id(insert: &Statement) -> bool {
    let sets_explicitly =
        contains(&insert.tokens, "last_insert_id (") && last_id_function(insert).is_none();
    let may_skip =
        ["ON CONFLICT|DUPLICATE", "IGNORE", "SELECT"].iter().any(|it| insert.has_clause(it));
    sets_explicitly || !may_skip && insert.has_clause("VALUES|VALUE|SET")
}

fn lenient_json_table(statement: &Statement) -> Option<String> {
    let is_lenient_column = |column: &[Token]| {
        let has_value = column
            .windows(3)
            .any(|it| !it[0].is("NESTED|EXISTS") && it[1].is("PATH") && it[2].kind == Kind::String);
        has_value && !(contains(column, "ERROR ON ERROR") && contains(column, "ON EMPTY"))
    };
    let is_lenient = find(&statement.tokens, "JSON_TABLE (").any(|at| {
        enclosing(&statement.tokens, at + 2).split(|token| token.is(",")).any(is_lenient_column)
    });
    let remedy = if statement.uses_batch() {
        "add ERROR ON EMPTY ERROR ON ERROR to each column, or use parameters instead of :batch"
    } else {
        "use for_each, which checks every element: \
         { sql = \"INSERT … VALUES (:item.sku)\", for_each = \":items\" }"
    };
    is_lenient.then(|| {
        format!(
            "uses JSON_TABLE, which silently truncates, rounds or returns NULL when a value is \
             missing or does not fit; {remedy}"
        )
    })
}

fn unparsed(statement: &Statement) -> Option<String> {
    Some(format!(
        "runs as written, but hapax could not parse it ({}), so its parameters were not matched to \
         columns and its handling of delayed events was not verified; the checks for NULL \
         arithmetic and batch updates were approximate",
        statement.parse_error()?
    ))
}

//! Escapes the strings that the database's encoding cannot represent.

use std::collections::HashMap;

use diesel::prelude::*;
use diesel::sql_types::Text;

use super::errors::sqlstate;
use crate::store::backend::rows::{BoolRow, TextRow};

const UNTRANSLATABLE_CHARACTER: &str = "22P05";

const PREFIX: &str = "hapax-utf8:";

fn is_escaped(text: &str) -> bool {
    text.starts_with(PREFIX)
}

fn escape(text: &str) -> String {
    const ESCAPED: &percent_encoding::AsciiSet = &percent_encoding::CONTROLS.add(b'%');
    format!("{PREFIX}{}", percent_encoding::utf8_percent_encode(text, ESCAPED))
}

pub fn unescape(stored: String) -> String {
    match stored.strip_prefix(PREFIX) {
        Some(rest) => percent_encoding::percent_decode_str(rest).decode_utf8_lossy().into_owned(),
        None => stored,
    }
}

/// ASCII text needs no query. Other text needs one query on a UTF8 database.
pub(super) fn make_storable(
    connection: &mut PgConnection,
    texts: Vec<&mut String>,
) -> QueryResult<()> {
    let all_fit = texts.iter().all(|text| text.is_ascii()) || stores_unicode(connection)?;
    let mut probed = HashMap::from([(String::new(), true)]);
    for text in texts {
        // A string that looks escaped is escaped again, so that it is read back unchanged.
        let mut fits = !text.contains('\0') && !is_escaped(text);
        if fits && !all_fit {
            let characters: String = text.chars().filter(|c| !c.is_ascii()).collect();
            fits = match probed.get(&characters) {
                Some(known) => *known,
                None => survives_conversion(connection, &characters)?,
            };
            probed.insert(characters, fits);
        }
        if !fits {
            *text = escape(text);
        }
    }
    Ok(())
}

/// SQL_ASCII stores bytes without conversion.
fn stores_unicode(connection: &mut PgConnection) -> QueryResult<bool> {
    let sql = "SELECT current_setting('server_encoding') IN ('UTF8', 'SQL_ASCII') AS yes";
    Ok(diesel::sql_query(sql).get_result::<BoolRow>(connection)?.yes)
}

/// Asks the server whether it can encode `text`. A savepoint isolates any error.
fn survives_conversion(connection: &mut PgConnection, text: &str) -> QueryResult<bool> {
    let echo = diesel::sql_query("SELECT $1 AS sentence").bind::<Text, _>(text);
    match connection.transaction(|connection| echo.get_result::<TextRow>(connection)) {
        Ok(row) => Ok(row.text == text),
        Err(error) if sqlstate(&error).as_deref() == Some(UNTRANSLATABLE_CHARACTER) => Ok(false),
        Err(error) => Err(error),
    }
}

//! Finds the texts that the database's encoding cannot represent.

use std::collections::HashMap;

use diesel::prelude::*;
use diesel::sql_types::Text;

use super::super::answers::Sentence;
use super::{Answer, sqlstate};
use crate::store::held::text::{escape, is_escaped};

const UNTRANSLATABLE_CHARACTER: &str = "22P05";

/// Takes no round trip for ASCII, and one on a UTF8 database.
pub(super) fn make_storable(
    connection: &mut PgConnection,
    texts: Vec<&mut String>,
) -> QueryResult<()> {
    let all_fit = texts.iter().all(|text| text.is_ascii()) || stores_unicode(connection)?;
    let mut probed = HashMap::from([(String::new(), true)]);
    for text in texts {
        // A text that looks escaped is escaped again, so that it is read back unchanged.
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
    Ok(diesel::sql_query(sql).get_result::<Answer>(connection)?.yes)
}

/// Only the server knows its conversion tables. The savepoint keeps the transaction usable.
fn survives_conversion(connection: &mut PgConnection, text: &str) -> QueryResult<bool> {
    let echo = diesel::sql_query("SELECT $1 AS sentence").bind::<Text, _>(text);
    match connection.transaction(|connection| echo.get_result::<Sentence>(connection)) {
        Ok(row) => Ok(row.sentence == text),
        Err(error) if sqlstate(&error).as_deref() == Some(UNTRANSLATABLE_CHARACTER) => Ok(false),
        Err(error) => Err(error),
    }
}

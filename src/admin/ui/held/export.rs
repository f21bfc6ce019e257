//! Streams held messages with their bodies as JSON Lines.

use actix_web::{HttpResponse, web};
use futures_util::stream::try_unfold;

use crate::admin::ui::context::{PageContext, PageError};
use crate::ops::json::{HeldExport, to_value};
use crate::store::{HeldFilter, list_held};
use crate::support::escape;

/// Messages read per query. Bodies can be large, so this bounds memory use.
const BATCH_SIZE: i64 = 16;

pub async fn export(ctx: &PageContext) -> Result<HttpResponse, PageError> {
    let runtime = ctx.runtime()?;
    let cause = ctx.fields.number("cause").map_err(PageError::BadRequest)?;
    let chunks = try_unfold((runtime, None), move |(runtime, after_id)| async move {
        let filter = HeldFilter { cause, after_id, ..HeldFilter::default() };
        let query = runtime.read(move |tx, consumer| list_held(tx, consumer, &filter, BATCH_SIZE));
        let messages = query.await.map_err(std::io::Error::other)?;
        let Some(last) = messages.last() else { return Ok(None) };
        let line = |message| format!("{}\n", to_value(HeldExport::from(message)));
        let chunk = web::Bytes::from(escape::lines(&messages.iter().map(line).collect::<String>()));
        Ok::<_, std::io::Error>(Some((chunk, (runtime, Some(last.id)))))
    });
    Ok(HttpResponse::Ok().content_type("application/jsonl").streaming(chunks))
}

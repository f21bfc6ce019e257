mod causes;
mod export;
mod message;
mod search;
mod table;

pub use causes::{list_causes, show_cause};
pub use export::export;
pub use message::show_message;
pub use search::search;

mod causes;
mod export;
mod message;

pub use causes::{list_causes, show_cause};
pub use export::export;
pub use message::show_message;

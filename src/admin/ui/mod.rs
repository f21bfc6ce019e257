//! The admin UI. Pages are rendered on the server and work without JavaScript. Each page returns
//! its data as JSON instead if the client accepts `application/json`.

pub mod actions;
pub mod assets;
pub mod audit;
mod chart;
mod components;
pub mod context;
pub mod event;
mod fields;
mod format;
pub mod held;
mod layout;
pub mod login;
pub mod outbox;
pub mod overview;
pub mod page;
mod payload;
mod texts;

//! Recovery from failures of processes, actors, networks and databases.

mod connections;
mod contention;
mod network;
mod outage;
mod storm;
mod supervision;

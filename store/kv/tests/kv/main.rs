//! The store alone: corner cases of the API, and random operations against models.

mod against_model;
mod auth;
mod convergence;
mod deferring;
mod many_keys;
mod model;
mod needless_alarms;
mod on_disk;
mod repair;
mod stories;
mod watching;

//! What a real node adds around the [state](crate::state): queues for its callers, messages to its
//! peers, and files.

pub(crate) mod application;
mod copies;
pub(crate) mod host;
pub(crate) mod import;
pub(crate) mod long_file;
mod message;
pub(crate) mod outbox;
pub(crate) mod peer_pages;
pub(crate) mod previews;
pub(crate) mod service;
pub(crate) mod shared;
pub(crate) mod state_files;
pub(crate) mod volume;
mod waiting_reads;

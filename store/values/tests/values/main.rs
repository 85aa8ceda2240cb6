//! The files of long values, through the crate's public interface.

mod formats;

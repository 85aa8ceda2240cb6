//! Continuous backup to an object store, and restore to any revision or time.

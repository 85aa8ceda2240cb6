//! Under default settings, nothing is lost and no answer is false.

//! Under default settings, nobody gets in without credentials.

//! Under default settings, nobody gets in without credentials.

mod chart;
mod image;
mod pages;
mod settings;
mod withdrawal;

//! The fuzz targets, without libFuzzer.

mod corpus;

//! Quorums and configuration changes against tables of expected results.

mod tables;

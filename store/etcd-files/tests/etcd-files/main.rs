//! etcd's snapshots and data directories: fixtures, round trips, damage, and a real etcd.

mod common;
mod damage;
mod etcds_own;
mod real;
mod round_trip;

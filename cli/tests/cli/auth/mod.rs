//! Users, roles and permissions with real members: `matrix` has every method for every kind of
//! caller, `transactions` what stands inside of transactions, `stories` the life of a cluster with
//! users, `credentials` passwords and tokens after a change, `root_password` a cluster that is
//! never open, `audit` what the log says of it all.

mod audit;
mod callers;
mod credentials;
mod matrix;
mod root_password;
mod stories;
mod transactions;

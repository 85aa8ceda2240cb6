//! Tests of transactions on known and on long histories. `definitions` has the random small ones.

mod cases;
mod long;

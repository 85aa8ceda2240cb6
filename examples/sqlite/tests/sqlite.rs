//! The database under simulated faults, with SQL that fails or tries to differ between nodes.

use replicated_sqlite::{Database, sql};
use synod::sim::{Rng, Simulation};

fn contents(database: &Database) -> String {
    let mut dump = Vec::new();
    sql::dump(&database.connection, &mut dump).unwrap();
    String::from_utf8(dump).unwrap()
}

fn command(rng: &mut Rng) -> String {
    let (key, amount) = (rng.below(8), rng.below(100));
    match rng.below(10) {
        0 | 1 => "CREATE TABLE IF NOT EXISTS accounts (id INTEGER PRIMARY KEY, balance CHECK (balance >= 0))"
            .into(),
        2 => format!("INSERT OR ROLLBACK INTO accounts VALUES ({key}, {amount})"),
        3 => format!("REPLACE INTO accounts VALUES ({key}, {amount})"),
        4 => format!("DELETE FROM accounts WHERE id = {key}"),
        5 => "UPDATE accounts SET balance = unixepoch()".into(),
        _ => format!(
            "UPDATE accounts SET balance = balance + 9; UPDATE accounts SET balance = balance - {amount}"
        ),
    }
}

#[test]
fn the_database_survives_simulated_faults() {
    Simulation::on_disk(Database::open, contents, command).seeds(1..=8).check();
}

#[test]
fn sql_cannot_leave_its_transaction_or_differ_between_nodes() {
    let directory = tempfile::tempdir().unwrap();
    let database = Database::open(directory.path()).unwrap();
    database.connection.execute_batch("BEGIN").unwrap();
    let apply = |sql: &str| sql::execute(&database.connection, sql).unwrap();
    assert_eq!(
        apply("CREATE TABLE t (a, at DEFAULT CURRENT_TIMESTAMP); INSERT INTO t VALUES (1, 2)"),
        Ok(1)
    );
    for sql in [
        "COMMIT",
        "PRAGMA user_version = 1",
        "CREATE TEMP TABLE u (a)",
        "DELETE FROM SYNOD_position",
        "DROP TABLE synod_replies",
        "INSERT INTO t VALUES (random(), 1)",
        "INSERT INTO t (a) VALUES (1)",
        "VACUUM",
        "nonsense",
    ] {
        assert!(apply(sql).is_err(), "{sql}");
    }
}

//! Runs the users' SQL, and refuses what would differ between nodes.

use std::{cell::Cell, io::Write};

use rusqlite::hooks::{AuthAction::*, AuthContext, Authorization::*};
use rusqlite::{Connection, Error, ErrorCode::*, types::ValueRef};
use synod::BoxError;

const UNSTABLE: &str = "random randomblob date time datetime julianday unixepoch strftime timediff current_date \
    current_time current_timestamp changes total_changes last_insert_rowid sqlite_version sqlite_source_id";

thread_local!(static IS_USER: Cell<bool> = const { Cell::new(false) });

/// Keeps users away from the transaction, other databases, the node's tables, and those functions.
pub fn restrict(db: &mut Connection) -> Result<(), Error> {
    db.authorizer(Some(|context: AuthContext| match context.action {
        _ if !IS_USER.get() => Allow,
        Transaction { .. } | Savepoint { .. } | Attach { .. } | Pragma { .. } | Analyze { .. } => {
            Deny
        }
        Insert { .. } if context.database_name == Some("temp") => Deny,
        action if format!("{action:?}").contains("table_name: \"synod_") => Deny,
        _ => Allow,
    }))?;
    UNSTABLE.split(' ').try_for_each(|name| {
        let refusal =
            move || Error::UserFunctionError(format!("{name} may differ between nodes").into());
        db.create_scalar_function(name, -1, Default::default(), move |_| Err::<i64, _>(refusal()))
    })
}

fn as_user<R>(work: impl FnOnce() -> R) -> R {
    IS_USER.set(true);
    let result = work();
    IS_USER.set(false);
    result
}

/// Runs all statements, or none. The outer error is a failure of this node; the inner one is the
/// same on all nodes.
pub fn execute(db: &Connection, sql: &str) -> Result<Result<u64, String>, BoxError> {
    let before = db.total_changes();
    db.execute_batch("SAVEPOINT command")?;
    let outcome = as_user(|| db.execute_batch(sql));
    match outcome.as_ref().err().and_then(Error::sqlite_error_code) {
        None
        | Some(
            Unknown | ConstraintViolation | TypeMismatch | TooBig | AuthorizationForStatementDenied,
        ) => {}
        Some(_) => return Err(outcome.unwrap_err().into()),
    }
    if !db.is_autocommit() {
        db.execute_batch(if outcome.is_ok() {
            "RELEASE command"
        } else {
            "ROLLBACK TO command; RELEASE command"
        })?;
    }
    Ok(outcome.map(|()| db.total_changes() - before).map_err(|error| error.to_string()))
}

/// Writes the rows of a query, each in brackets.
pub fn query(db: &Connection, sql: &str, out: &mut dyn Write) -> Result<(), BoxError> {
    let mut statement =
        Some(as_user(|| db.prepare(sql))?).filter(|it| it.readonly()).ok_or("not a query")?;
    let (columns, mut rows) = (statement.column_count(), statement.query([])?);
    while let Some(row) = rows.next()? {
        for column in 0..columns {
            out.write_all(if column == 0 { b"[" } else { b", " })?;
            match row.get_ref(column)? {
                ValueRef::Null => write!(out, "NULL"),
                ValueRef::Integer(number) => write!(out, "{number}"),
                ValueRef::Real(number) => write!(out, "{number:?}"),
                ValueRef::Text(bytes) | ValueRef::Blob(bytes) => {
                    out.write_all(&[b"'", bytes, b"'"].concat())
                }
            }?;
        }
        out.write_all(b"]")?;
    }
    Ok(())
}

/// Writes the schema and all rows of the users' tables.
pub fn dump(db: &Connection, out: &mut dyn Write) -> Result<(), BoxError> {
    query(db, "SELECT sql FROM sqlite_schema ORDER BY name", out)?;
    let mut tables = db.prepare(
        "SELECT format('SELECT * FROM \"%w\" NOT INDEXED', name) FROM sqlite_schema
         WHERE type = 'table' AND name NOT GLOB 'synod_*' ORDER BY name",
    )?;
    let queries: Vec<String> = tables.query_map([], |row| row.get(0))?.collect::<Result<_, _>>()?;
    queries.iter().try_for_each(|sql| query(db, sql, out))
}

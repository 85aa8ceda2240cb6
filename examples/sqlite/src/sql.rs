//! Runs the users' SQL, and refuses what would differ between nodes.

use std::io::Write;

use rusqlite::hooks::{AuthAction::*, AuthContext, Authorization};
use rusqlite::{Connection, Error, ErrorCode::*, types::ValueRef};
use synod::BoxError;

const UNSTABLE: &str = "random randomblob date time datetime julianday unixepoch strftime timediff current_date \
    current_time current_timestamp changes total_changes last_insert_rowid sqlite_version sqlite_source_id";

pub fn refuse_unstable_functions(db: &Connection) -> rusqlite::Result<()> {
    UNSTABLE.split(' ').try_for_each(|name| {
        let refusal = move || Error::UserFunctionError(format!("{name} may differ between nodes").into());
        db.create_scalar_function(name, -1, Default::default(), move |_| Err::<i64, _>(refusal()))
    })
}

/// Keeps users away from the transaction, other databases, and the node's tables.
fn as_user<R>(db: &Connection, work: impl FnOnce() -> R) -> R {
    db.authorizer(Some(|context: AuthContext| match context.action {
        Transaction { .. } | Savepoint { .. } | Attach { .. } | Pragma { .. } | Analyze { .. } => {
            Authorization::Deny
        }
        Insert { .. } if context.database_name == Some("temp") => Authorization::Deny,
        action if format!("{action:?}").contains("table_name: \"synod_") => Authorization::Deny,
        _ => Authorization::Allow,
    }));
    let result = work();
    db.authorizer(None::<fn(AuthContext) -> Authorization>);
    result
}

/// Runs all statements, or none. The outer error is a failure of this node; the inner one is the same on all nodes.
pub fn execute(db: &Connection, sql: &str) -> Result<Result<u64, String>, BoxError> {
    let before = db.total_changes();
    db.execute_batch("SAVEPOINT command")?;
    let outcome = as_user(db, || db.execute_batch(sql));
    match outcome.as_ref().err().and_then(Error::sqlite_error_code) {
        None
        | Some(Unknown | ConstraintViolation | TypeMismatch | TooBig | AuthorizationForStatementDenied) => {}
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
        Some(as_user(db, || db.prepare(sql))?).filter(|it| it.readonly()).ok_or("not a query")?;
    let (columns, mut rows) = (statement.column_count(), statement.query([])?);
    while let Some(row) = rows.next()? {
        let shown = (0..columns).map(|column| match row.get_ref_unwrap(column) {
            ValueRef::Null => "NULL".to_owned(),
            ValueRef::Integer(number) => number.to_string(),
            ValueRef::Real(number) => format!("{number:?}"),
            ValueRef::Text(text) => format!("{:?}", String::from_utf8_lossy(text)),
            ValueRef::Blob(bytes) => format!("b\"{}\"", bytes.escape_ascii()),
        });
        write!(out, "[{}]", shown.collect::<Vec<_>>().join(", "))?;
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

//! How a history was interpreted, for the head of a report.
//!
//! Many inputs do not say what their operations act on. The importer then detects the model and the
//! keys from the operations. A report must state both, because another interpretation may have
//! another verdict.

use crate::history::{Datum, History, ModelKind};

/// Describes the objects that the operations were taken to be about: "a set, one for each key".
///
/// ```
/// use synod_check::{formats, reading};
///
/// let text = "{:process 0, :type :invoke, :f :add, :value [7 1]}
///             {:process 0, :type :ok, :f :add, :value [7 1]}
///             {:process 1, :type :invoke, :f :read, :value [7 nil]}
///             {:process 1, :type :ok, :f :read, :value [7 #{1}]}";
/// let options = formats::Options::default();
/// let history = formats::read_all(text.as_bytes(), "a set", &options).unwrap().remove(0);
/// assert_eq!(reading::read_as(&history), "a set, one for each key");
/// ```
pub fn read_as(history: &History) -> String {
    // In most models, each key is an object of its own. The arms that `return` are the models whose
    // operations span keys: all keys form one object, so "one for each key" would be wrong.
    let object = match history.model {
        ModelKind::Register => "a register",
        ModelKind::Versioned => "a register whose values come with their version",
        ModelKind::KeyValue => "a text that is put and appended to",
        ModelKind::Etcd => return "etcd's store".into(),
        ModelKind::Set => "a set",
        ModelKind::Counter => "a counter",
        ModelKind::Queue => "a first-in-first-out queue",
        ModelKind::Bag => "a queue without order",
        ModelKind::Stack => "a stack",
        ModelKind::PriorityQueue => "a priority queue, the least first",
        ModelKind::Mutex => "a lock",
        ModelKind::ListAppend => return "transactions on lists that are appended to".into(),
        ModelKind::TxnRegister => return "transactions on registers".into(),
        ModelKind::Bank => return "a bank, with transfers between its accounts".into(),
    };
    if is_single_object(history) { object.into() } else { format!("{object}, one for each key") }
}

/// Whether the input named no keys, so that messages should name none either. Importers put the
/// operations of such an input on one key called "register".
pub(crate) fn is_single_object(history: &History) -> bool {
    match history.keys.len() {
        // The history has no operations.
        0 => true,
        1 => matches!(history.keys.get(0), Datum::Text(name) if &**name == "register"),
        _ => false,
    }
}

/// How many operations got no answer, so that it is not known whether they took effect.
pub fn unanswered(history: &History) -> usize {
    history.operations.iter().filter(|operation| operation.is_unknown()).count()
}

//! Entry points for the fuzz targets: the client port's decoders, which are private otherwise.

use synod_api::Method;

use crate::call::record::{first_key, printable};
use crate::http::fuzzing;
pub use crate::http2::fuzzing::connection;

/// Parses the bytes as the body of a JSON call. The first byte chooses the method.
pub fn json(bytes: &[u8]) {
    let Some((which, text)) = bytes.split_first() else { return };
    let method = Method::ALL[usize::from(*which) % Method::ALL.len()];
    fuzzing::json(text, method.input());
}

/// Searches a protobuf request for the key that the request log shows, and checks that its text has
/// no control characters.
pub fn logged_key(message: &[u8]) {
    for key in [Method::Put, Method::Txn, Method::Watch]
        .into_iter()
        .filter_map(|method| first_key(method, message))
    {
        assert!(!printable(key).contains(char::is_control));
    }
}

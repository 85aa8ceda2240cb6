//! Entry points for the fuzz targets: the client port's decoders, which are private otherwise.

use synod_api::Method;

use crate::http::fuzzing;
pub use crate::http2::fuzzing::connection;

/// The body of a JSON call: the first byte chooses the method.
pub fn json(bytes: &[u8]) {
    let Some((which, text)) = bytes.split_first() else { return };
    let method = Method::ALL[usize::from(*which) % Method::ALL.len()];
    fuzzing::json(text, method.input());
}

//! Finds the store of a witness by its location.

use std::collections::BTreeMap;
use std::sync::Arc;

use synod_net::PeerSecurity;

use super::client::Client;
use super::store::Store;
use crate::BoxError;

/// Opens a location; returns `None` for the URL of a `synod witness`.
type Opener = fn(&str) -> Result<Option<Arc<dyn Store>>, BoxError>;

/// The stores that a member can use. While its witness is moved or removed, it still needs the
/// previous location, which is no longer in its configuration.
#[derive(Clone, Debug, Default)]
pub struct Stores {
    /// The open stores, by location.
    pub opened: BTreeMap<String, Arc<dyn Store>>,
    /// The certificates for a `synod witness`.
    pub security: Arc<PeerSecurity>,
    /// Opens the program's other kinds of location.
    pub opener: Option<Opener>,
}

impl Stores {
    /// Returns the store at a location, and opens it if necessary. Sends no request.
    ///
    /// # Errors
    /// If the location or its provider's settings are invalid.
    pub fn open(&mut self, location: &str) -> Result<Arc<dyn Store>, BoxError> {
        if let Some(store) = self.opened.get(location) {
            return Ok(store.clone());
        }
        let store = if let Some(opener) = self.opener
            && let Some(store) = opener(location)?
        {
            store
        } else {
            // The message omits the URL, which may hold a password.
            let expected =
                "expected the URL of a `synod witness`: https://HOST:PORT or http://HOST:PORT";
            let address = location.parse().map_err(|_| expected)?;
            Arc::new(Client::new(address, self.security.clone()))
        };
        self.opened.insert(location.to_owned(), store.clone());
        Ok(store)
    }
}

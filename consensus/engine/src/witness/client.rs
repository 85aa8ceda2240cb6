//! The client of `synod witness`, and the constants of its protocol.
//!
//! The protocol is HTTP's conditional requests (RFC 9110, section 13): `GET` returns an object with
//! its `ETag`, and `PUT` takes `If-Match`, or `If-None-Match: *` for a new object.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use synod_net::http::{self, Connection, Request};
use synod_net::{Address, PeerSecurity};

use super::store::{Object, REQUEST_MAX, Response, Store, SwapOutcome};
use crate::BoxError;

/// The path of an object at `synod witness`, without the object's name.
pub const OBJECTS_PATH: &str = "/v1/objects/";
/// A header of every response of `synod witness`. Another web server could ignore the conditions.
pub const SERVER_HEADER: &str = "synod-witness";

/// A `synod witness` as a [`Store`].
#[derive(Debug)]
pub(super) struct Client {
    address: Address,
    security: Arc<PeerSecurity>,
    /// The connection of the last request. With it, a claim takes one round trip and not three.
    idle: Mutex<Option<Connection>>,
}

impl Client {
    pub(super) fn new(address: Address, security: Arc<PeerSecurity>) -> Client {
        Client { address, security, idle: Mutex::new(None) }
    }

    async fn send(&self, request: Request<Bytes>) -> Result<http::Response<Bytes>, BoxError> {
        let idle = self.idle.lock().take();
        let mut connection = match idle {
            Some(connection) if !connection.is_closed() => connection,
            _ => Connection::open(&self.address, &self.security, REQUEST_MAX).await?,
        };
        let response = connection.send(request).await?;
        if !response.headers().contains_key(SERVER_HEADER) {
            return Err(format!("no `synod witness` has answered: {}", refusal(&response)).into());
        }
        *self.idle.lock() = Some(connection);
        Ok(response)
    }
}

impl Store for Client {
    fn read<'a>(&'a self, name: &'a str) -> Response<'a, Option<Object>> {
        Box::pin(async move {
            let request = Request::get(format!("{OBJECTS_PATH}{name}")).body(Bytes::new())?;
            let response = self.send(request).await?;
            match response.status().as_u16() {
                200 => {
                    Ok(Some(Object { version: etag(&response)?, bytes: response.body().to_vec() }))
                }
                404 => Ok(None),
                _ => Err(refusal(&response)),
            }
        })
    }

    fn swap<'a>(
        &'a self,
        name: &'a str,
        expected: Option<&'a str>,
        bytes: Vec<u8>,
    ) -> Response<'a, SwapOutcome> {
        Box::pin(async move {
            let request = Request::put(format!("{OBJECTS_PATH}{name}"));
            let request = match expected {
                Some(version) => request.header("if-match", version),
                None => request.header("if-none-match", "*"),
            };
            let response = self.send(request.body(bytes.into())?).await?;
            match response.status().as_u16() {
                200 => Ok(SwapOutcome::Written(etag(&response)?)),
                412 => Ok(SwapOutcome::Conflict),
                _ => Err(refusal(&response)),
            }
        })
    }

    fn delete<'a>(&'a self, name: &'a str) -> Response<'a, ()> {
        Box::pin(async move {
            let request = Request::delete(format!("{OBJECTS_PATH}{name}")).body(Bytes::new())?;
            let response = self.send(request).await?;
            if response.status().is_success() { Ok(()) } else { Err(refusal(&response)) }
        })
    }

    fn needs_race_test(&self) -> bool {
        false
    }
}

fn etag(response: &http::Response<Bytes>) -> Result<String, BoxError> {
    let etag = response.headers().get("etag").ok_or("the response has no ETag")?;
    Ok(etag.to_str()?.to_owned())
}

/// The status of an unexpected response, and the start of its first line.
fn refusal(response: &http::Response<Bytes>) -> BoxError {
    let body = String::from_utf8_lossy(response.body());
    let line = body.split(char::is_control).next().unwrap_or_default();
    format!("{}: {line:.200}", response.status()).into()
}

//! Counts memory that a request holds outside of a large message, as a part of the budget for
//! requests.
//!
//! The readers of requests use a [`Charge`] for a small message while it is incomplete, and a
//! connection calls [`charge_headers`] for a request whose headers may be long.

use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderValue, Request};

use super::{ConnectionBudget, MAX_SMALL_BYTES};
use crate::status::Status;

/// The memory of a header besides its name and its value.
const HEADER_COST_BYTES: usize = 128;
/// A request with more headers than this must be measured even if all of them are short, because
/// their [`HEADER_COST_BYTES`] add up.
pub(super) const MAX_FEW_HEADERS: usize = 32;

/// Counts bytes that have already arrived. Making their request wait would free nothing, so a
/// charge either fits or is refused. The bytes are released when the charge is dropped.
pub struct Charge {
    connection: ConnectionBudget,
    bytes: usize,
}

impl Charge {
    #[inline]
    pub fn new(connection: ConnectionBudget) -> Self {
        Self {
            connection,
            bytes: 0,
        }
    }

    #[inline]
    pub fn connection(&self) -> &ConnectionBudget {
        &self.connection
    }

    /// Changes the number of counted bytes.
    ///
    /// # Errors
    /// The charge has grown, and the budget is used up. The request must fail.
    #[inline]
    pub fn set(&mut self, bytes: usize) -> Result<(), Status> {
        if bytes == self.bytes {
            return Ok(());
        }

        let has_grown = bytes > self.bytes;
        let is_high = self.replace(bytes);
        let client = &self.connection.0.client;
        if has_grown && is_high && self.connection.ledger().lock().refuses_charge(client) {
            return Err(Status::OVER_BUDGET);
        }
        Ok(())
    }

    #[inline]
    pub fn clear(&mut self) {
        if self.bytes > 0 {
            self.replace(0);
        }
    }

    /// Sets the number of bytes. Returns whether all charges of the connection together have
    /// reached the size from which the budget may refuse them. Below that size, a charge always
    /// fits.
    fn replace(&mut self, bytes: usize) -> bool {
        let old_bytes = std::mem::replace(&mut self.bytes, bytes);
        self.connection
            .update(|meter| meter.replace_charge(old_bytes, bytes))
    }
}

impl Drop for Charge {
    #[inline]
    fn drop(&mut self) {
        self.clear();
    }
}

/// The value of a header, together with the charge for all headers of its request. The headers can
/// share one buffer, so all of them stay counted as long as one value exists.
struct ChargedValue {
    value: HeaderValue,
    _charge: Arc<Charge>,
}

impl AsRef<[u8]> for ChargedValue {
    fn as_ref(&self) -> &[u8] {
        self.value.as_bytes()
    }
}

/// Counts the headers of a request if they are long. They stay counted as long as the request or
/// one of their values exists.
#[cold]
pub(super) fn charge_headers<B>(
    connection: &ConnectionBudget,
    request: &mut Request<B>,
) -> Result<(), Status> {
    let uri = request.uri();
    let path_bytes = uri.path_and_query().map_or(0, |path| path.as_str().len());
    let host_bytes = uri.authority().map_or(0, |host| host.as_str().len());
    let headers = request.headers().iter();
    let sizes = headers.map(|(name, value)| name.as_str().len() + value.len() + HEADER_COST_BYTES);
    let bytes = path_bytes + host_bytes + sizes.sum::<usize>();
    if bytes <= MAX_SMALL_BYTES {
        return Ok(());
    }

    let mut charge = Charge::new(connection.clone());
    charge.set(bytes)?;
    let charge = Arc::new(charge);
    for value in request.headers_mut().values_mut() {
        let charged = Bytes::from_owner(ChargedValue {
            value: value.clone(),
            _charge: charge.clone(),
        });
        if let Ok(charged) = HeaderValue::from_maybe_shared(charged) {
            *value = charged;
        }
    }
    request.extensions_mut().insert(charge);
    Ok(())
}

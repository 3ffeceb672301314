//! Bugs of a server that a session imitates by changing messages.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Direction {
    Request,
    Response,
}

/// A change of the requests or the responses of one method.
#[derive(Clone)]
pub struct Bug {
    pub name: &'static str,
    method: String,
    direction: Direction,
    change: Arc<dyn Fn(Bytes) -> Bytes + Send + Sync>,
}

impl Bug {
    /// Changes the requests of a method such as `KV/Range`.
    pub fn in_requests<M: Message + Default + 'static>(
        method: &str,
        name: &'static str,
        change: impl Fn(&mut M) + Send + Sync + 'static,
    ) -> Self {
        let change_encoded = move |body: Bytes| {
            let Ok(mut message) = M::decode(body.clone()) else {
                return body;
            };
            change(&mut message);
            message.encode_to_vec().into()
        };
        Self {
            name,
            method: format!("etcdserverpb.{method}"),
            direction: Direction::Request,
            change: Arc::new(change_encoded),
        }
    }

    /// Changes the responses of a method such as `KV/Range`.
    pub fn in_responses<M: Message + Default + 'static>(
        method: &str,
        name: &'static str,
        change: fn(&mut M),
    ) -> Self {
        Self {
            direction: Direction::Response,
            ..Self::in_requests(method, name, change)
        }
    }

    pub(crate) fn apply(&self, direction: Direction, method: &str, body: Bytes) -> Bytes {
        if direction == self.direction && method == self.method {
            (self.change)(body)
        } else {
            body
        }
    }
}

//! A plugin for KMS v2 with one key. It encrypts nothing, but refuses what another key has wrapped.

use std::convert::Infallible;
use std::fs;
use std::future::ready;
use std::path::Path;
use std::task::{Context, Poll};

use anyhow::Result;
use futures::future::BoxFuture;
use prost::Message;
use tokio::net::UnixListener;
use tokio::runtime::{Builder, Runtime};
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::server::{Grpc, UnaryService};
use tonic::transport::Server;
use tonic::{Request, Response, Status};
use tonic_prost::ProstCodec;

/// All messages of the protocol begin with such fields, with different meanings.
#[derive(Message)]
struct Fields {
    #[prost(bytes = "vec", tag = "1")]
    first: Vec<u8>,
    #[prost(string, tag = "2")]
    second: String,
    #[prost(string, tag = "3")]
    third: String,
}

/// Dropping it stops the plugin.
pub(super) struct Kms {
    _runtime: Runtime,
}

impl Kms {
    pub(super) fn start(socket: &Path, key: String) -> Result<Self> {
        if socket.exists() {
            fs::remove_file(socket)?;
        }
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()?;
        let listener = runtime.block_on(async { UnixListener::bind(socket) })?;
        let connections = futures::stream::poll_fn(move |context| {
            let accepted = listener.poll_accept(context);
            accepted.map(|accepted| Some(accepted.map(|(stream, _)| stream)))
        });
        runtime.spawn(Server::builder().serve_with_incoming(Plugin { key }, connections));
        Ok(Self { _runtime: runtime })
    }
}

#[derive(Clone)]
struct Plugin {
    key: String,
}

impl Service<http::Request<Body>> for Plugin {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let call = Call {
            key: self.key.clone(),
            path: request.uri().path().to_owned(),
        };
        Box::pin(async { Ok(Grpc::new(ProstCodec::default()).unary(call, request).await) })
    }
}

struct Call {
    key: String,
    path: String,
}

impl UnaryService<Fields> for Call {
    type Response = Fields;
    type Future = std::future::Ready<Result<Response<Fields>, Status>>;

    fn call(&mut self, request: Request<Fields>) -> Self::Future {
        let request = request.into_inner();
        let key = self.key.clone();
        let response = match self.path.rsplit('/').next() {
            // The version, the health, and the ID of the key.
            Some("Status") => Ok(Fields {
                first: b"v2".to_vec(),
                second: "ok".to_owned(),
                third: key,
            }),
            // The ciphertext, and the ID of the key.
            Some("Encrypt") => Ok(Fields {
                first: request.first,
                second: key,
                third: String::new(),
            }),
            // The request has the ciphertext, its own ID, and that of the key.
            Some("Decrypt") if request.third == key => Ok(Fields {
                first: request.first,
                ..Fields::default()
            }),
            _ => Err(Status::not_found("the key is retired")),
        };
        ready(response.map(Response::new))
    }
}

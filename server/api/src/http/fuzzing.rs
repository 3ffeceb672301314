//! The entry point through which the fuzzer and the tests feed mutated input to the code that reads
//! the head of an HTTP request. A member does not use this module.

use http::Request;
use metastore_fuzzing::Decoder;
use metastore_grpc::Body;
use metastore_transport::clean_path::redirect_to_clean_path;
use metastore_transport::query;

use super::{AccessControl, gzip};
use crate::gateway;
use crate::interceptor::Metadata;

/// Reads the path, the query and the headers of a request. The first line of the input is the URI,
/// and each further line is a header.
pub const HTTP_REQUEST: Decoder = Decoder {
    name: "http-request",
    generate: || REQUESTS.map(|text| text.as_bytes().to_vec()).into(),
    decode: |input| parse(input).is_some_and(|request| read(&request)),
    memory_factor: 200,
};

/// The valid requests from which the mutations start.
const REQUESTS: [&str; 2] = [
    "/v3//kv/../health?exclude=a%20b+c&serializable=true\nhost:[::1]:2379\n\
     origin:https://etcd.example\naccept-encoding:deflate, gzip;q=1.0, *;q=0.5\ngrpc-timeout:99999999H\n\
     grpc-encoding:gzip\nhasleader:true\nclient-api-version:3.7\ntoken:c2VjcmV0.17",
    "/v3/watch\nhost:[::1]:2379\nconnection:keep-alive, Upgrade\nupgrade:websocket\nsec-websocket-version:13\n\
     sec-websocket-key:dGhlIHNhbXBsZSBub25jZQ==\nsec-websocket-protocol:Bearer, c2VjcmV0.17\n\
     cookie:a=b; token=c2VjcmV0.17\ngrpc-metadata-hasleader:true",
];

fn parse(input: &[u8]) -> Option<Request<()>> {
    let mut lines = input.split(|byte| *byte == b'\n');
    let mut request = Request::builder().uri(lines.next()?);
    for line in lines {
        let end = line.iter().position(|byte| *byte == b':')?;
        request = request.header(&line[..end], &line[end + 1..]);
    }
    request.body(()).ok()
}

/// Passes the request to each function that reads its head. Returns whether the request is allowed
/// and its metadata is valid.
fn read(request: &Request<()>) -> bool {
    let access = AccessControl {
        hosts: ["::1".to_owned()].into(),
        origins: ["https://etcd.example".to_owned()].into(),
    };

    access.allowed_origin(request);
    redirect_to_clean_path(request, &["/v3", "/debug/pprof"]);
    gzip::is_accepted(request.headers());
    query::values(request.uri().query().unwrap_or_default(), "exclude").for_each(drop);

    let is_valid = gateway::read_headers(request) && Metadata::read(request.headers()).is_ok();
    access.check_host::<_, Body>(request).is_none() && is_valid
}

#[cfg(test)]
mod tests {
    #[test]
    fn any_http_request_is_read_or_rejected() {
        super::HTTP_REQUEST.test();
    }
}

//! Converts the HTTP headers of a request to the JSON gateway into gRPC metadata, so that the
//! interceptor can treat it like a gRPC request. The rules are those of grpc-gateway's
//! `runtime/context.go`.

use http::header::{AUTHORIZATION, HeaderMap, HeaderName};
use metastore_grpc::Code;

use crate::error::RpcError;

/// Headers with this prefix are metadata. The prefix is removed.
const PREFIX: &str = "grpc-metadata-";
const TIMEOUT: &str = "grpc-timeout";

/// Returns the metadata of the equivalent gRPC request.
pub(super) fn of(headers: &HeaderMap) -> Result<HeaderMap, RpcError> {
    let mut metadata = HeaderMap::new();
    for (name, value) in headers {
        // grpc-gateway ignores values that are invalid in gRPC.
        if value.to_str().is_err() {
            continue;
        }
        if name == AUTHORIZATION {
            metadata.append(AUTHORIZATION, value.clone());
        } else if let Some(name) = name.as_str().strip_prefix(PREFIX)
            && name != TIMEOUT
            && let Ok(name) = HeaderName::try_from(name)
        {
            metadata.append(name, value.clone());
        }
    }

    if let Some(timeout) = headers.get(TIMEOUT) {
        check_timeout(&String::from_utf8_lossy(timeout.as_bytes()))?;
        metadata.insert(TIMEOUT, timeout.clone());
    }
    Ok(metadata)
}

fn check_timeout(timeout: &str) -> Result<(), RpcError> {
    let digits = timeout.strip_suffix(['H', 'M', 'S', 'm', 'u', 'n']);
    if digits.is_some_and(|digits| {
        !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit())
    }) {
        return Ok(());
    }
    let text = format!("invalid grpc-timeout: {timeout}");
    Err(RpcError::with_text(Code::InvalidArgument, text))
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    fn header_map(pairs: &[(&'static str, &'static str)]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for &(name, value) in pairs {
            headers.append(name, HeaderValue::from_static(value));
        }
        headers
    }

    #[test]
    fn forwards_tokens_metadata_and_timeouts() {
        let headers = [
            ("authorization", "token.1"),
            ("grpc-metadata-hasleader", "true"),
            ("grpc-timeout", "5S"),
            ("hasleader", "true"),
            ("cookie", "a=b"),
        ];
        let expected = [
            ("authorization", "token.1"),
            ("grpc-timeout", "5S"),
            ("hasleader", "true"),
        ];
        assert_eq!(of(&header_map(&headers)), Ok(header_map(&expected)));
    }

    #[test]
    fn a_timeout_has_digits_and_a_unit() {
        for timeout in ["x", "5", "S", "-5S", "5s"] {
            let rpc_error = of(&header_map(&[("grpc-timeout", timeout)])).expect_err("no timeout");
            assert_eq!(rpc_error.text(), format!("invalid grpc-timeout: {timeout}"));
        }
    }
}

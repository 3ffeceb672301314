//! Finds the gRPC method for the path of a request to the JSON gateway. The paths of each method
//! are in the table of RPCs.

use http::Method as Verb;
use metastore_grpc::Code;
use metastore_proto::description;

use crate::error::RpcError;
use crate::rpc::Method;

/// The prefix of all paths.
const PREFIX: &str = "/v3/";
/// The prefix that was used before etcd 3.4, and is still accepted.
const BETA_PREFIX: &str = "/v3beta/";

const NOT_FOUND: RpcError = RpcError::new(Code::NotFound, "Not Found");
const NOT_POST: RpcError = RpcError::new(Code::Unimplemented, "Method Not Allowed");

/// A method and the descriptions of its messages.
#[derive(Debug, Clone, Copy)]
pub(super) struct Route {
    pub(super) method: Method,
    pub(super) request: &'static description::Message,
    pub(super) response: &'static description::Message,
}

/// The path below which the gateway serves the current version of the API.
pub(crate) const PATH: &str = "/v3";

pub(crate) fn is_gateway_path(path: &str) -> bool {
    path.starts_with(PREFIX) || path.starts_with(BETA_PREFIX)
}

impl Route {
    /// Finds the method of a request. All methods use POST.
    pub(super) fn find(verb: &Verb, path: &str) -> Result<Self, RpcError> {
        let rest = path
            .strip_prefix(PREFIX)
            .or_else(|| path.strip_prefix(BETA_PREFIX));
        let rest = rest.ok_or(NOT_FOUND)?;

        let has_path = |method: &&Method| method.json_paths().contains(&rest);
        let method = *Method::ALL.iter().find(has_path).ok_or(NOT_FOUND)?;
        if verb != Verb::POST {
            return Err(NOT_POST);
        }

        let descriptor = description::Method::find(method.service(), method.name());
        let descriptor = descriptor.ok_or(NOT_FOUND)?;
        Ok(Self {
            method,
            request: descriptor.request,
            response: descriptor.response,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_method_of_every_path() {
        for method in Method::ALL {
            for path in method.json_paths() {
                for prefix in [PREFIX, BETA_PREFIX] {
                    let route = Route::find(&Verb::POST, &format!("{prefix}{path}"));
                    assert_eq!(route.expect("described").method, *method);
                }
            }
        }
    }

    #[test]
    fn methods_have_the_paths_of_etcd() {
        // etcd has no path for RangeStream, and no services for usage and health.
        let without_path = Method::ALL
            .iter()
            .filter(|method| method.json_paths().is_empty());
        let without_path: Vec<_> = without_path.map(|method| method.name()).collect();
        assert_eq!(
            without_path,
            ["RangeStream", "Usage", "Check", "List", "Watch"]
        );
    }

    #[test]
    fn other_paths_are_rejected_as_in_etcd() {
        let rpc_error = |verb, path| Route::find(&verb, path).expect_err("rejected");
        for path in ["/v3/", "/v3/kv/range/", "/v3/kv", "/v3/nothing"] {
            assert_eq!(rpc_error(Verb::POST, path), NOT_FOUND);
        }
        assert_eq!(rpc_error(Verb::GET, "/v3/kv/range"), NOT_POST);
    }
}

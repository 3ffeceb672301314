//! The gRPC methods on the client port, and the properties of each. The interceptor and the JSON
//! gateway find the [`Method`] of a request by its path, and its properties decide whether the call
//! is accepted.
//!
//! The methods and their dispatch are generated from the rows of one table. So a method cannot
//! exist without a handler, a permission, a rule for learners, an effect and a list of JSON paths.

mod table;

use metastore_grpc::Code;

use crate::error::RpcError;
pub(crate) use table::with_rpcs;

/// The clients that may call a method while authentication is enabled (etcd: `AuthAdmin` in
/// `api/v3rpc/auth.go`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Permission {
    /// Only users with the role root may call the method. This is checked before the handler runs.
    Root,
    /// Every authenticated user may call the method. This is checked before the handler runs.
    AnyUser,
    /// Nothing is checked before the handler runs, because the permission depends on the request,
    /// or because etcd reports other errors first. The handler must check the permission itself, or
    /// propose a command, whose permission the state machine checks.
    ByHandler,
    /// Every client may call the method, even without credentials.
    Public,
}

/// What a learner does with a call (etcd: `isRPCSupportedForLearner`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnLearner {
    Rejected,
    Served,
    /// The handler decides, depending on the request.
    ByHandler,
}

/// Whether a call changes the store or the cluster. A read-only member rejects the calls that do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    Read,
    Write,
    /// The effect depends on the request. The handler must call `read_only::check_write` for a
    /// request that changes something.
    ByRequest,
}

/// The type of a method (the label `grpc_type` of etcd's metrics).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// One request, one response.
    Unary,
    /// One request, many responses.
    ServerStream,
    /// Many requests and responses.
    BidiStream,
}

impl Kind {
    /// Returns the value of the label `grpc_type`.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Unary => "unary",
            Self::ServerStream => "server_stream",
            Self::BidiStream => "bidi_stream",
        }
    }
}

/// Generates [`Method`] and the list of services from the rows of the table.
macro_rules! methods {
    ($($service:literal $field:ident {
        $($variant:ident $name:literal $kind:ident $handler:ident $(($inline:ident))? $permission:ident $on_learner:ident $effect:ident [$($path:literal),*];)*
    })*) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        #[repr(u8)]
        pub(crate) enum Method { $($($variant,)*)* }

        impl Method {
            /// All methods in the order of their numbers.
            pub(crate) const ALL: &[Self] = &[$($(Self::$variant,)*)*];

            /// Returns the full name of the service.
            pub(crate) const fn service(self) -> &'static str {
                match self { $($(Self::$variant => $service,)*)* }
            }

            /// Returns the name of the method without its service.
            pub(crate) const fn name(self) -> &'static str {
                match self { $($(Self::$variant => $name,)*)* }
            }

            pub(crate) const fn kind(self) -> Kind {
                match self { $($(Self::$variant => Kind::$kind,)*)* }
            }

            pub(crate) const fn permission(self) -> Permission {
                match self { $($(Self::$variant => Permission::$permission,)*)* }
            }

            pub(crate) const fn on_learner(self) -> OnLearner {
                match self { $($(Self::$variant => OnLearner::$on_learner,)*)* }
            }

            pub(crate) const fn effect(self) -> Effect {
                match self { $($(Self::$variant => Effect::$effect,)*)* }
            }

            pub(crate) const fn json_paths(self) -> &'static [&'static str] {
                match self { $($(Self::$variant => &[$($path),*],)*)* }
            }

            /// Returns the method of a path such as `/etcdserverpb.KV/Put`. An unknown path fails
            /// with grpc-go's error.
            pub(crate) fn find(path: &str) -> Result<Self, RpcError> {
                match path {
                    $($(concat!("/", $service, "/", $name) => Ok(Self::$variant),)*)*
                    _ => Err(unknown(path)),
                }
            }
        }

        const SERVICES: &[&str] = &[$($service),*];
    };
}

with_rpcs!(methods);

/// Creates grpc-go's error for a path that names no method.
#[cold]
fn unknown(path: &str) -> RpcError {
    let text = match path
        .strip_prefix('/')
        .and_then(|path| path.rsplit_once('/'))
    {
        Some((service, method)) if SERVICES.contains(&service) => {
            format!("unknown method {method} for service {service}")
        }
        Some((service, _)) => format!("unknown service {service}"),
        None => format!("malformed method name: {path:?}"),
    };
    RpcError::with_text(Code::Unimplemented, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_method_is_found_at_its_path() {
        for &method in Method::ALL {
            let path = format!("/{}/{}", method.service(), method.name());
            assert_eq!(Method::find(&path), Ok(method));
        }
    }

    #[test]
    fn an_unknown_path_is_rejected_with_the_error_of_grpc_go() {
        let text = |path| Method::find(path).expect_err("unknown").text().to_owned();
        assert_eq!(
            text("/etcdserverpb.KV/Get"),
            "unknown method Get for service etcdserverpb.KV"
        );
        assert_eq!(text("/foo.Bar/Get"), "unknown service foo.Bar");
        assert_eq!(text("foo"), "malformed method name: \"foo\"");
    }
}

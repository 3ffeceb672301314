//! The port for TLS clients without a certificate (`tls.client.passwordPort`). The member cannot
//! serve this port itself: it either requires certificates or ignores them, and it authenticates
//! the operator and the Jobs by their certificates. So the gRPC proxy serves the port, in a second
//! container of each member's pod (docs/decisions/0062-a-port-for-passwords.md).
//!
//! Only passwords protect the port. So pods get it only after authentication is enabled, and
//! authentication stays enabled while any pod has the port.

use serde_json::{Value, json};

use super::container::{image, port, pre_stop_delay, resources};
use super::security_context::restricted_security_context;
use crate::{ClusterObject, TemplateRevision};

/// Label of pods that have the port.
pub const PASSWORD_PORT_LABEL: &str = "metastore.io/password-port";
/// Name of the container that serves the port.
pub(super) const PROXY_CONTAINER: &str = "password-proxy";
pub(super) const PASSWORD_PORT: u16 = 2377;
/// URL at which the member accepts the proxy. It cannot be reached from outside the pod.
pub(super) const LOOPBACK_URL: &str = "http://127.0.0.1:2376";

impl ClusterObject {
    /// Returns whether the members' pods get the port.
    pub(crate) fn has_password_port(&self) -> bool {
        self.spec.tls.client.password_port && self.has_enabled_auth
    }

    /// Returns whether the spec requests the port, but the members do not require passwords yet.
    pub(crate) fn awaits_auth(&self) -> bool {
        self.spec.tls.client.password_port && !self.has_enabled_auth
    }
}

/// Returns the container that serves the port with the members' certificate.
pub(super) fn proxy_container(cluster: &ClusterObject) -> Value {
    let name = &cluster.name;
    let namespace = &cluster.namespace;
    let mut arguments = vec![
        format!("--listen-addr=0.0.0.0:{PASSWORD_PORT}"),
        format!("--endpoints={LOOPBACK_URL}"),
        // Clients that synchronize their endpoints must not move to the members' own port.
        format!("--advertise-client-url=https://{name}.{namespace}.svc:{PASSWORD_PORT}"),
        "--cert-file=/etc/metastore/server/tls.crt".into(),
        "--key-file=/etc/metastore/server/tls.key".into(),
    ];

    // The proxy follows these flags of the member, some of which have another name in the proxy.
    for (member_flag, flag) in [
        ("max-request-bytes", "max-send-bytes"),
        ("cipher-suites", "listen-cipher-suites"),
        ("tls-min-version", "tls-min-version"),
        ("tls-max-version", "tls-max-version"),
    ] {
        let value = cluster.spec.extra_args.get(member_flag);
        arguments.extend(value.map(|value| format!("--{flag}={value}")));
    }

    let mut container = json!({
        "name": PROXY_CONTAINER,
        "image": image(cluster),
        "command": ["metastore", "grpc-proxy", "start"],
        "args": arguments,
        "ports": [port("password", PASSWORD_PORT)],
        "startupProbe": { "tcpSocket": { "port": "password" }, "periodSeconds": 1, "failureThreshold": 120 },
        "lifecycle": pre_stop_delay(),
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "resources": resources(cluster),
        "securityContext": restricted_security_context(),
        "volumeMounts": [{ "name": "server", "mountPath": "/etc/metastore/server", "readOnly": true }],
    });

    // The proxy refuses to serve as long as authentication is disabled. A cluster whose template
    // was built before this variable existed does not get it, so that its members do not restart.
    if cluster.template_revision > TemplateRevision::OpenPasswordPort {
        // An image that does not know a variable ignores it, but would not start with such a flag.
        container["env"] = json!([{ "name": "METASTORE_PROXY_REQUIRE_AUTH", "value": "true" }]);
    }
    container
}

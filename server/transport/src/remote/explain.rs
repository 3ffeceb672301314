//! Turns the error of a request into one line for the user of a client command, such as
//! `metastore status`. The line states the fact, and then a remedy after a semicolon if one is
//! known.

use std::error::Error;

use metastore_files::printable_line;
use tonic::{Code, Status};

use super::connect::{Cause, ConnectError};

/// The response to a client without a user, if authentication is enabled.
const NO_USER: &str = "etcdserver: user name is empty";
/// For some of its methods, etcd 3.5 sends this text without the code `PermissionDenied`.
const DENIED_BY_ETCD_3_5: &str = "auth: permission denied";

/// Returns the error with its context, as `{error:#}` does. The error of a failed request is
/// replaced with its cause and a remedy.
pub fn explain(error: &anyhow::Error) -> String {
    let connect_error = connect_error(error);
    let mut parts = Vec::new();
    for cause in error.chain() {
        let is_request_error = cause.is::<Status>() || cause.is::<ConnectError>();
        if is_request_error && let Some(failed) = connect_error {
            parts.push(failed.url.clone());
            parts.push(line(&failed.cause.to_string(), remedy(&failed.cause)));
            break;
        }
        if let Some(status) = cause.downcast_ref::<Status>() {
            parts.push(explain_status(status));
            break;
        }
        parts.push(cause.to_string());
    }

    if connect_error.is_some() {
        // The caller may have added the URL as context too, and it should appear only once.
        parts.dedup();
    }
    parts.join(": ")
}

/// Returns why there was no connection, if the request has failed for that reason.
pub fn connect_error(error: &anyhow::Error) -> Option<&ConnectError> {
    error.chain().find_map(|cause| cause.downcast_ref())
}

/// Returns whether the member has rejected a request because of its user, or because it has no
/// user.
pub fn is_auth_error(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::PermissionDenied | Code::Unauthenticated
    ) || status.message() == NO_USER
}

fn line(fact: &str, remedy: &str) -> String {
    format!("{}; {remedy}", printable_line(fact))
}

fn remedy(cause: &Cause) -> &'static str {
    match cause {
        Cause::InvalidUrl(_) => "write an endpoint as host:port or https://host:port",
        Cause::UnknownName(_) => "correct the name in --endpoints, or check the name server",
        Cause::Unreachable(_) => "start the member, or correct the address in --endpoints",
        Cause::Timeout(_) => {
            "check the address, the firewall, and that a majority of the members runs; or raise --dial-timeout"
        }
        Cause::SpeaksTls => "write https:// before the address, and name its CA with --cacert",
        Cause::SpeaksPlainText => "write http:// before the address",
        Cause::InvalidFiles(_) => "correct --cacert, --cert or --key",
        Cause::UntrustedServer(reason) if reason.contains("expired") => {
            "renew it, or correct the clock"
        }
        Cause::UntrustedServer(reason)
            if reason.contains("valid for") || reason.contains("IP SANs") =>
        {
            "use a name or an address that the certificate has"
        }
        Cause::UntrustedServer(_) => "name the CA that has issued it with --cacert",
        Cause::MissingCertificate => "name one with --cert and --key",
        Cause::RejectedCertificate(_) => {
            "use a valid one from a CA in the member's --trusted-ca-file"
        }
        Cause::OtherProtocol(_) => {
            "name a client port, usually 2379; if it is one, the member's log has the cause"
        }
    }
}

/// Returns the line for a request that has failed although a connection was made.
fn explain_status(status: &Status) -> String {
    let message = status.message();
    let has_timed_out = status.code() == Code::DeadlineExceeded
        || message == tonic::TimeoutExpired(()).to_string()
        || message.starts_with("etcdserver: request timed out");
    if has_timed_out {
        return line(
            "the request has timed out",
            "`metastore status` shows whether the cluster has a leader; if it is only slow, raise --command-timeout",
        );
    }

    // A plain HTTP response means that the user has named another port. For example, the peer port
    // of MetaStore speaks HTTP/2 too.
    if let Some((_, code)) = message.split_once("while receiving response with status: ") {
        let cause = Cause::OtherProtocol(format!("its response is {code}"));
        return line(&cause.to_string(), remedy(&cause));
    }

    // A status has a source only if the connection has failed. The innermost source says why.
    if let Some(root) = std::iter::successors(status.source(), |&cause| cause.source()).last() {
        // rustls appends a link to its own manual, which does not help an administrator.
        let root = root.to_string();
        let root = root.split(": https://docs.rs/").next().unwrap_or_default();
        return line(
            &format!("the connection was lost ({root})"),
            "check that the member runs, and try again",
        );
    }

    let fact = match message {
        "" => status.code().description(),
        message => message,
    };
    let remedy = match status.code() {
        _ if message == NO_USER => "authentication is enabled, so name a user with --user",
        _ if message.contains("invalid user ID or password") => {
            "correct the name in --user, or the password"
        }
        _ if message == "etcdserver: no leader" => {
            "start a majority of the members; `metastore status` shows which are missing"
        }
        code if code == Code::PermissionDenied || message == DENIED_BY_ETCD_3_5 => {
            "use --user or --cert of a user with the role root"
        }
        _ if message.ends_with("not supported for learner") => "name a voting member",
        Code::Unauthenticated => "log in with --user, or get a new --auth-jwt-token",
        Code::Unimplemented => "name the client port of a member, usually 2379",
        Code::DataLoss => "`metastore status` says what to do",
        _ if message.contains("database space exceeded") => "`metastore status` says what to do",
        _ => return printable_line(fact).into_owned(),
    };
    line(fact, remedy)
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    #[test]
    fn a_rejection_is_one_line_with_its_remedy() {
        for (status, remedy) in [
            (Status::invalid_argument(NO_USER), "with --user"),
            (Status::permission_denied("a\nb"), "the role root"),
            (Status::unknown(DENIED_BY_ETCD_3_5), "the role root"),
            (Status::unavailable("etcdserver: no leader"), "a majority"),
            (Status::cancelled("Timeout expired"), "--command-timeout"),
            (Status::unimplemented(""), "client port"),
            (Status::from_error("reset".into()), "was lost (reset)"),
            (Status::out_of_range("compacted"), "ask: compacted"),
        ] {
            let text = explain(&anyhow!(status).context("ask"));
            assert!(text.starts_with("ask: ") && text.contains(remedy), "{text}");
            assert!(!text.contains('\n') && !text.contains("code:"), "{text}");
        }
    }

    #[test]
    fn another_error_keeps_its_text() {
        let error = anyhow!("a\nb").context("c").context("c");
        assert_eq!(explain(&error), format!("{error:#}"));
    }
}

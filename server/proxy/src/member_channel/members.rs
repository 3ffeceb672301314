//! The endpoints of the members that the proxy knows, and the one among them that currently
//! receives all new requests.
//!
//! The channel to the members asks for the current member with each request. The monitor checks
//! the other endpoints when that member fails, and switches to one of them.

use std::sync::Arc;

use metastore_transport::url::{self, Url};
use parking_lot::Mutex;

use super::access::MemberAccess;
use super::member::Member;

pub(super) struct Members {
    pub(super) access: MemberAccess,
    urls: Mutex<Vec<String>>,
    /// The member that receives new requests.
    current: Mutex<Arc<Member>>,
}

impl Members {
    /// Makes the first endpoint the current member. Fails if an endpoint is invalid, or if there is
    /// none.
    pub(super) fn new(access: MemberAccess) -> anyhow::Result<Self> {
        let urls = member_urls(&access.endpoints, access.tls.is_some())?;
        anyhow::ensure!(!urls.is_empty(), "no available endpoints");

        Ok(Self {
            current: Mutex::new(Member::new(&urls[0], &access)),
            urls: Mutex::new(urls),
            access,
        })
    }

    /// Replaces the endpoints, unless the new list is empty or invalid.
    pub(super) fn set_endpoints(&self, endpoints: &[String]) {
        match member_urls(endpoints, self.access.tls.is_some()) {
            Ok(urls) if !urls.is_empty() => *self.urls.lock() = urls,
            Ok(_) => {}
            Err(error) => tracing::warn!(%error, "ignored the client URLs of the members"),
        }
    }

    pub(super) fn current(&self) -> Arc<Member> {
        self.current.lock().clone()
    }

    /// Returns a new `Member` for each endpoint other than that of `member`. They are not connected
    /// yet.
    pub(super) fn others(&self, member: &Member) -> Vec<Arc<Member>> {
        let urls = self.urls.lock();
        let others = urls.iter().filter(|url| *url != member.url());
        others.map(|url| Member::new(url, &self.access)).collect()
    }

    /// Sends new requests to `member`. Calls in progress stay at the previous member as long as it
    /// serves.
    pub(super) fn switch_to(&self, member: Arc<Member>) {
        tracing::info!(endpoint = member.url(), "switched to another member");
        let previous = std::mem::replace(&mut *self.current.lock(), member);
        tokio::spawn(previous.drain());
    }
}

/// Adds the scheme to endpoints without one, as etcd's client does: `https` if TLS is configured.
fn member_urls(endpoints: &[String], has_tls: bool) -> Result<Vec<String>, url::Error> {
    let url = |endpoint: &String| {
        let endpoint = endpoint.trim().trim_end_matches('/');
        let has_scheme = endpoint.contains("://") || endpoint.starts_with("unix");
        let url = match (has_scheme, has_tls) {
            (true, _) => endpoint.to_owned(),
            (false, true) => format!("https://{endpoint}"),
            (false, false) => format!("http://{endpoint}"),
        };
        Url::parse(&url).map(|url| url.as_str().to_owned())
    };
    endpoints.iter().map(url).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_without_a_scheme_use_tls_if_it_is_configured() {
        let urls = |has_tls| {
            let endpoints = [
                "m1:2379",
                "http://m2:2379/",
                "https://m3:2379",
                "unix:///run/m4",
            ];
            let urls = member_urls(&endpoints.map(str::to_owned), has_tls).expect("valid");
            urls.into_iter().next().expect("several")
        };
        assert_eq!(urls(false), "http://m1:2379");
        assert_eq!(urls(true), "https://m1:2379");
        let invalid = member_urls(&["m1".to_owned()], false).expect_err("no port");
        assert!(invalid.to_string().contains("host:port"), "{invalid}");
    }
}

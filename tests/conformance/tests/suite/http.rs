//! The HTTP endpoints of the client port.

use anyhow::{Context, Result, ensure};
use metastore_conformance::build::put;
use metastore_conformance::{Setup, check, check_with, expect};
use metastore_harness::{TlsClientOptions, get_over_http2, get_over_tls};

#[test]
fn health_livez_and_readyz_of_a_healthy_member() -> Result<()> {
    check(async |t| {
        t.put(put("a", "1")).await?;
        for path in [
            "/health",
            "/health?serializable=true",
            "/health?serializable=false",
            "/health?exclude=NOSPACE",
            "/health?exclude=unknown",
            "/livez",
            "/livez?verbose",
            "/livez?verbose=1",
            "/livez?exclude=serializable_read",
            "/livez?exclude=serializable_read&verbose",
            "/livez?exclude=unknown",
            "/livez/serializable_read",
            "/livez/serializable_read?verbose",
            "/livez/unknown",
            "/livez/",
            "/readyz",
            "/readyz?verbose",
            "/readyz?exclude=linearizable_read&verbose",
            "/readyz?exclude=linearizable_read&exclude=data_corruption&verbose",
            "/readyz/serializable_read",
            "/readyz/linearizable_read",
            "/readyz/data_corruption",
            "/readyz/non_learner",
            "/readyz/unknown",
        ] {
            t.http_get(path).await?;
        }
        Ok(())
    })
}

#[test]
fn other_methods_are_rejected() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        for path in [
            "/health",
            "/version",
            "/livez",
            "/readyz",
            "/livez/serializable_read",
        ] {
            for method in ["POST", "PUT", "DELETE", "HEAD", "OPTIONS"] {
                t.http(method, path).await?;
            }
        }
        Ok(())
    })
}

#[test]
fn unknown_paths_are_not_found() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        for path in [
            "/",
            "/nothing",
            "/v2/keys",
            "/healthz",
            "/metrics/",
            "/version/x",
            "/debug",
            "/debug/pprof/",
        ] {
            expect(path, t.http_get(path).await?.status, 404)?;
        }
        Ok(())
    })
}

#[test]
fn the_version_page_reports_the_version() -> Result<()> {
    check(async |t| {
        let response = t.http_get("/version").await?;
        expect(
            "versions",
            response.body.as_str(),
            r#"{"etcdserver":"3.7.5","etcdcluster":"3.7.0","storage":"3.7.0"}"#,
        )
    })
}

#[test]
fn metrics_and_variables_have_etcds_content_types() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let unrecorded = t.unrecorded();
        for path in ["/metrics", "/debug/vars"] {
            let response = unrecorded.http_get(path).await?;
            t.record(
                format!("headers of {path}"),
                format!("{} {:?}", response.status, response.headers),
            );
            ensure!(!response.body.is_empty(), "{path} is empty");
        }
        Ok(())
    })
}

#[test]
fn the_peer_port_serves_version_and_members() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let peer = t.cluster().await.members()[t.index()].peer_url().to_owned();
        for path in ["/version", "/members", "/nothing", "/health"] {
            t.http_at(&peer, path).await?;
        }
        Ok(())
    })
}

#[test]
fn without_a_quorum_only_livez_succeeds() -> Result<()> {
    check_with(&Setup::three(), async |t| {
        t.cluster().await.kill_all_but(t.index())?;
        expect("/livez", t.http_get("/livez").await?.status, 200)?;
        expect("/readyz", t.http_get("/readyz").await?.status, 503)?;
        expect("/health", t.http_get("/health").await?.status, 503)?;
        let serializable = t.unrecorded().http_get("/health?serializable=true").await?;
        t.record("/health?serializable=true", serializable.status.to_string());
        Ok(())
    })
}

#[test]
fn the_metrics_listener_serves_metrics_and_health() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let port = metastore_harness::Port::reserve()?;
        let url = port.url();
        t.restart_with(&[format!("--listen-metrics-urls={url}")])
            .await?;
        for path in [
            "/health",
            "/livez",
            "/readyz?verbose",
            "/version",
            "/nothing",
        ] {
            t.http_at(&url, path).await?;
        }
        expect(
            "/metrics",
            metastore_harness::get(&url, "/metrics").await?.status,
            200,
        )
    })
}

#[test]
fn http_1_and_http_2_pages_are_served_on_the_port_with_tls() -> Result<()> {
    let setup = Setup {
        client_tls: true,
        ..Setup::single()
    };
    check_with(&setup, async |t| {
        t.put(put("a", "1")).await?;
        let cluster = t.cluster().await;
        let ca = cluster.ca().context("the cluster has a CA")?;
        let client = ca.issue("client", &["client"])?;
        let options = TlsClientOptions::new(ca, Some(&client));
        for path in ["/health", "/version", "/livez", "/nothing"] {
            let http1 = get_over_tls(t.url(), path, options).await?;
            let http2 = get_over_http2(t.url(), path, options).await?;
            let status = format!(" {} ", http2.status);
            ensure!(
                http1.status_line.contains(&status),
                "{path}: {http1:?} and {http2:?}"
            );
            t.record(
                format!("GET {path}"),
                format!("{} {}", http2.status, http2.body),
            );
        }
        Ok(())
    })
}

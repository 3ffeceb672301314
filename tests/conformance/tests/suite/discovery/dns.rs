//! Discovery by the SRV records of a domain. The members use a DNS server of the test, in a network
//! namespace.

mod gateway;

use anyhow::{Context, Result, ensure};
use metastore_conformance::{repeat_if_etcd, runtime};
use metastore_harness::{
    CertificateAuthority, Cluster, Exit, NameServer, Spec, Target, in_network_namespace,
};

use super::{all_targets, check_membership, exit_and_errors, prepare_members};

/// Runs a case in a network namespace.
fn check_in_namespace(case: impl Future<Output = Result<()>>) -> Result<()> {
    in_network_namespace(|| runtime()?.block_on(case))
}

/// Runs a case for etcd and for each target, in a network namespace.
fn check_all_targets(case: impl AsyncFn(Target) -> Result<()>) -> Result<()> {
    check_in_namespace(async {
        for target in all_targets()? {
            repeat_if_etcd(target, async || case(target).await).await?;
        }
        Ok(())
    })
}

fn port_of(url: &str) -> Result<u16> {
    let port = url.rsplit(':').next().unwrap_or_default();
    port.parse().with_context(|| format!("the port of {url}"))
}

const HOSTS: [&str; 3] = [
    "m1.metastore.test",
    "m2.metastore.test",
    "m3.metastore.test",
];

/// Starts a DNS server with SRV records of the members, and lets the members use it.
fn serve_records(cluster: &mut Cluster, service: &str) -> Result<(NameServer, Vec<u16>)> {
    let members = cluster.members().iter();
    let ports = members.map(|member| port_of(member.peer_url()));
    let ports: Vec<u16> = ports.collect::<Result<_>>()?;
    let name = format!("{service}._tcp.metastore.test");
    let records = HOSTS.iter().zip(&ports);
    let mut records: Vec<_> = records
        .map(|(host, port)| (name.as_str(), *host, *port))
        .collect();
    // Another service of the domain, to which none of these members belongs.
    records.push((
        "_etcd-server-other._tcp.metastore.test",
        "m9.metastore.test",
        1,
    ));
    let server = NameServer::start(&records)?;
    for index in 0..ports.len() {
        cluster.member(index).use_name_server(&server);
    }
    Ok((server, ports))
}

#[test]
fn members_discover_each_other_by_srv_records() -> Result<()> {
    check_all_targets(async |target| {
        let flags = [
            "--discovery-srv=metastore.test",
            "--discovery-srv-name=blue",
        ];
        let spec = Spec::new(target, 3).with_flags(flags);
        let spec = spec.with_flags(["--initial-cluster-token=found"]);
        let mut cluster = prepare_members(&spec)?;
        let (_server, ports) = serve_records(&mut cluster, "_etcd-server-blue")?;
        cluster.start_members(0..3).await?;
        let urls = HOSTS.iter().zip(&ports);
        let urls: Vec<_> = urls
            .map(|(host, port)| format!("http://{host}:{port}"))
            .collect();
        check_membership(&cluster, &urls, "found").await?;
        // A member with data does not resolve the records.
        cluster.member(0).stop().await?;
        cluster.member(0).start().await?;
        check_membership(&cluster, &urls, "found").await
    })
}

/// etcd requires this if no CA is configured: otherwise, control over the domain name would be enough to define its
/// members.
#[test]
fn without_a_ca_certificates_must_contain_the_discovery_domain() -> Result<()> {
    check_all_targets(async |target| {
        let spec = Spec::new(target, 3).with_peer_tls();
        let flags = ["--peer-trusted-ca-file=", "--peer-client-cert-auth=false"];
        let spec = spec
            .with_flags(flags)
            .with_flags(["--discovery-srv=metastore.test"]);
        let mut cluster = prepare_members(&spec)?;
        let ca = CertificateAuthority::generate(&cluster.directory().join("domain"))?;
        let identity = ca.issue("domain", &["metastore.test"])?;
        let (_server, ports) = serve_records(&mut cluster, "_etcd-server-ssl")?;
        for index in 0..3 {
            let member = cluster.member(index);
            let system_ca_file = ca.file().display().to_string();
            member
                .environment_mut()
                .push(("SSL_CERT_FILE".to_owned(), system_ca_file));
            let files = [
                format!("--peer-cert-file={}", identity.certificate_file.display()),
                format!("--peer-key-file={}", identity.key_file.display()),
                "--initial-cluster-token=found".to_owned(),
            ];
            member.flags_mut().extend(files.map(Into::into));
        }
        cluster.start_members(0..3).await?;
        let urls = HOSTS.iter().zip(&ports);
        let urls: Vec<_> = urls
            .map(|(host, port)| format!("https://{host}:{port}"))
            .collect();
        check_membership(&cluster, &urls, "found").await
    })
}

#[test]
fn unusable_dns_records_are_rejected_with_the_errors_of_etcd() -> Result<()> {
    let records = [
        ("_etcd-server._tcp.metastore.test", "m9.metastore.test", 9),
        ("_etcd-server._tcp.insecure.test", "m1.metastore.test", 9),
    ];
    let cases: &[&[&str]] = &[
        &["--discovery-srv=nowhere.test"],
        &["--discovery-srv=metastore.test"],
        &[
            "--discovery-srv=insecure.test",
            "--initial-advertise-peer-urls=https://127.0.0.1:9",
        ],
        &["--discovery-srv-name=a"],
        &["--discovery-srv=a", "--initial-cluster=a=http://a:1"],
        &[
            "--discovery-srv=a",
            "--discovery-endpoints=a:1",
            "--discovery-token=t",
        ],
        &["--discovery-token=t"],
        &["--discovery-endpoints=a:1"],
        &["--discovery-endpoints=a:1,,b:1", "--discovery-token=t"],
        &[
            "--discovery-endpoints=a:1",
            "--discovery-token=t",
            "--initial-cluster-state=existing",
        ],
    ];
    check_in_namespace(async {
        let server = NameServer::start(&records)?;
        for case in cases {
            let mut results = Vec::new();
            for target in all_targets()? {
                let spec = Spec::new(target, 1).with_flags(case.iter().copied());
                let mut cluster = prepare_members(&spec)?;
                let flags = cluster.member(0).flags_mut();
                // The removed flags are replaced by those of the case.
                flags.extend(case.iter().map(Into::into));
                cluster.member(0).use_name_server(&server);
                cluster.member(0).launch()?;
                results.push((target, exit_and_errors(cluster.member(0).process()?).await?));
            }
            let (_, expected) = &results[0];
            ensure!(
                expected.0 == Exit::Code(1) && !expected.1.is_empty(),
                "{case:?}: {expected:?}"
            );
            for (target, actual) in &results {
                ensure!(
                    actual == expected,
                    "{case:?}: {target}: wanted {expected:?}, got {actual:?}"
                );
            }
        }
        Ok(())
    })
}

//! Builds the initial cluster from the SRV records of a domain, for a founder that starts with
//! `--discovery-srv`.
//!
//! It follows `GetCluster` in etcd's `client/pkg/srv/srv.go`, and `GetDNSClusterNames` and
//! `PeerURLsMapAndToken` in `server/embed/config.go`.

use std::net::SocketAddr;

use metastore_transport::dns::{Resolver, Srv};
use metastore_transport::go_errors;
use metastore_transport::url::{Scheme, Url};
use tokio::net::lookup_host;

use crate::config::{Config, Dns};
use crate::logging::DeferredEvent;

/// The services whose records are queried. The one with TLS comes first.
const SERVICES: [(Scheme, &str); 2] = [
    (Scheme::Https, "etcd-server-ssl"),
    (Scheme::Http, "etcd-server"),
];

/// An SRV record with the address of its host, or with the reason why the host does not resolve.
struct ResolvedRecord {
    record: Srv,
    address: Result<SocketAddr, String>,
}

/// Returns the members in the format of `--initial-cluster`. The records contain no names, so only
/// this member has its name, and the others get numbers.
pub(super) async fn initial_cluster_from_dns(config: &Config, dns: &Dns) -> Result<String, String> {
    let resolver = Resolver::from_system_config();
    let mut members = Vec::new();
    let mut failures = Vec::new();
    for (scheme, kind) in SERVICES {
        let service = match dns.service.as_str() {
            "" => kind.to_owned(),
            suffix => format!("{kind}-{suffix}"),
        };
        let result = of_service(config, &resolver, scheme, &service, &dns.domain).await;

        let event = DeferredEvent::info(format!("get cluster for {kind} SRV"))
            .with("service-scheme", scheme.as_str())
            .with("service-name", service)
            .with("server-name", config.name.as_str())
            .with("discovery-srv", dns.domain.as_str());
        match result {
            Ok(found) => {
                event.with("found-cluster", found.clone()).log();
                members.extend(found);
            }
            Err(error) => {
                event.error(&error).log();
                failures.push(error);
            }
        }
    }

    let failures = failures.join("\n");
    if !failures.is_empty() {
        let message = "failed to resolve during SRV discovery";
        DeferredEvent::warn(message).error(&failures).log();
    }
    if members.is_empty() {
        return Err(failures);
    }

    let local_prefix = format!("{}=", config.name);
    if !members
        .iter()
        .any(|member| member.starts_with(&local_prefix))
    {
        let name = &config.name;
        return Err(format!(
            "cannot find local etcd member {name:?} in SRV records"
        ));
    }
    Ok(members.join(","))
}

/// Queries the records of one service, and returns `name=url` for each member in them.
async fn of_service(
    config: &Config,
    resolver: &Resolver,
    scheme: Scheme,
    service: &str,
    domain: &str,
) -> Result<Vec<String>, String> {
    let mut local = Vec::new();
    for url in &config.advertise.peer {
        local.push((locate(url.host(), url.port()).await?, url.clone()));
    }

    let fail = |error| format!("error querying DNS SRV records for _{service} {error}");
    let records = resolver.srv(service, domain).await;
    let mut members = Vec::new();
    for record in records.map_err(|error| fail(error.to_string()))? {
        let address = locate(&record.host, &record.port.to_string()).await;
        members.push(ResolvedRecord { record, address });
    }
    members_of_service(scheme, service, &config.name, &local, &members).map_err(fail)
}

/// Resolves a host to the address that Go would use: the first IPv4 address, if there is one.
async fn locate(host: &str, port: &str) -> Result<SocketAddr, String> {
    let fail = |reason: &str| format!("lookup {host}: {reason}");
    let port: u16 = port
        .parse()
        .map_err(|_| format!("lookup tcp/{port}: unknown port"))?;

    let addresses = lookup_host((host, port)).await;
    let mut addresses: Vec<_> = addresses
        .map_err(|error| fail(&go_errors::os_error(&error)))?
        .collect();
    addresses.sort_by_key(SocketAddr::is_ipv6);
    addresses
        .first()
        .copied()
        .ok_or_else(|| fail("no such host"))
}

/// Returns `name=url` for each record of one service. `local` has the advertised URLs of this
/// member with their addresses. A record with one of these addresses gets `name`, and the others
/// get numbers. A record that cannot be used causes an error only if no other record can be used.
fn members_of_service(
    scheme: Scheme,
    service: &str,
    name: &str,
    local: &[(SocketAddr, Url)],
    records: &[ResolvedRecord],
) -> Result<Vec<String>, String> {
    let mut members = Vec::new();
    let mut failure = None;
    let mut numbers = 0..;
    for ResolvedRecord { record, address } in records {
        let address = match address {
            Ok(address) => address,
            Err(error) => {
                failure = Some(error.clone());
                continue;
            }
        };

        let advertised = local
            .iter()
            .rfind(|(local_address, _)| local_address == address)
            .map(|(_, url)| url);
        let name = match advertised {
            Some(_) if !name.is_empty() => name.to_owned(),
            _ => numbers
                .next()
                .map(|number: u32| number.to_string())
                .unwrap_or_default(),
        };

        let url = Url::tcp(scheme, &record.host, &record.port.to_string());
        match advertised {
            Some(advertised) if advertised.scheme() != scheme => {
                failure = Some(format!(
                    "bootstrap at {url} from DNS for {service} has scheme mismatch with expected peer {advertised}"
                ));
            }
            _ => members.push(format!("{name}={url}")),
        }
    }

    match failure {
        Some(failure) if members.is_empty() => Err(failure),
        _ => Ok(members),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(host: &str, address: Result<&str, &str>) -> ResolvedRecord {
        let address = address.map(|address| address.parse().expect("an address"));
        ResolvedRecord {
            record: Srv {
                host: host.to_owned(),
                port: 2380,
                priority: 0,
                weight: 0,
            },
            address: address.map_err(str::to_owned),
        }
    }

    fn composed(scheme: Scheme, local: &str, records: &[ResolvedRecord]) -> Result<String, String> {
        let url = Url::parse(local).expect("a URL");
        let address = url.authority().parse().expect("an address");
        members_of_service(scheme, "etcd-server", "m1", &[(address, url)], records)
            .map(|members| members.join(","))
    }

    #[test]
    fn the_record_of_this_member_gets_its_name_and_the_others_get_numbers() {
        let records = [
            record("a.example", Ok("10.0.0.1:2380")),
            record("b.example", Ok("10.0.0.2:2380")),
            record("gone.example", Err("lookup gone.example: no such host")),
            record("c.example", Ok("10.0.0.3:2380")),
        ];
        let members = composed(Scheme::Http, "http://10.0.0.2:2380", &records);
        let expected = "0=http://a.example:2380,m1=http://b.example:2380,1=http://c.example:2380";
        assert_eq!(members, Ok(expected.to_owned()));
        assert_eq!(
            composed(Scheme::Http, "http://10.0.0.2:2380", &records[2..3]),
            Err("lookup gone.example: no such host".to_owned())
        );
    }

    /// Messages of etcd 3.7.5.
    #[test]
    fn a_member_with_tls_is_not_found_among_those_without() {
        let records = [record("a.example", Ok("10.0.0.1:2380"))];
        assert_eq!(
            composed(Scheme::Http, "https://10.0.0.1:2380", &records),
            Err(
                "bootstrap at http://a.example:2380 from DNS for etcd-server has scheme mismatch with expected peer \
                 https://10.0.0.1:2380"
                    .to_owned()
            )
        );
    }
}

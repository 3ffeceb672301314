//! `--resolver-prefix`: proxies that are registered in the cluster.

use std::time::Duration;

use anyhow::Result;
use metastore_conformance::build::prefix;
use metastore_conformance::{Session, Setup, check_with, expect};
use metastore_harness::{Signal, eventually};
use metastore_proto::etcdserverpb::MemberListRequest;

use super::Proxy;

const FLAGS: [&str; 2] = ["--resolver-prefix=proxies", "--resolver-ttl=10"];

/// Waits until a proxy lists `count` proxies. Returns their addresses.
async fn wait_for_proxies(p: &Session, count: usize) -> Result<Vec<String>> {
    let mut urls = Vec::new();
    eventually(&format!("there are never {count} proxies"), async || {
        let request = MemberListRequest { linearizable: true };
        let members = p.member_list(request).await?.members.into_iter();
        urls = members.flat_map(|member| member.client_urls).collect();
        Ok(urls.len() == count)
    })
    .await?;
    urls.sort();
    Ok(urls)
}

#[test]
fn clients_learn_the_addresses_of_all_registered_proxies() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let first = Proxy::start(t, &FLAGS).await?;
        let mut second = Proxy::start(t, &FLAGS).await?;
        let p = first.session(t).await?.unrecorded();
        let mut expected =
            [&first, &second].map(|proxy| format!("127.0.0.1:{}", proxy.port.number()));
        expected.sort();
        expect(
            "the proxies",
            wait_for_proxies(&p, 2).await?,
            expected.to_vec(),
        )?;
        // etcd's proxy sends no header, on which some formats of etcdctl crash.
        if !t.is_etcd().await {
            let cluster_id = t.unrecorded().status().await?.header.map(|h| h.cluster_id);
            eventually("the list lacks the header of the member", async || {
                let list = p.member_list(MemberListRequest::default()).await?;
                Ok(list.header.map(|header| header.cluster_id) == cluster_id)
            })
            .await?;
        }
        for kv in t.unrecorded().range(prefix("proxies/")).await?.kvs {
            let text = String::from_utf8_lossy(&kv.value).into_owned();
            let address = String::from_utf8_lossy(&kv.key).replace("proxies/", "");
            t.record("a registered proxy", text.replace(&address, "<address>"));
        }
        second.process.signal(Signal::TERM)?;
        second.process.wait(Duration::from_secs(60)).await?;
        wait_for_proxies(&p, 1).await?;
        Ok(())
    })
}

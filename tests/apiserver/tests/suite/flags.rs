//! kube-apiserver's flags about its store.

use std::time::Duration;

use anyhow::{Result, ensure};
use metastore_apiserver_tests::objects::{CONFIG_MAPS, EVENTS, config_map, event, items};
use metastore_apiserver_tests::{ApiError, ApiServer, Setup, check, create_config_maps};
use metastore_harness::requests::{RangeExt, get};
use metastore_harness::{Cluster, Exit, Spec, retry};

async fn has_key(cluster: &Cluster, key: &str) -> Result<bool> {
    let request = get(key.to_owned()).with_count_only();
    let response = cluster.clients(0).await?.kv.range(request).await?;
    Ok(response.into_inner().count == 1)
}

#[test]
fn events_are_stored_in_a_separate_cluster() -> Result<()> {
    check(&Setup::single(), async |fixture| {
        let events = Cluster::start(&Spec::new(fixture.cluster.target(), 1)).await?;
        let mut options = fixture.options();
        options.flags.push(format!(
            "--etcd-servers-overrides=/events#{}",
            events.members()[0].client_url()
        ));
        let second = ApiServer::start(options).await?;
        let api = second.client().await?;
        api.create(EVENTS, &event("apart")).await?;
        api.create(CONFIG_MAPS, &config_map("here", "x")).await?;
        let (event, object) = (
            "/registry/events/default/apart",
            "/registry/configmaps/default/here",
        );
        ensure!(
            has_key(&events, event).await? && !has_key(&fixture.cluster, event).await?,
            "events"
        );
        ensure!(
            has_key(&fixture.cluster, object).await? && !has_key(&events, object).await?,
            "the rest"
        );
        ensure!(items(&api.get(EVENTS).await?)?.len() == 1, "it is listed");
        // The first apiserver uses only one store, and returns only the ConfigMap.
        fixture.api.get(&format!("{CONFIG_MAPS}/here")).await?;
        let error = ApiError::from_result(fixture.api.get(&format!("{EVENTS}/apart")).await)?;
        ensure!(error.reason() == "NotFound", "{error}");
        Ok(())
    })
}

#[test]
fn two_prefixes_share_a_store() -> Result<()> {
    check(&Setup::single(), async |fixture| {
        let mut options = fixture.options();
        options.flags.push("--etcd-prefix=/tenants/two".to_owned());
        let second = ApiServer::start(options).await?;
        let api = second.client().await?;
        fixture
            .api
            .create(CONFIG_MAPS, &config_map("a", "one"))
            .await?;
        api.create(CONFIG_MAPS, &config_map("a", "two")).await?;
        for (api, datum) in [(&fixture.api, "one"), (&api, "two")] {
            let object = api.get(&format!("{CONFIG_MAPS}/a")).await?;
            ensure!(object["data"]["datum"] == datum, "{object}");
        }
        ensure!(
            has_key(&fixture.cluster, "/tenants/two/configmaps/default/a").await?,
            "its key"
        );
        api.delete(&format!("{CONFIG_MAPS}/a")).await?;
        fixture.api.get(&format!("{CONFIG_MAPS}/a")).await?;
        Ok(())
    })
}

#[test]
fn client_certificates_open_the_store() -> Result<()> {
    check(&Setup::single().tls(), async |fixture| {
        create_config_maps(&fixture.api, 200, "x").await?;
        let list = fixture.api.get(&format!("{CONFIG_MAPS}?limit=50")).await?;
        ensure!(items(&list)?.len() == 50, "a page");
        // Without a certificate the store rejects connections, and the apiserver exits.
        let mut options = fixture.options();
        if let Some(tls) = &mut options.tls {
            tls.identity = None;
        }
        let mut unauthenticated = ApiServer::prepare(options)?;
        unauthenticated.launch()?;
        let exit = unauthenticated
            .process()?
            .wait(Duration::from_secs(180))
            .await?;
        // The code is 1 or 255, depending on the version.
        ensure!(matches!(exit, Exit::Code(code) if code != 0), "{exit:?}");
        Ok(())
    })
}

#[test]
fn three_members_over_tls() -> Result<()> {
    check(&Setup::three().tls(), async |fixture| {
        create_config_maps(&fixture.api, 200, "x").await?;
        let leader = fixture.cluster.leader().await?;
        fixture.cluster.member(leader).stop().await?;
        retry(Duration::from_secs(60), async || {
            let list = fixture.api.get(CONFIG_MAPS).await?;
            ensure!(
                items(&list)?.len() >= 200,
                "{} objects",
                items(&list)?.len()
            );
            fixture
                .api
                .create(CONFIG_MAPS, &config_map("after", "x"))
                .await
        })
        .await
        .map(drop)
    })
}

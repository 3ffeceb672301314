//! Single objects are created, read, changed and deleted.

use anyhow::{Context, Result, ensure};
use metastore_apiserver_tests::objects::{
    CONFIG_MAPS, DEFINITIONS, PODS, WIDGETS, config_map, definition, items, pod, version, widget,
};
use metastore_apiserver_tests::{ApiError, Client, Fixture, Setup, check, for_each};
use metastore_harness::requests::get;
use metastore_harness::retry;
use metastore_proto::mvccpb::KeyValue;
use serde_json::json;
use std::time::Duration;

async fn stored(fixture: &Fixture, key: &str) -> Result<Option<KeyValue>> {
    let request = get(key.to_owned());
    let response = fixture.cluster.clients(0).await?.kv.range(request).await?;
    Ok(response.into_inner().kvs.into_iter().next())
}

#[test]
fn config_maps() -> Result<()> {
    check(&Setup::single(), async |fixture| {
        let api = &fixture.api;
        let path = format!("{CONFIG_MAPS}/a");
        let created = api.create(CONFIG_MAPS, &config_map("a", "1")).await?;
        let first = version(&created)?;
        let kv = stored(fixture, "/registry/configmaps/default/a")
            .await?
            .context("the object is in the store")?;
        ensure!(kv.mod_revision as u64 == first && kv.version == 1, "{kv:?}");

        let duplicate =
            ApiError::from_result(api.create(CONFIG_MAPS, &config_map("a", "2")).await)?;
        ensure!(duplicate.reason() == "AlreadyExists", "{duplicate}");

        let mut changed = created.clone();
        changed["data"]["datum"] = json!("2");
        let second = version(&api.replace(&path, &changed).await?)?;
        ensure!(second > first, "{second} after {first}");
        let stale = ApiError::from_result(api.replace(&path, &changed).await)?;
        ensure!(stale.reason() == "Conflict", "{stale}");

        for (kind, value) in [("merge", "3"), ("strategic-merge", "4")] {
            let patched = api
                .patch(&path, kind, &json!({"data": {"datum": value}}))
                .await?;
            ensure!(patched["data"]["datum"] == value, "{patched}");
        }
        let operations = json!([{"op": "replace", "path": "/data/datum", "value": "5"}]);
        api.patch(&path, "json", &operations).await?;
        let mut expected = config_map("a", "6");
        expected["metadata"]["labels"]["lab"] = json!("applied");
        let applied = api
            .patch(
                &format!("{path}?fieldManager=lab&force=true"),
                "apply",
                &expected,
            )
            .await?;
        ensure!(applied["data"]["datum"] == "6", "{applied}");

        // An update that changes nothing writes nothing.
        let unchanged = api.replace(&path, &applied).await?;
        ensure!(version(&unchanged)? == version(&applied)?, "{unchanged}");

        let preconditions = json!({"preconditions": {"resourceVersion": first.to_string()}});
        let rejection = api
            .send(
                "DELETE",
                &path,
                "application/json",
                preconditions.to_string().into(),
            )
            .await?;
        ensure!(rejection.status == 409, "{rejection:?}");
        api.delete(&path).await?;
        let missing = ApiError::from_result(api.get(&path).await)?;
        ensure!(missing.reason() == "NotFound", "{missing}");
        let missing = ApiError::from_result(api.delete(&path).await)?;
        ensure!(missing.reason() == "NotFound", "{missing}");
        ensure!(
            stored(fixture, "/registry/configmaps/default/a")
                .await?
                .is_none(),
            "the object is still in the store"
        );
        let recreated = api.create(CONFIG_MAPS, &config_map("a", "7")).await?;
        ensure!(version(&recreated)? > version(&applied)?, "{recreated}");
        Ok(())
    })
}

#[test]
fn pods() -> Result<()> {
    check(&Setup::single(), async |fixture| {
        let api = &fixture.api;
        let mut protected = pod("held");
        protected["metadata"]["finalizers"] = json!(["lab.metastore.io/hold"]);
        api.create(PODS, &pod("free")).await?;
        api.create(PODS, &protected).await?;
        let status = json!({"status": {"phase": "Running", "podIP": "192.0.2.7"}});
        let path = format!("{PODS}/held");
        let patched = api
            .patch(&format!("{path}/status"), "merge", &status)
            .await?;
        ensure!(patched["status"]["phase"] == "Running", "{patched}");
        let list = api
            .get(&format!("{PODS}?fieldSelector=status.phase%3DRunning"))
            .await?;
        ensure!(items(&list)?.len() == 1, "{list}");
        let bound = json!({
            "apiVersion": "v1", "kind": "Binding", "metadata": {"name": "free"},
            "target": {"apiVersion": "v1", "kind": "Node", "name": "n1"},
        });
        api.create(&format!("{PODS}/free/binding"), &bound).await?;

        // A deleted object remains until its finalizer is removed.
        api.delete(&format!("{path}?gracePeriodSeconds=0")).await?;
        let terminating = api.get(&path).await?;
        ensure!(
            terminating["metadata"]["deletionTimestamp"].is_string(),
            "{terminating}"
        );
        let released = json!({"metadata": {"finalizers": null}});
        api.patch(&path, "merge", &released).await?;
        let missing = ApiError::from_result(api.get(&path).await)?;
        ensure!(missing.reason() == "NotFound", "{missing}");
        api.delete(PODS).await?;
        ensure!(
            items(&api.get(PODS).await?)?.is_empty() || {
                // A pod on a node is only marked for deletion, because there is no kubelet that stops it.
                let remaining = api.get(PODS).await?;
                items(&remaining)?
                    .iter()
                    .all(|pod| pod["metadata"]["deletionTimestamp"].is_string())
            }
        );
        Ok(())
    })
}

/// Defines widgets and waits until they are served.
async fn define_widgets(api: &Client) -> Result<()> {
    api.create(DEFINITIONS, &definition()).await?;
    retry(Duration::from_secs(60), async || {
        api.get(WIDGETS).await.map(drop)
    })
    .await
}

#[test]
fn custom_resources() -> Result<()> {
    check(&Setup::single(), async |fixture| {
        let api = &fixture.api;
        define_widgets(api).await?;
        // The apiserver may reject writes shortly after it has accepted the definition.
        let created = retry(Duration::from_secs(60), async || {
            api.create(WIDGETS, &widget("w", "small")).await
        })
        .await?;
        let path = format!("{WIDGETS}/w");
        let kv = stored(fixture, "/registry/lab.metastore.io/widgets/default/w")
            .await?
            .context("the object is in the store")?;
        ensure!(kv.mod_revision as u64 == version(&created)?, "{kv:?}");
        let patched = api
            .patch(&path, "merge", &json!({"spec": {"size": "large"}}))
            .await?;
        ensure!(patched["spec"]["size"] == "large", "{patched}");
        let mut stream = api
            .watch(&format!(
                "{WIDGETS}?watch=true&resourceVersion={}",
                version(&patched)?
            ))
            .await?;
        api.delete(&path).await?;
        let changes = stream.changes(1, Duration::from_secs(30)).await?;
        ensure!(changes[0].kind == "DELETED", "{changes:?}");

        // The objects are deleted with their definition.
        api.create(WIDGETS, &widget("v", "small")).await?;
        let definition = format!("{DEFINITIONS}/widgets.lab.metastore.io");
        api.delete(&definition).await?;
        retry(Duration::from_secs(90), async || {
            let missing = ApiError::from_result(api.get(&definition).await)?;
            ensure!(missing.reason() == "NotFound", "{missing}");
            Ok(())
        })
        .await?;
        let remaining = stored(fixture, "/registry/lab.metastore.io/widgets/default/v").await?;
        ensure!(remaining.is_none(), "{remaining:?}");
        Ok(())
    })
}

#[test]
fn many_writers_of_one_object_lose_no_change() -> Result<()> {
    check(&Setup::single(), async |fixture| {
        let api = &fixture.api;
        api.create(CONFIG_MAPS, &config_map("shared", "")).await?;
        let path = format!("{CONFIG_MAPS}/shared");
        // The apiserver retries a patch after a conflict. If all its attempts fail, the client has to retry.
        for_each(0..200, 16, async |number| {
            let patch = json!({"data": {format!("k{number}"): "x"}});
            retry(Duration::from_secs(60), async || {
                api.patch(&path, "merge", &patch).await.map(drop)
            })
            .await
        })
        .await?;
        let object = api.get(&path).await?;
        let data = object["data"].as_object().context("data")?;
        ensure!(data.len() == 201, "{} of 201 entries", data.len());
        Ok(())
    })
}

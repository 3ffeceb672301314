//! Concurrent requests.

use std::time::Duration;

use anyhow::Result;
use futures::{StreamExt, TryStreamExt, stream};
use metastore_harness::retry;
use serde_json::Value;

use crate::client::Client;
use crate::objects::{CONFIG_MAPS, DEFINITIONS, WIDGETS, config_map, definition, version, widget};

/// Runs `work` for every item, `width` at a time, until the first failure. Returns the results in the order of the
/// items.
pub async fn for_each<I, T>(
    items: impl IntoIterator<Item = I>,
    width: usize,
    work: impl AsyncFn(I) -> Result<T>,
) -> Result<Vec<T>> {
    let work = &work;
    stream::iter(items)
        .map(|item| async move { work(item).await })
        .buffered(width)
        .try_collect()
        .await
}

/// Creates objects, 32 at a time. Returns their resource versions in the order of the objects.
pub async fn create_many(
    api: &Client,
    path: &str,
    objects: impl IntoIterator<Item = Value>,
) -> Result<Vec<u64>> {
    for_each(objects, 32, async |object| {
        version(&api.create(path, &object).await?)
    })
    .await
}

/// Creates the definition of widgets, and the widget `first` as soon as the apiserver serves them.
pub async fn define_widgets(api: &Client) -> Result<()> {
    api.create(DEFINITIONS, &definition()).await?;
    retry(Duration::from_secs(60), async || {
        api.create(WIDGETS, &widget("first", "small"))
            .await
            .map(drop)
    })
    .await
}

/// Creates the ConfigMaps `c0000`, `c0001` and so on, like [`create_many`].
pub async fn create_config_maps(api: &Client, count: usize, datum: &str) -> Result<Vec<u64>> {
    let objects = (0..count).map(|number| config_map(&format!("c{number:04}"), datum));
    create_many(api, CONFIG_MAPS, objects).await
}

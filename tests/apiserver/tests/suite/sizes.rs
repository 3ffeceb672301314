//! Size limits of objects.

use anyhow::{Result, ensure};
use metastore_apiserver_tests::objects::{CONFIG_MAPS, WIDGETS, config_map, widget};
use metastore_apiserver_tests::{ApiError, Setup, check, define_widgets};

const MIB: usize = 1 << 20;

#[test]
fn objects_up_to_the_request_limit() -> Result<()> {
    check(&Setup::single(), async |fixture| {
        let api = &fixture.api;
        let full = "x".repeat(MIB - 5);
        api.create(CONFIG_MAPS, &config_map("full", &full)).await?;
        let read = api.get(&format!("{CONFIG_MAPS}/full")).await?;
        ensure!(read["data"]["datum"] == full.as_str(), "it reads back");

        define_widgets(api).await?;
        let fits = "x".repeat(MIB * 14 / 10);
        api.create(WIDGETS, &widget("fits", &fits)).await?;
        let read = api.get(&format!("{WIDGETS}/fits")).await?;
        ensure!(read["spec"]["size"] == fits.as_str(), "it reads back");
        let large = "x".repeat(MIB * 16 / 10);
        let rejection = ApiError::from_result(api.create(WIDGETS, &widget("large", &large)).await)?;
        ensure!(
            rejection.text.contains("etcdserver: request is too large"),
            "{rejection}"
        );
        // The client library sends at most 2 MiB, even if the store accepts more.
        let huge = "x".repeat(MIB * 21 / 10);
        let rejection = ApiError::from_result(api.create(WIDGETS, &widget("huge", &huge)).await)?;
        ensure!(
            rejection
                .text
                .contains("trying to send message larger than max"),
            "{rejection}"
        );
        Ok(())
    })
}

#[test]
fn a_larger_request_limit_allows_larger_objects() -> Result<()> {
    let setup = Setup::single().member_flags(&["--max-request-bytes=10485760"]);
    check(&setup, async |fixture| {
        let api = &fixture.api;
        define_widgets(api).await?;
        let large = "x".repeat(MIB * 19 / 10);
        for number in 0..12 {
            api.create(WIDGETS, &widget(&format!("large{number}"), &large))
                .await?;
        }
        // A list of 23 MiB: responses have no size limit.
        let list = api.get(WIDGETS).await?;
        let is_complete = list["items"]
            .as_array()
            .is_some_and(|items| items.len() == 13);
        ensure!(is_complete, "13 widgets");
        let page = api
            .get(&format!("{WIDGETS}?limit=13&resourceVersion="))
            .await?;
        ensure!(
            page["items"]
                .as_array()
                .is_some_and(|items| items.len() == 13),
            "13 widgets"
        );
        Ok(())
    })
}

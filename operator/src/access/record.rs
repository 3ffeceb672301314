//! Reads and writes the operator's record of the users and roles that it has created in a cluster.
//! The record is a ConfigMap, called `orders-access` for the cluster `orders`. Without it, the
//! controller for users and roles would not know that a user whose object was deleted is to be
//! deleted, too.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::ConfigMap;
use kube::{Api, Client};
use metastore_crd::MetaStoreCluster;
use metastore_plan::ClusterObject;
use metastore_plan::access::{AccessRecord, LoginMethod};
use metastore_plan::build::object_meta;
use serde_json::{Value, json};

use crate::apply::apply;

const RECORD_KEY: &str = "record";
/// Key of the incarnation that the members' data had when the record was written. It is absent
/// until the first in-place restore.
const INCARNATION_KEY: &str = "incarnation";

fn name(cluster: &ClusterObject) -> String {
    format!("{}-access", cluster.name)
}

/// Reads the record; it is empty if none was written.
pub(super) async fn read(
    client: Client,
    object: &MetaStoreCluster,
    cluster: &ClusterObject,
) -> kube::Result<AccessRecord> {
    let maps: Api<ConfigMap> = Api::namespaced(client, &cluster.namespace);
    let map = maps.get_opt(&name(cluster)).await?;
    let data = map.and_then(|map| map.data).unwrap_or_default();
    Ok(from_data(&data, incarnation(object)))
}

/// Parses the data of the ConfigMap. The record's `revision` is the members' auth revision at which
/// all passwords were known to be correct; 0 makes the controller set them again. It is reset if
/// the incarnation has changed, because an in-place restore also restores old passwords, possibly
/// with the same auth revision.
fn from_data(data: &BTreeMap<String, String>, incarnation: Option<String>) -> AccessRecord {
    let value = data
        .get(RECORD_KEY)
        .and_then(|text| serde_json::from_str(text).ok());
    let mut record = value.as_ref().map(from_json).unwrap_or_default();
    if data.get(INCARNATION_KEY) != incarnation.as_ref() {
        record.revision = 0;
    }
    record
}

fn to_data(record: &AccessRecord, incarnation: Option<String>) -> BTreeMap<String, String> {
    let record = Some((RECORD_KEY, to_json(record).to_string()));
    let incarnation = incarnation.map(|number| (INCARNATION_KEY, number));
    let entries = record.into_iter().chain(incarnation);
    entries
        .map(|(key, value)| (key.to_owned(), value))
        .collect()
}

fn incarnation(object: &MetaStoreCluster) -> Option<String> {
    let number = object.status.as_ref()?.incarnation?;
    Some(number.to_string())
}

pub(super) async fn write_if_changed(
    client: Client,
    object: &MetaStoreCluster,
    cluster: &ClusterObject,
    before: &AccessRecord,
    record: &AccessRecord,
) -> kube::Result<()> {
    if record == before {
        return Ok(());
    }
    let map = ConfigMap {
        metadata: object_meta(cluster, &name(cluster)),
        data: Some(to_data(record, incarnation(object))),
        ..ConfigMap::default()
    };
    apply(client, &json!(map)).await
}

/// Returns the record as it is stored. A user's value is the version of its password's Secret, an
/// empty string if it authenticates with a certificate, or null while the user is being created.
fn to_json(record: &AccessRecord) -> Value {
    let users = record.users.iter().map(|(name, login)| {
        let login = match login {
            None => Value::Null,
            Some(LoginMethod::Certificate) => json!(""),
            Some(LoginMethod::Password(version)) => json!(version),
        };
        (name.clone(), login)
    });
    json!({
        "revision": record.revision,
        "users": users.collect::<serde_json::Map<_, _>>(),
        "roles": record.roles,
    })
}

fn from_json(value: &Value) -> AccessRecord {
    let users = value["users"].as_object().into_iter().flatten();
    let roles = value["roles"].as_array().into_iter().flatten();
    let login = |login: &Value| {
        let login = login.as_str()?;
        Some(match login {
            "" => LoginMethod::Certificate,
            version => LoginMethod::Password(version.to_owned()),
        })
    };

    AccessRecord {
        revision: value["revision"].as_u64().unwrap_or(0),
        users: users
            .map(|(name, value)| (name.clone(), login(value)))
            .collect(),
        roles: roles.filter_map(Value::as_str).map(str::to_owned).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_records_are_read_back_unchanged() {
        let logins = [
            ("ann", Some(LoginMethod::Password("1f/7/password".into()))),
            ("bob", Some(LoginMethod::Certificate)),
            ("eve", None),
        ];
        let record = AccessRecord {
            revision: 9,
            users: logins
                .into_iter()
                .map(|(name, login)| (name.to_owned(), login))
                .collect(),
            roles: ["app".to_owned()].into(),
        };
        let number = || Some("1700000000".to_owned());
        for written in [None, number()] {
            let data = to_data(&record, written.clone());
            assert_eq!(from_data(&data, written), record);
        }
        assert_eq!(
            from_data(&BTreeMap::new(), number()),
            AccessRecord::default()
        );
        let after_restore = from_data(&to_data(&record, None), number());
        assert_eq!(
            (after_restore.revision, after_restore.users),
            (0, record.users)
        );
    }
}

//! Users and roles in snapshots: authentication and permissions are the same after a restore.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Result, ensure};
use metastore_conformance::build::{delete, get, put};
use metastore_conformance::{Session, expect, runtime, sizes, start_cluster, targets};
use metastore_harness::{Cluster, Spec, Target};
use metastore_proto::etcdserverpb as pb;
use tokio::sync::Mutex;

use super::{restored, save_as};
use crate::auth::enable_auth;
use crate::auth::steps::user_without_password;

pub(super) type Shared = Arc<Mutex<Cluster>>;

pub(super) fn shared(cluster: Cluster) -> Shared {
    Arc::new(Mutex::new(cluster))
}

/// Returns the error message of a response, or `may`.
fn result_text<T>(response: Result<T, tonic::Status>) -> String {
    match response {
        Ok(_) => "may".to_owned(),
        Err(status) => status.message().to_owned(),
    }
}

/// Returns users with their roles, roles with their permissions, and the results of some requests, without writing.
pub(super) async fn rights(cluster: &Shared, index: usize) -> Result<Vec<String>> {
    let t = Session::open(cluster.clone(), index).await?;
    let root = t.authenticated("root", "root").await?;
    let service = "etcdserverpb.Auth";
    let status: pb::AuthStatusResponse = root
        .call(&format!("{service}/AuthStatus"), &pb::AuthStatusRequest {})
        .await?;
    let mut permissions = vec![format!("{} {}", status.enabled, status.auth_revision)];
    let users: pb::AuthUserListResponse = root
        .call(&format!("{service}/UserList"), &pb::AuthUserListRequest {})
        .await?;
    for name in users.users {
        let request = pb::AuthUserGetRequest { name: name.clone() };
        let user: pb::AuthUserGetResponse =
            root.call(&format!("{service}/UserGet"), &request).await?;
        permissions.push(format!("user {name}: {:?}", user.roles));
    }
    let roles: pb::AuthRoleListResponse = root
        .call(&format!("{service}/RoleList"), &pb::AuthRoleListRequest {})
        .await?;
    for role in roles.roles {
        let request = pb::AuthRoleGetRequest { role: role.clone() };
        let response: pb::AuthRoleGetResponse =
            root.call(&format!("{service}/RoleGet"), &request).await?;
        permissions.push(format!("role {role}: {:?}", response.perm));
    }
    let ann = t.authenticated("ann", "ann").await?;
    permissions.extend([
        format!(
            "ann reads a/1: {}",
            result_text(ann.range(get("a/1")).await)
        ),
        format!(
            "ann deletes a/none: {}",
            result_text(ann.delete(delete("a/none")).await)
        ),
        format!("ann reads w: {}", result_text(ann.range(get("w")).await)),
        format!(
            "ann writes r: {}",
            result_text(ann.put(put("r", "1")).await)
        ),
        format!(
            "anonymous read of a/1: {}",
            result_text(t.range(get("a/1")).await)
        ),
    ]);
    for (name, password) in [("ann", "root"), ("cert", "")] {
        let is_rejected = t.authenticated(name, password).await.is_err();
        permissions.push(format!(
            "{name} with {password:?} is refused: {is_rejected}"
        ));
    }
    Ok(permissions)
}

async fn save(cluster: &Shared, file: &Path) -> Result<()> {
    save_as(&*cluster.lock().await, file, &["--user=root:root"]).await
}

#[test]
fn snapshots_preserve_users_and_roles_from_etcd_to_metastore_and_back() -> Result<()> {
    runtime()?.block_on(async {
        let spec = Spec::new(Target::Etcd, 1).with_flags(["--bcrypt-cost=4"]);
        let etcd = shared(start_cluster(&spec).await?);
        let t = Session::open(etcd.clone(), 0).await?;
        t.put(put("a/1", "1")).await?;
        user_without_password("cert").execute(&t).await?;
        enable_auth(&t).await?;
        let original = rights(&etcd, 0).await?;
        let etcd_snapshot = etcd.lock().await.directory().join("there.db");
        save(&etcd, &etcd_snapshot).await?;
        for target in targets()? {
            for size in sizes()? {
                let metastore = shared(restored(target, size, &etcd_snapshot, &[]).await?);
                for index in 0..size {
                    expect(
                        "restored",
                        rights(&metastore, index).await?,
                        original.clone(),
                    )?;
                }
                let metastore_snapshot = metastore.lock().await.directory().join("back.db");
                save(&metastore, &metastore_snapshot).await?;
                let restored_etcd =
                    shared(restored(Target::Etcd, 1, &metastore_snapshot, &[]).await?);
                expect(
                    "back in etcd",
                    rights(&restored_etcd, 0).await?,
                    original.clone(),
                )?;
            }
        }
        Ok(())
    })
}

#[test]
fn a_restore_can_add_a_root_user_or_disable_authentication() -> Result<()> {
    runtime()?.block_on(async {
        let spec = Spec::new(Target::Etcd, 1).with_flags(["--bcrypt-cost=4"]);
        let etcd = shared(start_cluster(&spec).await?);
        enable_auth(&Session::open(etcd.clone(), 0).await?).await?;
        let file = etcd.lock().await.directory().join("there.db");
        save(&etcd, &file).await?;
        for target in targets()? {
            let with_root_user = restored(target, 1, &file, &["--root-user=keeper"]).await?;
            let permissions = rights(&shared(with_root_user), 0).await?;
            let root_user = r#"user keeper: ["root"]"#;
            ensure!(
                permissions.iter().any(|line| line == root_user),
                "{permissions:?}"
            );
            let without_auth = restored(target, 1, &file, &["--disable-auth"]).await?;
            without_auth
                .clients(0)
                .await?
                .kv
                .put(put("a/1", "2"))
                .await?;
        }
        Ok(())
    })
}

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use anyhow::ensure;
use futures::executor::block_on;
use kube::ResourceExt as _;
use kube::core::{DynamicObject, Status};
use serde_json::{Value, json};

use super::fixtures::{add_live, id, merge, object, shop, with_volume};
use crate::undelete::apply::apply;
use crate::undelete::content::{final_patch, marked_copy, status_patch};
use crate::undelete::kind::{Kind, ObjectId};
use crate::undelete::plan::Options;
use crate::undelete::server::{Answer, Objects, Part};
use crate::undelete::state::Live;

type Store = BTreeMap<ObjectId, DynamicObject>;

/// An API server whose client can be killed after a write, before it gets the answer.
struct MemoryServer {
    objects: RefCell<Store>,
    writes: Cell<usize>,
    fatal_write: Option<usize>,
    refused: Option<ObjectId>,
}

impl MemoryServer {
    fn new(live: Live) -> Self {
        Self {
            objects: RefCell::new(live.objects),
            writes: Cell::new(0),
            fatal_write: None,
            refused: None,
        }
    }

    fn survey(&self) -> Live {
        Live {
            objects: self.objects.borrow().clone(),
            ..Live::default()
        }
    }

    fn run(&self) -> anyhow::Result<()> {
        self.run_from(self.survey())
    }

    fn run_from(&self, mut live: Live) -> anyhow::Result<()> {
        block_on(apply(self, &shop(), &mut live, &Options::default())).map(drop)
    }

    fn object(&self, text: &str) -> Option<DynamicObject> {
        self.objects.borrow().get(&id(text)).cloned()
    }

    fn write(&self, id: ObjectId, mut object: DynamicObject) -> anyhow::Result<DynamicObject> {
        let version = object.resource_version().unwrap_or_default();
        object.metadata.resource_version = Some(format!("{version}+"));
        self.objects.borrow_mut().insert(id, object.clone());
        self.writes.set(self.writes.get() + 1);
        ensure!(self.fatal_write != Some(self.writes.get()), "killed");
        Ok(object)
    }
}

fn refusal(reason: &str) -> anyhow::Result<Answer<DynamicObject>> {
    Ok(Err(Status::failure(reason, reason).boxed()))
}

impl Objects for MemoryServer {
    async fn get(&self, kind: &Kind, name: &str) -> anyhow::Result<Option<DynamicObject>> {
        Ok(self.objects.borrow().get(&kind.id(name)).cloned())
    }

    async fn create(
        &self,
        kind: &Kind,
        object: &DynamicObject,
    ) -> anyhow::Result<Answer<DynamicObject>> {
        let id = kind.id(&object.name_any());
        if self.refused.as_ref() == Some(&id) {
            return refusal("Forbidden");
        }
        if self.objects.borrow().contains_key(&id) {
            return refusal("AlreadyExists");
        }
        assert!(object.owner_references().is_empty(), "{id}");
        let mut object = object.clone();
        object.metadata.uid = Some(format!("new-{id}"));
        merge(&mut object.data, &json!({ "status": null }));
        self.write(id, object).map(Ok)
    }

    async fn patch(
        &self,
        kind: &Kind,
        name: &str,
        _: Part,
        patch: &Value,
    ) -> anyhow::Result<Answer<DynamicObject>> {
        let mut object = serde_json::to_value(self.get(kind, name).await?)?;
        if object["metadata"]["resourceVersion"] != patch["metadata"]["resourceVersion"] {
            return refusal("Conflict");
        }
        merge(&mut object, patch);
        let object = serde_json::from_value(object)?;
        self.write(kind.id(name), object).map(Ok)
    }
}

fn without_versions(server: &MemoryServer) -> Store {
    let mut objects = server.survey().objects;
    for object in objects.values_mut() {
        object.metadata.resource_version = None;
    }
    objects
}

#[test]
fn a_run_links_owners_and_the_next_one_writes_nothing() {
    let server = MemoryServer::new(with_volume(json!({})));
    server.run().unwrap();

    let secret = server.object("Secret/password").unwrap();
    let database = server.object("Database/db").unwrap();
    assert_eq!(secret.owner_references()[0].uid, database.uid().unwrap());
    assert!(secret.annotations().is_empty());
    assert_eq!(database.data["status"]["isInitialized"], true);
    let volume = server.object("PersistentVolume/disk").unwrap();
    let reserved = json!({ "namespace": "shop", "name": "data-db-0" });
    assert_eq!(volume.data["spec"]["claimRef"], reserved);
    assert!(server.object("Job/bill-1").is_none());

    let writes = server.writes.get();
    server.run().unwrap();
    assert_eq!(server.writes.get(), writes);
}

#[test]
fn after_a_kill_at_any_write_the_next_run_has_the_same_result() {
    let undisturbed = MemoryServer::new(with_volume(json!({})));
    undisturbed.run().unwrap();
    assert!(undisturbed.writes.get() > 20);

    for write in 1..=undisturbed.writes.get() {
        let mut server = MemoryServer::new(with_volume(json!({})));
        server.fatal_write = Some(write);
        server.run().unwrap_err();
        server.run().unwrap();
        assert_eq!(without_versions(&server), without_versions(&undisturbed));
    }
}

#[test]
fn objects_of_others_stay_unchanged_even_if_they_appear_during_the_run() {
    let mut live = with_volume(json!({}));
    add_live(&mut live, "Database/db", json!({}));
    add_live(&mut live, "Secret/password", json!({}));
    let before = live.objects.clone();
    let server = MemoryServer::new(live);
    server.run_from(with_volume(json!({}))).unwrap();

    for name in ["Database/db", "Secret/password"] {
        assert_eq!(server.object(name).as_ref(), before.get(&id(name)));
    }
    let set = server.object("StatefulSet/db").unwrap();
    assert_eq!(set.owner_references()[0].uid, "other-db");
}

#[test]
fn a_claim_that_appears_during_the_run_holds_its_workload() {
    let mut live = with_volume(json!({}));
    add_live(&mut live, "PersistentVolumeClaim/data-db-0", json!({}));
    let server = MemoryServer::new(live);
    server.run_from(with_volume(json!({}))).unwrap();
    assert!(server.object("StatefulSet/db").is_none());
    assert!(server.object("Deployment/web").is_some());
}

#[test]
fn a_volume_that_is_taken_during_the_run_stays_as_it_is() {
    let taken = with_volume(json!({
        "metadata": { "resourceVersion": "2" },
        "spec": { "claimRef": { "name": "other" } },
    }));
    let server = MemoryServer::new(taken);
    server.run_from(with_volume(json!({}))).unwrap();

    let volume = server.object("PersistentVolume/disk").unwrap();
    assert_eq!(volume.resource_version().unwrap(), "2");
    assert!(server.object("PersistentVolumeClaim/data-db-0").is_none());
    assert!(server.object("StatefulSet/db").is_none());
}

#[test]
fn a_refused_password_keeps_its_operator_from_starting_until_the_next_run() {
    let mut server = MemoryServer::new(with_volume(json!({})));
    server.refused = Some(id("Secret/password"));
    server.run().unwrap();
    assert!(server.object("Database/db").is_none());

    server.refused = Some(id("Database/db"));
    server.run().unwrap();
    let owners = |server: &MemoryServer| {
        let secret = server.object("Secret/password").unwrap();
        secret.owner_references().len()
    };
    assert_eq!(owners(&server), 0);

    server.refused = None;
    server.run().unwrap();
    assert_eq!(owners(&server), 1);
}

#[test]
fn no_copy_gets_an_owner_that_is_being_deleted() {
    let past = shop();
    let secret = &past.objects[&id("Secret/password")];
    let mut live = Live::default();
    let deleted = json!({ "metadata": { "deletionTimestamp": "2027-01-01T00:00:00Z" } });
    add_live(&mut live, "Database/db", deleted);
    assert!(final_patch(&secret.object, &marked_copy(secret), &live).is_none());
}

#[test]
fn the_mark_of_another_object_or_a_new_status_prevents_a_patch() {
    let past = shop();
    let database = &past.objects[&id("Database/db")];
    let mut copy = marked_copy(database);
    assert!(status_patch(database, &copy).is_some());

    let other = object("Secret/other", &json!({}));
    assert!(final_patch(&other, &copy, &Live::default()).is_none());

    let writer = json!({ "manager": "operator", "subresource": "status" });
    copy.metadata.managed_fields = Some(vec![serde_json::from_value(writer).unwrap()]);
    assert!(status_patch(database, &copy).is_none());
}

//! JSON web tokens of etcd and MetaStore are valid on both.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result};
use metastore_conformance::build::{get, put};
use metastore_conformance::errors::DENIED;
use metastore_conformance::{Session, fails, runtime, start_cluster, targets};
use metastore_harness::{Spec, Target};
use metastore_proto::etcdserverpb as pb;
use tokio::sync::Mutex;
use tonic::Code;

use super::enable_auth;
use super::steps::role_add;

async fn start(target: Target, flags: &[String]) -> Result<Session> {
    let cluster = start_cluster(&Spec::new(target, 1).with_flags(flags)).await?;
    let session = Session::open(Arc::new(Mutex::new(cluster)), 0).await?;
    enable_auth(&session).await?;
    Ok(session)
}

async fn token(t: &Session) -> Result<String> {
    let request = pb::AuthenticateRequest {
        name: "ann".to_owned(),
        password: "ann".to_owned(),
    };
    let response: pb::AuthenticateResponse =
        t.call("etcdserverpb.Auth/Authenticate", &request).await?;
    Ok(response.token)
}

#[test]
fn a_signed_token_is_valid_on_every_member_with_its_key() -> Result<()> {
    let keys = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../server/src/jwt/test_keys");
    runtime()?.block_on(async {
        for (method, public, private) in [
            ("RS256", "rsa.crt", "rsa.key"),
            ("PS384", "rsa.pub", "rsa.key"),
            ("ES256", "ec.pub", "ec.key"),
            ("EdDSA", "ed.pub", "ed.key"),
            ("HS512", "ed.pub", "rsa.pub"),
        ] {
            let option = |name: &str, file: &str| format!("{name}={}", keys.join(file).display());
            let (public, private) = (option("pub-key", public), option("priv-key", private));
            let flags = [
                format!("--auth-token=jwt,sign-method={method},{public},{private},ttl=10m"),
                "--bcrypt-cost=4".to_owned(),
            ];
            let target = targets()?.into_iter().next().context("a target")?;
            let (etcd, metastore) =
                tokio::try_join!(start(Target::Etcd, &flags), start(target, &flags))?;
            for (issuer, verifier) in [
                (&etcd, &metastore),
                (&metastore, &etcd),
                (&metastore, &metastore),
            ] {
                let ann = verifier.with_token(&token(issuer).await?)?;
                ann.put(put("a/1", "1"))
                    .await
                    .with_context(|| method.to_owned())?;
                fails(ann.range(get("b")).await, DENIED)?;
            }
            // A change of users or roles invalidates older tokens.
            for t in [&etcd, &metastore] {
                let ann = t.with_token(&token(t).await?)?;
                role_add("more")
                    .execute(&t.authenticated("root", "root").await?)
                    .await?;
                let old_revision = "etcdserver: revision of auth store is old";
                fails(
                    ann.range(get("a/1")).await,
                    (Code::InvalidArgument, old_revision),
                )?;
            }
        }
        Ok(())
    })
}

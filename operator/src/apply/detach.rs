//! Executes the steps that detach a copy: a cluster whose volumes were cloned from another one, the
//! original, gets its own identity, CAs and key for tokens.

use metastore_plan::build::backup_jobs::detach_job;
use metastore_plan::build::{own_host_patch, token_secret};
use metastore_plan::volumes::copied::{copied_volumes, is_copy};
use serde_json::json;

use super::certificates::replace_cas;
use super::error::Error;
use super::jobs::create_job;
use super::objects::patch_secret;
use super::pass::Pass;
use super::restore::operator_user;
use super::writes::random_token_key;
use super::{claims, stateful_set};
use crate::observe::{TOKEN_KEY, active_task};

/// Creates the Job that gives the first member's data a new identity, with `incarnation` as the
/// incarnation of the result. The error `Outdated` says that the task is not the active one in the
/// observation.
pub(super) async fn prepare_detach(pass: &Pass<'_>, incarnation: i64) -> Result<(), Error> {
    let task = active_task(&pass.observation.tasks).ok_or(Error::Outdated)?;
    let request = task.spec.detach_copy.as_ref().ok_or(Error::Outdated)?;
    let observed = pass.observed();
    let operator = operator_user(pass)?;
    let job = detach_job(observed, task, request, incarnation, &operator);
    Ok(create_job(pass.client(), &observed.cluster, &job).await?)
}

/// Replaces what a copy still shares with the original, and then marks the claims as the copy's
/// own, by writing its host names into an annotation. No pod runs meanwhile, so an interrupted step
/// is simply repeated.
pub(super) async fn detach_volumes(pass: &Pass<'_>) -> Result<(), Error> {
    let observed = pass.observed();
    // `is_copy` says that the cluster has copied volumes, and no volume or member of its own. The
    // claims are marked last. Once one of them is, `is_copy` is false, and a repeated step only
    // marks the others.
    if is_copy(observed) {
        // A copied StatefulSet has the URLs of the original in its flags. So it gets the template
        // that results from the copy's spec.
        stateful_set::set_template(pass, None).await?;
        replace_cas(pass).await?;
        replace_token_key(pass).await?;
    }

    let ordinals: Vec<_> = copied_volumes(observed).map(|copied| copied.0).collect();
    for ordinal in ordinals {
        let patch = own_host_patch(observed, ordinal).ok_or(Error::Outdated)?;
        claims::patch(pass.client(), &observed.cluster, ordinal, &patch).await?;
    }
    Ok(())
}

/// Replaces the key that signs JWTs, because the original would otherwise accept the tokens of the
/// copy. A key that the user provides is left alone.
async fn replace_token_key(pass: &Pass<'_>) -> kube::Result<()> {
    let cluster = pass.cluster();
    let jwt = cluster.spec.auth.jwt.as_ref();
    let is_generated = jwt.is_some_and(|jwt| jwt.secret_name.is_none());
    // If the observation has found no key, the key did not come from the original: either this pass
    // has just created it, or its Secret belongs to another owner.
    let is_copied = is_generated && !pass.observation.objects.lacks_token_key;
    if !is_copied {
        return Ok(());
    }

    let Some(secret) = token_secret(cluster) else {
        return Ok(());
    };
    let patch = json!({ "stringData": { TOKEN_KEY: random_token_key() } });
    patch_secret(pass.client(), &cluster.namespace, &secret, &patch).await
}

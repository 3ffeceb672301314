//! The condition `Ready` of a MetaStoreUser or a MetaStoreRole. It tells whether the cluster has
//! the user or the role as the spec requests, and if not, why. The operator's controller for users
//! and roles writes it after it has sent its calls to the members.

use metastore_crd::{ConditionType, Permission};

use super::{LoginMethod, range};
use crate::{ConditionUpdate, Reason};

/// Returns the condition of a role. `rejection` is the error with which the members rejected a call
/// for this role, if they did.
pub fn role_condition(permissions: &[Permission], rejection: Option<&str>) -> ConditionUpdate {
    // `range` is `None` for a range that ends before it starts.
    let empty = permissions
        .iter()
        .find(|permission| range(permission).is_none());
    match (empty, rejection) {
        (_, Some(rejection)) => not_ready_condition(Reason::Refused, rejection),
        (Some(permission), None) => {
            let key = permission.key.as_deref().unwrap_or_default();
            let message = format!("the range from {key} ends before it starts");
            not_ready_condition(Reason::Refused, message)
        }
        (None, None) => ready(),
    }
}

/// Returns the condition of a user. `login` is an error if the user's Secret is invalid,
/// `missing_roles` are requested roles that do not exist, and `rejection` is the error with which
/// the members rejected a call for this user, if they did.
pub fn user_condition(
    login: &Result<LoginMethod, String>,
    missing_roles: &[String],
    rejection: Option<&str>,
) -> ConditionUpdate {
    match (login, missing_roles, rejection) {
        (Err(error), ..) => secret_missing_condition(error),
        (Ok(_), _, Some(rejection)) => not_ready_condition(Reason::Refused, rejection),
        (Ok(_), [], None) => ready(),
        (Ok(_), missing, None) => {
            let message = format!("the cluster has no role {}", missing.join(", "));
            not_ready_condition(Reason::RoleMissing, message)
        }
    }
}

/// Returns the condition of a user or role that waits for a missing Secret.
pub fn secret_missing_condition(message: &str) -> ConditionUpdate {
    not_ready_condition(Reason::SecretMissing, message)
}

/// Returns the condition of a user or role that has no effect for this reason.
pub fn inactive_condition(reason: Reason) -> ConditionUpdate {
    not_ready_condition(reason, reason.sentence())
}

fn ready() -> ConditionUpdate {
    ConditionUpdate {
        status: Some(true),
        ..inactive_condition(Reason::AsWanted)
    }
}

/// Returns the condition of a user or role that is not as requested.
pub fn not_ready_condition(reason: Reason, message: impl Into<String>) -> ConditionUpdate {
    ConditionUpdate::new(ConditionType::Ready, false, reason, message)
}

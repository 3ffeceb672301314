//! Turns the API server's refusal to store an object into a conflict. Unlike an error, a conflict
//! does not end the reconcile pass: the plan takes it into account, and the status reports it.

use metastore_plan::{ConflictCause, ObjectConflict};

/// Converts an error into a conflict about an object. Errors that are not about the object, such as
/// an unreachable API server, remain errors.
pub(crate) fn conflict_from_error(
    kind: &str,
    name: &str,
    error: kube::Error,
) -> kube::Result<ObjectConflict> {
    match error {
        kube::Error::Api(status) => Ok(ObjectConflict {
            kind: kind.to_owned(),
            name: name.to_owned(),
            cause: if status.is_already_exists() {
                ConflictCause::NameTaken
            } else {
                ConflictCause::Rejected(status.message)
            },
        }),
        error => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use kube::core::Status;

    use super::*;

    #[test]
    fn converts_only_api_errors_into_conflicts() {
        let convert = |error| conflict_from_error("Service", "orders", error);
        let api_error = |reason: &str| kube::Error::Api(Status::failure("no", reason).boxed());
        let expected = |cause| ObjectConflict {
            kind: "Service".into(),
            name: "orders".into(),
            cause,
        };
        let rejected = ConflictCause::Rejected("no".into());
        assert_eq!(convert(api_error("Forbidden")).unwrap(), expected(rejected));
        let taken = convert(api_error("AlreadyExists")).unwrap();
        assert_eq!(taken, expected(ConflictCause::NameTaken));
        convert(kube::Error::LinesCodecMaxLineLengthExceeded).unwrap_err();
    }
}

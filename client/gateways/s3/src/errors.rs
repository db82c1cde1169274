//! Turns refusals of the cluster into errors of S3.
use dfs_wire::{Code, Refusal, v1};
use hyper::StatusCode;
use s3s::{S3Error, S3ErrorCode, S3Response, S3Result};

/// The result of an operation.
pub(crate) type Answer<T> = S3Result<S3Response<T>>;

const VERSIONS_TAKE_SPACE: &str =
    "In a bucket with versioning, a deletion frees space only if it names a version";
const POLICIES_ALLOW: &str = "A policy can also let a user reach some keys of a private bucket";

/// Returns an error. XML cannot contain control characters, so the message loses them.
pub(crate) fn error(code: S3ErrorCode, message: impl AsRef<str>) -> S3Error {
    S3Error::with_message(code, message.as_ref().replace(char::is_control, "?"))
}

/// Does the same for a code that `s3s` does not know, or knows with another status.
pub(crate) fn named(status: StatusCode, code: &'static str, message: &str) -> S3Error {
    let mut error = error(S3ErrorCode::Custom(code.into()), message);
    error.set_status_code(status);
    error
}

pub(crate) fn invalid(message: impl AsRef<str>) -> S3Error {
    error(S3ErrorCode::InvalidArgument, message)
}

/// Refuses a feature that this gateway lacks.
pub(crate) fn lacking(feature: &str) -> S3Error {
    let message = format!("This gateway does not support {feature}.");
    error(S3ErrorCode::NotImplemented, message)
}

pub(crate) fn no_such_bucket() -> S3Error {
    error(S3ErrorCode::NoSuchBucket, "The bucket does not exist.")
}

pub(crate) fn no_such_key() -> S3Error {
    error(S3ErrorCode::NoSuchKey, "The key does not exist.")
}

pub(crate) fn unmet_condition() -> S3Error {
    let message = "The object does not meet a condition of the request.";
    error(S3ErrorCode::PreconditionFailed, message)
}

/// The advice of the cluster is for files, so this adds what is different for objects.
fn message_of(refusal: &Refusal) -> String {
    let advice = refusal.get().advice.as_str();
    let is_locked = refusal.state_cause() == v1::StateCause::ObjectLocked;
    let more = match refusal.code() {
        Code::NoSpace => VERSIONS_TAKE_SPACE,
        Code::Denied if !is_locked => POLICIES_ALLOW,
        _ => "",
    };
    let sentences = [advice, more].into_iter().filter(|it| !it.is_empty());
    sentences.fold(refusal.to_string(), |text, it| format!("{text}. {it}"))
}

/// Use this after the refusals with a meaning for the operation are handled.
pub(crate) fn refused(refusal: Refusal) -> S3Error {
    let message = message_of(&refusal);
    let code = match refusal.code() {
        Code::Denied => S3ErrorCode::AccessDenied,
        Code::NotFound => return no_such_bucket(),
        Code::NoSpace if refusal.state_cause() == v1::StateCause::QuotaExceeded => {
            return named(StatusCode::FORBIDDEN, "QuotaExceeded", &message);
        }
        Code::NoSpace => {
            return named(
                StatusCode::INSUFFICIENT_STORAGE,
                "InsufficientStorage",
                &message,
            );
        }
        Code::State if refusal.state_cause() == v1::StateCause::SafeMode => {
            S3ErrorCode::ServiceUnavailable
        }
        Code::Invalid | Code::State => S3ErrorCode::InvalidRequest,
        Code::WrongKind | Code::Exists | Code::NotEmpty => S3ErrorCode::OperationAborted,
        Code::Busy => S3ErrorCode::SlowDown,
        Code::Lost | Code::Corrupt => S3ErrorCode::InternalError,
        // Clients try these again.
        _ => S3ErrorCode::ServiceUnavailable,
    };
    error(code, message)
}

//! Decides whether a request may go on, and as which user. Every operation passes [`authorize`], and nothing else
//! gives a request its client. The cluster then applies the permissions of files to that user (FOLD-O5).
use crate::errors::error;
use crate::http::screen;
use crate::visit::{Handler, Visit};
use async_trait::async_trait;
use s3s::access::{S3Access, S3AccessContext};
use s3s::auth::{Credentials, S3Auth, SecretKey};
use s3s::{S3ErrorCode, S3Result};
use std::sync::atomic::Ordering;

/// `credentials` are present if the request has a right signature.
async fn authorize(visit: &Visit, credentials: Option<&Credentials>) -> S3Result {
    let Some(Credentials {
        access_key,
        secret_key,
    }) = credentials
    else {
        let message =
            "The request is not signed. Use an access key, or a link from `dfsctl share`.";
        return Err(error(S3ErrorCode::AccessDenied, message));
    };
    let client = visit
        .gateway
        .users
        .client(access_key, secret_key.expose())
        .await?;
    let _ = visit.client.set(client);
    Ok(())
}

#[async_trait]
impl S3Auth for Handler {
    async fn get_secret_key(&self, access_key: &str) -> S3Result<SecretKey> {
        let secret = self.0.gateway.users.secret(access_key).await?;
        self.0.has_key.store(true, Ordering::Relaxed);
        Ok(secret.into())
    }
}

#[async_trait]
impl S3Access for Handler {
    async fn check(&self, request: &mut S3AccessContext<'_>) -> S3Result {
        let (visit, operation) = (&self.0, request.s3_op().name().to_owned());
        let _ = visit.operation.set(operation.clone());
        authorize(visit, request.credentials()).await?;
        screen::sub_resources(&operation, request.uri().query().unwrap_or_default())?;
        visit.resolve_moment().await?;
        match request.s3_path().get_bucket_name() {
            Some(bucket) if !request.method().is_safe() => visit.keep_promise(bucket).await,
            _ => Ok(()),
        }
    }
}

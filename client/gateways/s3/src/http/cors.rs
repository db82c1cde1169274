//! Applies the rules of a bucket for requests from pages of other origins. Browsers ask without a signature.
use crate::details::from_xml;
use crate::errors::{error, named, refused};
use crate::gateway::Gateway;
use crate::visit::set_header;
use dfs_fs::{ObjectAddress, When};
use dfs_wire::v1::object_request::Wanted;
use hyper::http::request::Parts;
use hyper::{HeaderMap, Method, Response, StatusCode};
use s3s::dto::{CORSConfiguration, CORSRule};
use s3s::path::check_bucket_name;
use s3s::{Body, S3ErrorCode, S3Result};

/// The setting of a bucket that has its rules, as XML.
pub(crate) const SETTING: &str = "dfs.bucket.cors";

/// The request for which a browser needs permission.
pub(super) struct Origin {
    bucket: String,
    origin: String,
    method: String,
    headers: String,
}

/// A pattern can have one `*`.
pub(crate) fn is_like(text: &str, pattern: &str) -> bool {
    match pattern.split_once('*') {
        Some((first, last)) => text
            .strip_prefix(first)
            .is_some_and(|rest| rest.ends_with(last)),
        None => text == pattern,
    }
}

impl Origin {
    pub(super) fn of(gateway: &Gateway, head: &Parts) -> Option<Origin> {
        let text = |name: &str| head.headers.get(name)?.to_str().ok();
        let origin = text("origin")?;
        let in_host = text("host").and_then(|host| gateway.domains.bucket_in(host));
        let bucket = in_host.or_else(|| head.uri.path().split('/').nth(1));
        let own = (head.method != Method::OPTIONS).then_some(head.method.as_str());
        Some(Origin {
            bucket: bucket.filter(|name| check_bucket_name(name))?.to_owned(),
            origin: origin.to_owned(),
            method: text("access-control-request-method").or(own)?.to_owned(),
            headers: text("access-control-request-headers")
                .unwrap_or_default()
                .to_ascii_lowercase(),
        })
    }

    fn is_allowed_by(&self, rule: &CORSRule) -> bool {
        let allows = |header: &str| {
            let mut patterns = rule.allowed_headers.iter().flatten();
            header.is_empty() || patterns.any(|it| is_like(header, &it.to_ascii_lowercase()))
        };
        rule.allowed_origins
            .iter()
            .any(|it| is_like(&self.origin, it))
            && rule.allowed_methods.contains(&self.method)
            && self.headers.split(',').map(str::trim).all(allows)
    }

    async fn rules(&self, gateway: &Gateway) -> S3Result<Vec<CORSRule>> {
        let at = ObjectAddress {
            bucket: gateway.root.join(&self.bucket).map_err(refused)?,
            key: String::new(),
        };
        let own = gateway.users.own().await?;
        let page = own
            .fs
            .objects(&at, When::Head, Wanted::Settings(true))
            .await;
        let settings = page.map_err(refused)?.value.file.unwrap_or_default().xattrs;
        let stored = settings.iter().find(|it| it.name == SETTING);
        let rules = stored.and_then(|it| from_xml::<CORSConfiguration>(&it.value));
        Ok(rules.map(|it| it.cors_rules).unwrap_or_default())
    }

    /// Adds the headers that let the page see the answer. Returns false if no rule allows that.
    pub(super) async fn allow(&self, gateway: &Gateway, headers: &mut HeaderMap) -> bool {
        let rules = self.rules(gateway).await.unwrap_or_default();
        let varies = "Origin, Access-Control-Request-Headers, Access-Control-Request-Method";
        set_header(headers, "vary", varies);
        let Some(rule) = rules.iter().find(|rule| self.is_allowed_by(rule)) else {
            return false;
        };
        if rule.allowed_origins.iter().any(|it| it == "*") {
            set_header(headers, "access-control-allow-origin", "*");
        } else {
            set_header(headers, "access-control-allow-origin", &self.origin);
            set_header(headers, "access-control-allow-credentials", "true");
        }
        set_header(
            headers,
            "access-control-allow-methods",
            &rule.allowed_methods.join(", "),
        );
        if !self.headers.is_empty() {
            set_header(headers, "access-control-allow-headers", &self.headers);
        }
        if let Some(exposed) = &rule.expose_headers {
            set_header(
                headers,
                "access-control-expose-headers",
                &exposed.join(", "),
            );
        }
        if let Some(seconds) = rule.max_age_seconds {
            headers.insert("access-control-max-age", seconds.into());
        }
        true
    }
}

/// Answers `OPTIONS`. It does not reveal whether a bucket without rules exists.
pub(super) async fn preflight(
    gateway: &Gateway,
    origin: Option<Origin>,
) -> S3Result<Response<Body>> {
    let message =
        "OPTIONS needs a bucket, and the headers Origin and Access-Control-Request-Method.";
    let origin = origin.ok_or_else(|| error(S3ErrorCode::InvalidRequest, message))?;
    let mut response = Response::new(Body::empty());
    match origin.allow(gateway, response.headers_mut()).await {
        true => Ok(response),
        false => Err(named(
            StatusCode::FORBIDDEN,
            "AccessForbidden",
            "No rule for CORS allows this request.",
        )),
    }
}

//! Answers the requests of STS, which are forms that are posted to `/`. A session acts as the user of its key.
use crate::errors::{error, lacking, named};
use crate::sessions::Token;
use crate::users::Client;
use crate::visit::{Handler, Visit, set_header};
use async_trait::async_trait;
use dfs_policy::{Holder, Policy};
use hyper::http::Extensions;
use hyper::{HeaderMap, Method, StatusCode, Uri};
use s3s::route::S3Route;
use s3s::{Body, S3Error, S3ErrorCode, S3Request, S3Response, S3Result};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::atomic::Ordering;
use std::time::{Duration, UNIX_EPOCH};

/// The name of all these operations in metrics and traces.
pub(crate) const OPERATION: &str = "STS";
/// `s3s` checks no signature of a longer body.
const BODY_BYTES_MAX: usize = 8192;
/// The lifetimes of a session, as in AWS.
const SECONDS: RangeInclusive<u64> = 900..=43_200;
const DEFAULT_SECONDS: u64 = 3600;
/// Any other parameter could be meant to limit the session, so it is refused.
const PARAMETERS: [&str; 7] = [
    "Action",
    "Version",
    "DurationSeconds",
    "Policy",
    "RoleArn",
    "RoleSessionName",
    "ExternalId",
];

pub(crate) fn is_asked(method: &Method, uri: &Uri, headers: &HeaderMap) -> bool {
    let is_form = |kind: &[u8]| kind.starts_with(b"application/x-www-form-urlencoded");
    *method == Method::POST
        && uri.path() == "/"
        && uri.query().is_none_or(str::is_empty)
        && (headers.get("content-type")).is_some_and(|kind| is_form(kind.as_bytes()))
}

fn bad(code: &'static str, message: &str) -> S3Error {
    named(StatusCode::BAD_REQUEST, code, message)
}

fn escaped(text: &str) -> String {
    let text = text.replace(char::is_control, "?").replace('&', "&amp;");
    text.replace('<', "&lt;").replace('>', "&gt;")
}

/// The parameters of a request.
pub(crate) struct Form(BTreeMap<String, String>);

impl Form {
    pub(crate) fn parse(body: &[u8]) -> S3Result<Form> {
        let form = Form(form_urlencoded::parse(body).into_owned().collect());
        if let Some(name) = form.0.keys().find(|it| !PARAMETERS.contains(&it.as_str())) {
            return Err(lacking(&format!("the parameter `{name}` of STS")));
        }
        if let Some(Err(why)) =
            (form.get("Policy")).map(|it| Policy::parse(it.as_bytes(), Holder::Session))
        {
            let message = format!("The policy is not valid: {why}.");
            return Err(bad("MalformedPolicyDocument", &message));
        }
        form.seconds()?;
        Ok(form)
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    fn seconds(&self) -> S3Result<u64> {
        let seconds = self.get("DurationSeconds");
        let seconds = seconds.map_or(Some(DEFAULT_SECONDS), |it| it.parse().ok());
        seconds.filter(|it| SECONDS.contains(it)).ok_or_else(|| {
            let (least, most) = (SECONDS.start(), SECONDS.end());
            let message = format!("DurationSeconds must be from {least} to {most}.");
            bad("ValidationError", &message)
        })
    }

    /// Each user has one role, with the user's name. Whoever names another one expects other permissions.
    fn check_role(&self, user: &str) -> S3Result {
        let role = self.get("RoleArn").and_then(|arn| arn.split_once(":role/"));
        if role.is_none_or(|it| it.1 == user) {
            return Ok(());
        }
        let message = format!(
            "The only role of this key is arn:aws:iam:::role/{user}. Add a Policy to limit the session."
        );
        Err(error(S3ErrorCode::AccessDenied, message))
    }
}

impl Visit {
    /// Returns the element `Credentials`.
    fn begin_session(&self, form: &Form) -> S3Result<String> {
        // A session could otherwise drop its policy, or last for ever.
        let Some(signer) = self.signer.get().filter(|it| it.session.is_none()) else {
            let message = "A session cannot begin another one. Use its access key.";
            return Err(error(S3ErrorCode::AccessDenied, message));
        };
        let (env, key) = (&self.gateway.env, &signer.key);
        let end_s = env.wall_us() / 1_000_000 + form.seconds()?;
        let token = Token::new(
            &key.id,
            end_s * 1_000_000,
            env.random_u64(),
            form.get("Policy"),
        );
        Ok(format!(
            "<Credentials><AccessKeyId>{}</AccessKeyId><SecretAccessKey>{}</SecretAccessKey>\
             <SessionToken>{}</SessionToken><Expiration>{}</Expiration></Credentials>",
            token.access_key(&key.secret),
            token.secret(&key.secret),
            token.text,
            humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(end_s)),
        ))
    }

    fn sts_result(&self, action: &str, form: &Form, client: &Client) -> S3Result<String> {
        let (uid, arn) = (client.uid, escaped(&client.user().arn()));
        match action {
            "GetCallerIdentity" => Ok(format!(
                "<Arn>{arn}</Arn><UserId>{uid}</UserId><Account>{uid}</Account>"
            )),
            "GetSessionToken" => self.begin_session(form),
            "AssumeRole" => {
                form.check_role(&client.name)?;
                let name = escaped(form.get("RoleSessionName").unwrap_or_default());
                let credentials = self.begin_session(form)?;
                Ok(format!(
                    "{credentials}<AssumedRoleUser><Arn>{arn}</Arn>\
                     <AssumedRoleId>{uid}:{name}</AssumedRoleId></AssumedRoleUser>"
                ))
            }
            _ => Err(bad(
                "InvalidAction",
                "The actions are AssumeRole, GetSessionToken and GetCallerIdentity.",
            )),
        }
    }
}

#[async_trait]
impl S3Route for Handler {
    fn is_match(
        &self,
        method: &Method,
        uri: &Uri,
        headers: &HeaderMap,
        _: &mut Extensions,
    ) -> bool {
        is_asked(method, uri, headers)
    }

    /// `s3s` calls this only for a request with a right signature.
    async fn call(&self, mut request: S3Request<Body>) -> S3Result<S3Response<Body>> {
        let visit = &self.0;
        visit.is_parsed.store(true, Ordering::Relaxed);
        let client = visit.signed_in().await?;
        let body = request.input.store_all_limited(BODY_BYTES_MAX).await;
        let message = "The body is too long, or does not match its signature.";
        let form = Form::parse(&body.map_err(|_| bad("ValidationError", message))?)?;
        let action = form.get("Action").unwrap_or_default();
        let result = visit.sts_result(action, &form, &client)?;
        let text = format!(
            "<{action}Response xmlns=\"https://sts.amazonaws.com/doc/2011-06-15/\">\
             <{action}Result>{result}</{action}Result></{action}Response>"
        );
        let mut headers = HeaderMap::new();
        set_header(&mut headers, "content-type", "text/xml");
        Ok(S3Response::with_headers(Body::from(text), headers))
    }
}

//! Handles one request: checks it, passes it to `s3s`, and completes the answer.
use super::{body, cors, rewrite, screen};
use crate::authorize::Peer;
use crate::errors::{error, invalid};
use crate::gateway::{Gateway, XML_BYTES_MAX};
use crate::visit::{Handler, Visit, set_header};
use crate::{sessions, sts};
use hyper::body::{Body as _, Incoming};
use hyper::http::request::Parts;
use hyper::{Method, Request, Response, StatusCode};
use s3s::config::{S3Config, S3ConfigProvider, StaticConfigProvider};
use s3s::service::S3ServiceBuilder;
use s3s::{Body, HttpError, S3Error, S3ErrorCode, S3Result};
use std::sync::Arc;
use std::sync::atomic::Ordering;

pub(super) async fn answer(
    gateway: Arc<Gateway>,
    peer: Peer,
    request: Request<Incoming>,
) -> Response<Body> {
    let trace = gateway.traces.begin(&gateway.env);
    let visit = Arc::new(Visit::new(gateway.clone(), peer));
    let (head, incoming) = request.into_parts();
    let is_head = head.method == Method::HEAD;
    visit.is_head.store(is_head, Ordering::Relaxed);
    // `hyper` sends no "100 Continue" for an empty body. Many versions of boto3 and `aws` then misread the next answer on
    // the connection, and wait for a minute.
    let is_last = incoming.is_end_stream() && head.headers.contains_key("expect");
    let body = body::Guarded::new(visit.clone(), incoming);
    let origin = cors::Origin::of(&gateway, &head);
    let answered = match head.method == Method::OPTIONS {
        true => Box::pin(cors::preflight(&gateway, origin)).await,
        false => {
            let served = trace.span.run(Box::pin(serve(&visit, head, body))).await;
            let mut response = served.unwrap_or_else(response_of);
            if let Some(origin) = origin {
                Box::pin(origin.allow(&gateway, response.headers_mut())).await;
            }
            Ok(response)
        }
    };
    let mut response = answered.unwrap_or_else(response_of);
    let request_id = format!("{:032x}", trace.id);
    complete(&visit, &request_id, &mut response);
    let refusal = gateway.traces.log_refusal(&visit, &request_id, &response);
    // The rest of a body would be taken for the next request.
    if is_last || !visit.is_body_read.load(Ordering::Relaxed) {
        set_header(response.headers_mut(), "connection", "close");
    }
    let operation = visit.operation.get().map_or("unknown", String::as_str);
    let took = gateway.env.now().saturating_duration_since(trace.began);
    gateway.metrics.answered(operation, response.status(), took);
    gateway
        .traces
        .end(&visit, trace, response.status(), refusal);
    response
}

async fn serve(
    visit: &Arc<Visit>,
    mut head: Parts,
    body: body::Guarded,
) -> S3Result<Response<Body>> {
    let gateway = &visit.gateway;
    if sts::is_asked(&head.method, &head.uri, &head.headers) {
        let _ = visit.operation.set(sts::OPERATION.to_owned());
    }
    let screen::Screened { reading, moved } = screen::request(&mut head)?;
    let _ = visit.reading.set(reading);
    let is_form = screen::is_form(&head);
    if let Some(token) = head.headers.get(sessions::TOKEN) {
        let _ = visit
            .token
            .set(token.to_str().unwrap_or_default().to_owned());
    }
    let (body, _place) = match is_form {
        true => (
            body.of_form(&mut head.headers).await?,
            gateway.forms.acquire().await.ok(),
        ),
        false => (body.of_request(&head), None),
    };
    let handler = Handler(visit.clone());
    let mut service = S3ServiceBuilder::new(handler.clone());
    service.set_auth(handler.clone());
    service.set_route(handler.clone());
    service.set_access(handler);
    service.set_host(gateway.domains.clone());
    service.set_config(match is_form {
        true => gateway.form_limits.clone(),
        false => limits_for(gateway, moved),
    });
    let service = service.build();
    let response = Box::pin(service.call(Request::from_parts(head, body))).await;
    if let Some(error) = visit.body_error.lock().take() {
        return Err(error);
    }
    if visit.xml.lock().len() > XML_BYTES_MAX {
        let message = format!("The XML has more than {XML_BYTES_MAX} bytes.");
        return Err(error(S3ErrorCode::MaxMessageLengthExceeded, message));
    }
    let is_parsed = visit.is_parsed.load(Ordering::Relaxed);
    let mut response = response.map_err(|cause| without_answer(visit, &cause, is_form))?;
    if response.status() == StatusCode::INTERNAL_SERVER_ERROR && !is_parsed {
        let message = "The body cannot be read, or does not match the header x-amz-content-sha256.";
        return Err(error(S3ErrorCode::InvalidRequest, message));
    }
    if let Some(refusal) = visit.refusal_of_head(response.status()) {
        // `s3s` has left out the body, which the log reads. It is not sent.
        *response.body_mut() = response_of(refusal).into_body();
    }
    match is_form {
        true => correct_for_form(visit, &mut response)?,
        false => correct(visit, &mut response),
    }
    Ok(response)
}

/// `s3s` returns no answer if its own error repeats a control character of the request.
fn without_answer(visit: &Visit, cause: &HttpError, is_form: bool) -> S3Error {
    if visit.is_parsed.load(Ordering::Relaxed) {
        tracing::warn!(?cause, "cannot write the answer to a request for S3");
        return S3ErrorCode::InternalError.into();
    }
    // Any client can cause this, so it must not fill the log.
    tracing::debug!(?cause, "cannot write the refusal of a request for S3");
    match is_form {
        true => against_policy(),
        false => invalid("A parameter of the URL is not valid: it has a control character."),
    }
}

fn correct(visit: &Visit, response: &mut Response<Body>) {
    if let Some(xml) = visit.answer.get() {
        rewrite::set_xml(response, xml.clone());
    }
    if let Some(are_markers) = visit.are_markers.get() {
        rewrite::name_markers(response, are_markers);
    }
}

fn correct_for_form(visit: &Visit, response: &mut Response<Body>) -> S3Result {
    if rewrite::is_against_policy(response) {
        return Err(against_policy());
    }
    if let (Some(xml), Some(status)) = (visit.answer.get(), visit.form_status.get()) {
        rewrite::answer_form(response, *status, xml.clone());
    }
    if let Some(name) = visit.file_name.get() {
        rewrite::name_file(response, name);
    }
    Ok(())
}

fn against_policy() -> S3Error {
    let message = "A field of the form does not meet a condition of its policy.";
    error(S3ErrorCode::AccessDenied, message)
}

/// The headers in `moved` are signed as parameters of a link, so `s3s` must accept them although the link does not list them.
fn limits_for(gateway: &Gateway, moved: Vec<String>) -> Arc<dyn S3ConfigProvider> {
    if moved.is_empty() {
        return gateway.limits.clone();
    }
    let mut limits = S3Config::clone(&gateway.limits.snapshot());
    limits.unsigned_amz_header_allowlist.extend(moved);
    Arc::new(StaticConfigProvider::new(Arc::new(limits)))
}

fn response_of(error: S3Error) -> Response<Body> {
    error.to_http_response().unwrap_or_else(|_| {
        let mut response = Response::new(Body::empty());
        *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
        response
    })
}

fn complete(visit: &Visit, request_id: &str, response: &mut Response<Body>) {
    let status = response.status();
    if status == StatusCode::OK && response.headers().contains_key("content-range") {
        *response.status_mut() = StatusCode::PARTIAL_CONTENT;
    }
    if status.is_client_error() || status.is_server_error() {
        let operation = visit.operation.get().map_or("", String::as_str);
        rewrite::complete_error(response, operation, request_id);
    }
    let headers = response.headers_mut();
    set_header(headers, "x-amz-request-id", request_id);
    let lsn = visit.lsn.load(Ordering::Relaxed);
    if lsn > 0 {
        headers.insert("x-dfs-lsn", lsn.into());
    }
}

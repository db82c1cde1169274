//! Handles one request: checks it, passes it to `s3s`, and completes the answer.
use super::{body, cors, screen};
use crate::authorize::Peer;
use crate::errors::{error, explained};
use crate::gateway::{Gateway, XML_BYTES_MAX};
use crate::presign::REGION;
use crate::visit::{Handler, Visit, set_header};
use crate::{sessions, sts};
use hyper::body::{Body as _, Incoming};
use hyper::http::request::Parts;
use hyper::{Method, Request, Response, StatusCode};
use s3s::service::S3ServiceBuilder;
use s3s::{Body, S3Error, S3ErrorCode, S3Result};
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
    gateway.traces.log_refusal(&visit, &request_id, &response);
    // The rest of a body would be taken for the next request.
    if is_last || !visit.is_body_read.load(Ordering::Relaxed) {
        set_header(response.headers_mut(), "connection", "close");
    }
    let operation = visit.operation.get().map_or("unknown", String::as_str);
    let took = gateway.env.now().saturating_duration_since(trace.began);
    gateway.metrics.answered(operation, response.status(), took);
    gateway
        .traces
        .end(&visit, trace, operation, response.status());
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
    let _ = visit.reading.set(screen::request(&mut head)?);
    let is_form = screen::is_form(&head);
    if let Some(token) = head.headers.get(sessions::TOKEN) {
        let _ = visit
            .token
            .set(token.to_str().unwrap_or_default().to_owned());
    }
    let (body, _place) = match is_form {
        true => (body.of_form().await?, gateway.forms.acquire().await.ok()),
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
        false => gateway.limits.clone(),
    });
    let service = service.build();
    let response = Box::pin(service.call(Request::from_parts(head, body)))
        .await
        .ok();
    if let Some(error) = visit.body_error.lock().take() {
        return Err(error);
    }
    if visit.xml.lock().len() > XML_BYTES_MAX {
        let message = format!("The XML has more than {XML_BYTES_MAX} bytes.");
        return Err(error(S3ErrorCode::MaxMessageLengthExceeded, message));
    }
    let mut response = response.ok_or(S3ErrorCode::InternalError)?;
    if response.status() == StatusCode::INTERNAL_SERVER_ERROR
        && !visit.is_parsed.load(Ordering::Relaxed)
    {
        let message = "The body cannot be read, or does not match the header x-amz-content-sha256.";
        return Err(error(S3ErrorCode::InvalidRequest, message));
    }
    if is_form && is_against_policy(&response) {
        let message = "A field of the form does not meet a condition of its policy.";
        return Err(error(S3ErrorCode::AccessDenied, message));
    }
    if let Some(name) = visit.file_name.get() {
        name_file(&mut response, name);
    }
    Ok(response)
}

/// `s3s` answers a form with its key as it was sent, although the object has the name of the file for `${filename}`.
fn name_file(response: &mut Response<Body>, name: &str) {
    if response.status() == StatusCode::CREATED {
        let bytes = response.body().bytes().unwrap_or_default();
        let name = name.replace('&', "&amp;").replace('<', "&lt;");
        let text = String::from_utf8_lossy(&bytes).replace("${filename}", &name);
        *response.body_mut() = text.into();
    }
    let location = response.headers().get("location");
    let location = location.and_then(|it| it.to_str().ok()?.rsplit_once("&key="));
    if let Some((before, key)) = location {
        let name: String = form_urlencoded::byte_serialize(name.as_bytes()).collect();
        let location = format!("{before}&key={}", key.replace("%24%7Bfilename%7D", &name));
        set_header(response.headers_mut(), "location", &location);
    }
}

/// `s3s` has one code for a policy that is malformed and for one that is not met, so only the text tells them apart.
fn is_against_policy(response: &Response<Body>) -> bool {
    let bytes = response.body().bytes().unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let mut starts = ["<Message>Policy condition ", "<Message>Bucket in form "].into_iter();
    response.status() == StatusCode::BAD_REQUEST && starts.any(|start| text.contains(start))
}

fn response_of(error: S3Error) -> Response<Body> {
    error.to_http_response().unwrap_or_else(|_| {
        let mut response = Response::new(Body::empty());
        *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
        response
    })
}

fn shows_keys(operation: &str) -> bool {
    operation.starts_with("List") || matches!(operation, "DeleteObjects" | "CreateMultipartUpload")
}

fn complete(visit: &Visit, request_id: &str, response: &mut Response<Body>) {
    let status = response.status();
    if status == StatusCode::OK && response.headers().contains_key("content-range") {
        *response.status_mut() = StatusCode::PARTIAL_CONTENT;
    }
    if status == StatusCode::NOT_MODIFIED {
        *response.body_mut() = Body::empty();
    } else if status == StatusCode::OK
        && visit
            .operation
            .get()
            .is_some_and(|it| it == "GetObjectAttributes")
    {
        // This is the only answer of S3 whose ETag has no quotes, and `s3s` always writes them.
        let text = response.body().bytes().unwrap_or_default();
        let text = String::from_utf8_lossy(&text).replace("<ETag>\"", "<ETag>");
        *response.body_mut() = text.replace("\"</ETag>", "</ETag>").into();
    } else if status.is_client_error() || status.is_server_error() {
        let text = response.body().bytes().unwrap_or_default();
        let region = match response.headers().contains_key(screen::RIGHT_REGION) {
            true => format!("<Region>{REGION}</Region>"),
            false => String::new(),
        };
        let end = format!("{region}<RequestId>{request_id}</RequestId></Error>");
        let mut text = explained(&String::from_utf8_lossy(&text)).replace("</Error>", &end);
        if visit.operation.get().is_some_and(|it| it == sts::OPERATION) {
            text = text.replace("<Error>", "<ErrorResponse><Error>") + "</ErrorResponse>";
        }
        if status == StatusCode::INTERNAL_SERVER_ERROR {
            tracing::warn!(request_id, answer = text, "a request for S3 has failed");
        }
        *response.body_mut() = text.into();
        set_header(response.headers_mut(), "content-type", "application/xml");
    } else if visit.operation.get().is_some_and(|it| shows_keys(it)) {
        // `s3s` does not escape a carriage return in a key, and a parser of XML turns it into a line feed.
        let text = response.body().bytes().unwrap_or_default();
        if text.contains(&b'\r') {
            *response.body_mut() = String::from_utf8_lossy(&text).replace('\r', "&#13;").into();
        }
    }
    let headers = response.headers_mut();
    set_header(headers, "x-amz-request-id", request_id);
    let lsn = visit.lsn.load(Ordering::Relaxed);
    if lsn > 0 {
        headers.insert("x-dfs-lsn", lsn.into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_answer_to_a_form_has_the_real_key() {
        let mut response = Response::new(Body::from("<Key>up/${filename}</Key>".to_owned()));
        *response.status_mut() = StatusCode::CREATED;
        let location = "/done?bucket=b&key=up%2F%24%7Bfilename%7D&etag=0";
        set_header(response.headers_mut(), "location", location);
        name_file(&mut response, "a&b");
        assert_eq!(response.body().bytes().unwrap(), "<Key>up/a&amp;b</Key>");
        let location = &response.headers()["location"];
        assert_eq!(location, "/done?bucket=b&key=up%2Fa%26b&etag=0");
    }
}

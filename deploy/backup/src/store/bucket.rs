//! Configures the client of S3, GCS or Azure from the environment. No request is made here.
use std::sync::Arc;
use std::time::Duration;

use dfs_wire::{Code, Refusal};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::prefix::PrefixStore;
use object_store::{ClientConfigKey, Error, ObjectStore, RetryConfig};

use super::credentials;

/// A request is repeated for at most this time, so that `status` soon shows a store that is away.
const RETRY_WITHIN: Duration = Duration::from_secs(20);
const RETRIES_MAX: usize = 5;

/// `what` is the first line of a refusal.
pub(super) fn open(
    what: &str,
    scheme: &str,
    bucket: &str,
    prefix: &str,
) -> Result<Arc<dyn ObjectStore>, Refusal> {
    let (url, allow_http) = (format!("{scheme}://{bucket}"), ClientConfigKey::AllowHttp);
    let retry = RetryConfig {
        max_retries: RETRIES_MAX,
        retry_timeout: RETRY_WITHIN,
        ..RetryConfig::default()
    };
    let whole = match scheme {
        "s3" => {
            let s3 = credentials::of_s3(what, AmazonS3Builder::from_env())?;
            let url_of_s3 = s3.get_config_value(&AmazonS3ConfigKey::S3Endpoint);
            let endpoint = Endpoint {
                vendor: "AWS",
                url: url_of_s3.or(s3.get_config_value(&AmazonS3ConfigKey::Endpoint)),
                allow_http: s3.get_config_value(&AmazonS3ConfigKey::Client(allow_http)),
            };
            endpoint.checked(what)?;
            shared(s3.with_url(url).with_retry(retry).build())
        }
        "gs" => {
            let mut gcs = credentials::of_gcs(what, GoogleCloudStorageBuilder::from_env())?;
            let endpoint = Endpoint {
                vendor: "GOOGLE",
                url: gcs.get_config_value(&GoogleConfigKey::BaseUrl),
                allow_http: gcs.get_config_value(&GoogleConfigKey::Client(allow_http)),
            };
            if let Some(endpoint) = endpoint.checked(what)? {
                gcs = gcs.with_base_url(&endpoint);
            }
            shared(gcs.with_url(url).with_retry(retry).build())
        }
        _ => {
            let mut azure = credentials::of_azure(what, MicrosoftAzureBuilder::from_env())?;
            let endpoint = Endpoint {
                vendor: "AZURE",
                url: azure.get_config_value(&AzureConfigKey::Endpoint),
                allow_http: azure.get_config_value(&AzureConfigKey::Client(allow_http)),
            };
            if let Some(endpoint) = endpoint.checked(what)? {
                azure = azure.with_endpoint(endpoint);
            }
            shared(azure.with_url(url).with_retry(retry).build())
        }
    };
    let whole = whole.map_err(|error| {
        Refusal::new(Code::Invalid, what, error.to_string()).advice(
            "Check the address, and the variables AWS_…, GOOGLE_… or AZURE_… of the process",
        )
    })?;
    Ok(Arc::new(PrefixStore::new(whole, prefix)))
}

fn shared(built: Result<impl ObjectStore, Error>) -> Result<Arc<dyn ObjectStore>, Error> {
    Ok(Arc::new(built?))
}

/// The server that the environment names instead of the vendor's own.
struct Endpoint {
    /// The first word of the variables.
    vendor: &'static str,
    url: Option<String>,
    allow_http: Option<String>,
}

impl Endpoint {
    /// Returns the URL without a slash at its end. At its first request, the library would panic if the URL has no
    /// scheme, and only say "builder error" if it lacks TLS.
    fn checked(self, what: &str) -> Result<Option<String>, Refusal> {
        let (vendor, Some(url)) = (self.vendor, self.url) else {
            return Ok(None);
        };
        let url = url.trim_end_matches('/');
        let has_scheme = url.starts_with("https://") || url.starts_with("http://");
        let is_odd = |c: char| !c.is_ascii_graphic() || "\"<>\\^`{|}".contains(c);
        if !has_scheme || url.contains(is_odd) {
            let why = format!("the endpoint in the variables {vendor}_… is not a URL");
            let advice = "Write it as https://HOST or https://HOST:PORT, without spaces and quotes";
            return Err(Refusal::new(Code::Invalid, what, why).advice(advice));
        }
        let allowed = self.allow_http.unwrap_or_default().to_ascii_lowercase();
        let is_allowed = matches!(allowed.as_str(), "1" | "true" | "on" | "yes" | "y");
        if url.starts_with("http://") && !is_allowed {
            let why = "the endpoint begins with http://, so it has no TLS";
            let advice = format!(
                "Use an endpoint with https://, or set {vendor}_ALLOW_HTTP=true for the process"
            );
            return Err(Refusal::new(Code::Invalid, what, why).advice(advice));
        }
        Ok(Some(url.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(url: &str, allow_http: &str) -> Result<Option<String>, Refusal> {
        let endpoint = Endpoint {
            vendor: "AZURE",
            url: Some(url.to_owned()),
            allow_http: Some(allow_http.to_owned()),
        };
        endpoint.checked("cannot use it")
    }

    #[test]
    fn an_endpoint_without_tls_must_be_allowed() {
        for no in ["false", "0"] {
            let refusal = checked("http://127.0.0.1", no).unwrap_err();
            assert!(refusal.get().why.contains("no TLS"), "{refusal}");
        }
        assert!(checked("http://127.0.0.1", "True").is_ok());
        assert!(checked("https://127.0.0.1", "false").is_ok());
    }

    #[test]
    fn an_endpoint_must_be_a_url() {
        for bad in [
            "",
            "127.0.0.1:9",
            "localhost:9",
            "https://",
            "https://localhost\r",
        ] {
            let refusal = checked(bad, "true").unwrap_err();
            assert_eq!(refusal.code(), Code::Invalid, "{bad}");
        }
        let url = checked("https://[::1]:9/account/", "false").unwrap();
        assert_eq!(url.as_deref(), Some("https://[::1]:9/account"));
    }
}

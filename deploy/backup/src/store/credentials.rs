//! Removes the final newline of credentials, and explains those that do not fit into a header or a URL.
use dfs_env::given;
use dfs_wire::{Code, Refusal};
use object_store::Error;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as S3Key};
use object_store::azure::{AzureConfigKey as AzureKey, MicrosoftAzureBuilder};
use object_store::client::{HttpError, HttpErrorKind};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};

const S3_KEYS: [S3Key; 8] = [
    S3Key::AccessKeyId,
    S3Key::SecretAccessKey,
    S3Key::Token,
    S3Key::Region,
    S3Key::ContainerCredentialsRelativeUri,
    S3Key::ContainerCredentialsFullUri,
    S3Key::MetadataEndpoint,
    S3Key::StsEndpoint,
];
const AZURE_KEYS: [AzureKey; 13] = [
    AzureKey::AccountName,
    AzureKey::AccessKey,
    AzureKey::Token,
    AzureKey::SasKey,
    AzureKey::ClientId,
    AzureKey::ClientSecret,
    AzureKey::AuthorityId,
    AzureKey::AuthorityHost,
    AzureKey::MsiEndpoint,
    AzureKey::FabricTokenServiceUrl,
    AzureKey::FabricWorkloadHost,
    AzureKey::FabricSessionToken,
    AzureKey::FabricClusterIdentifier,
];
/// The variables that set the keys above begin with one of these.
const PREFIXES: [&str; 4] = ["AWS_", "AZURE_", "GOOGLE_", "IDENTITY_"];

pub(super) fn of_s3(what: &str, mut s3: AmazonS3Builder) -> Result<AmazonS3Builder, Refusal> {
    for key in S3_KEYS {
        if let Some(value) = s3.get_config_value(&key) {
            s3 = s3.with_config(key, one_line(what, key.as_ref(), &value)?);
        }
    }
    Ok(s3)
}

pub(super) fn of_gcs(
    what: &str,
    mut gcs: GoogleCloudStorageBuilder,
) -> Result<GoogleCloudStorageBuilder, Refusal> {
    let key = GoogleConfigKey::BearerToken;
    if let Some(value) = gcs.get_config_value(&key) {
        gcs = gcs.with_config(key, one_line(what, key.as_ref(), &value)?);
    }
    Ok(gcs)
}

pub(super) fn of_azure(
    what: &str,
    mut azure: MicrosoftAzureBuilder,
) -> Result<MicrosoftAzureBuilder, Refusal> {
    for key in AZURE_KEYS {
        if let Some(value) = azure.get_config_value(&key) {
            azure = azure.with_config(key, one_line(what, key.as_ref(), &value)?);
        }
    }
    Ok(azure)
}

/// Returns a value without the newline that it has kept from a file. The refusal does not show the value, which may be
/// a secret.
fn one_line(what: &str, key: &str, value: &str) -> Result<String, Refusal> {
    let line = value.trim_end_matches(['\r', '\n']);
    if !line.contains(|c: char| c.is_ascii_control() && c != '\t') {
        return Ok(line.to_owned());
    }
    // A key has several names, and the library does not say which one it has read.
    let name = given::text_variables()
        .find(|(name, set)| set == value && PREFIXES.iter().any(|it| name.starts_with(*it)))
        .map_or_else(|| key.to_ascii_uppercase(), |(name, _)| name);
    let why = format!("the variable {name} has a newline or another control character");
    let advice = "Set it to one line without a newline";
    Err(Refusal::new(Code::Invalid, what, why).advice(advice))
}

/// The error of a request to a bucket in which the library has panicked.
#[derive(Debug, thiserror::Error)]
#[error("the client of the store has panicked")]
pub(super) struct Panicked;

/// Returns whether the library could not make a request from its variables.
pub(super) fn do_not_fit(error: &Error) -> bool {
    super::causes(error).any(|cause| {
        let kind = cause.downcast_ref::<HttpError>().map(HttpError::kind);
        cause.is::<Panicked>() || kind == Some(HttpErrorKind::InvalidRequest)
    })
}

/// Explains such an error. It omits its text, which may have a secret, because refusals also reach other users.
pub(super) fn unusable(what: String) -> Refusal {
    let why = "a credential or an address probably does not fit into an HTTP request";
    let advice = "Check that no URL in AWS_…, GOOGLE_…, GCE_METADATA_…, AZURE_… or IDENTITY_… has a space or a quote, and that no token \
                  ends with a newline, also in the file in AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE. After changing a variable, restart the process";
    Refusal::new(Code::Invalid, what, why).advice(advice)
}

#[cfg(test)]
mod tests {
    use super::*;

    const WHAT: &str = "cannot use it";

    #[test]
    fn a_variable_may_end_with_a_newline() {
        for key in S3_KEYS {
            let s3 = AmazonS3Builder::new().with_config(key, "value\r\n");
            let value = of_s3(WHAT, s3).unwrap().get_config_value(&key);
            assert_eq!(value.as_deref(), Some("value"), "{key:?}");
        }
        for key in AZURE_KEYS {
            let azure = MicrosoftAzureBuilder::new().with_config(key, "value\n");
            let value = of_azure(WHAT, azure).unwrap().get_config_value(&key);
            assert_eq!(value.as_deref(), Some("value"), "{key:?}");
        }
        let key = GoogleConfigKey::BearerToken;
        let gcs = GoogleCloudStorageBuilder::new().with_config(key, "value\n");
        let value = of_gcs(WHAT, gcs).unwrap().get_config_value(&key);
        assert_eq!(value.as_deref(), Some("value"));
    }
}

//! Checks the credentials that become headers or URLs. The library panics at its first request if one has a newline.
use dfs_env::given;
use dfs_wire::{Code, Refusal};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as S3Key};
use object_store::azure::{AzureConfigKey as AzureKey, MicrosoftAzureBuilder};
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
/// The library reads this variable itself, for the identity of a machine in Azure.
const IDENTITY_HEADER: &str = "IDENTITY_HEADER";

pub(super) fn of_s3(what: &str, mut s3: AmazonS3Builder) -> Result<AmazonS3Builder, Refusal> {
    for key in S3_KEYS {
        if let Some(value) = s3.get_config_value(&key) {
            s3 = s3.with_config(key, one_line(what, key.as_ref(), &value)?);
        }
    }
    if let Some(path) = token_file_in_use(&s3) {
        check_token_file(what, &path)?;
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
    let preferred = [
        AzureKey::Token,
        AzureKey::AccessKey,
        AzureKey::FederatedTokenFile,
        AzureKey::ClientSecret,
        AzureKey::SasKey,
    ];
    let is_set = |key: &AzureKey| azure.get_config_value(key).is_some();
    if !preferred.iter().any(is_set)
        && let Some(value) = given::text_variable(IDENTITY_HEADER)
    {
        check_variable(what, IDENTITY_HEADER, &value)?;
    }
    Ok(azure)
}

/// Returns a value without the newline that it has kept from a file.
fn one_line(what: &str, key: &str, value: &str) -> Result<String, Refusal> {
    let line = value.trim_end_matches(['\r', '\n']);
    check_variable(what, &key.to_ascii_uppercase(), line)?;
    Ok(line.to_owned())
}

/// The refusal does not show the value, which may be a secret.
fn check_variable(what: &str, name: &str, value: &str) -> Result<(), Refusal> {
    if fits_header(value) {
        return Ok(());
    }
    let why = format!("the variable {name} has a newline or another control character");
    let advice = "Set it to one line without a newline";
    Err(Refusal::new(Code::Invalid, what, why).advice(advice))
}

fn fits_header(value: &str) -> bool {
    !value.contains(|c: char| c.is_ascii_control() && c != '\t')
}

/// Returns the file with the token of a container, unless the library prefers other credentials or needs none.
fn token_file_in_use(s3: &AmazonS3Builder) -> Option<String> {
    let has = |key: S3Key| s3.get_config_value(&key).is_some();
    let unsigned = s3.get_config_value(&S3Key::SkipSignature);
    let unsigned = unsigned.unwrap_or_default().to_ascii_lowercase();
    let is_unused = matches!(unsigned.as_str(), "1" | "true" | "on" | "yes" | "y")
        || has(S3Key::AccessKeyId)
        || has(S3Key::SecretAccessKey)
        || (has(S3Key::WebIdentityTokenFile) && has(S3Key::RoleArn))
        || has(S3Key::ContainerCredentialsRelativeUri)
        || !has(S3Key::ContainerCredentialsFullUri);
    let path = s3.get_config_value(&S3Key::ContainerAuthorizationTokenFile);
    path.filter(|_| !is_unused)
}

/// The library reads the file again for each renewal, because the token is rotated. So it cannot get a trimmed copy.
fn check_token_file(what: &str, path: &str) -> Result<(), Refusal> {
    // The library reports a file that cannot be read.
    let token = std::fs::read_to_string(path).unwrap_or_default();
    if fits_header(&token) {
        return Ok(());
    }
    let why = format!(
        "the file {path} in AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE has a newline or another control character"
    );
    let advice = "Save the token without a final newline, for example with printf %s";
    Err(Refusal::new(Code::Invalid, what, why).advice(advice))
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

    #[test]
    fn a_variable_with_two_lines_is_named_but_not_shown() {
        let s3 = AmazonS3Builder::new().with_config(S3Key::Token, "hidden\nhidden");
        let refusal = of_s3(WHAT, s3).unwrap_err();
        assert!(refusal.get().why.contains("AWS_SESSION_TOKEN"), "{refusal}");
        assert!(!refusal.to_string().contains("hidden"), "{refusal}");
    }

    #[test]
    fn a_token_file_with_a_newline_is_refused_if_it_is_used() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("token");
        let s3 = AmazonS3Builder::new()
            .with_config(S3Key::ContainerCredentialsFullUri, "never asked")
            .with_config(
                S3Key::ContainerAuthorizationTokenFile,
                file.to_str().unwrap(),
            );
        std::fs::write(&file, "token").unwrap();
        of_s3(WHAT, s3.clone()).unwrap();
        std::fs::write(&file, "token\n").unwrap();
        let refusal = of_s3(WHAT, s3.clone()).unwrap_err();
        assert!(
            refusal.get().why.contains("_TOKEN_FILE has a newline"),
            "{refusal}"
        );
        of_s3(WHAT, s3.with_config(S3Key::AccessKeyId, "key")).unwrap();
    }
}

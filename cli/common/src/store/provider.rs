//! The supported kinds of object stores, and the names of their settings for error messages.

/// The API of an object store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Provider {
    /// Amazon S3, or a compatible store.
    S3,
    /// Google Cloud Storage.
    Gcs,
    /// Azure Blob Storage, which calls a bucket a container.
    Azure,
}

/// Phrases that tell the user which settings to check.
pub(super) struct Advice {
    pub(super) address_variables: &'static str,
    pub(super) allow_http_variable: &'static str,
    pub(super) credential_variables: &'static str,
    pub(super) missing_credentials: &'static str,
    pub(super) permissions: &'static str,
}

impl Provider {
    pub(super) const ALL: [Self; 3] = [Self::S3, Self::Gcs, Self::Azure];

    /// Returns the beginning of the provider's URLs.
    pub(super) fn scheme(self) -> &'static str {
        match self {
            Self::S3 => "s3://",
            Self::Gcs => "gs://",
            Self::Azure => "az://",
        }
    }

    pub(super) fn advice(self) -> Advice {
        match self {
            Self::S3 => Advice {
                address_variables: "AWS_ENDPOINT_URL and AWS_REGION",
                allow_http_variable: "AWS_ALLOW_HTTP",
                credential_variables: "AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and, if they are temporary ones, \
                    AWS_SESSION_TOKEN",
                missing_credentials: "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or run this where the machine \
                    has a role; profiles are not read (aws configure export-credentials --format env prints one as \
                    variables)",
                permissions: "s3:GetObject, s3:ListBucket and, for a backup, s3:PutObject and s3:DeleteObject",
            },
            Self::Gcs => Advice {
                address_variables: "GOOGLE_BASE_URL",
                allow_http_variable: "GOOGLE_ALLOW_HTTP",
                credential_variables: "GOOGLE_APPLICATION_CREDENTIALS or GOOGLE_SERVICE_ACCOUNT_KEY",
                missing_credentials: "set GOOGLE_APPLICATION_CREDENTIALS, or run this where the machine has a service \
                    account",
                permissions: "the role Storage Object Viewer or, for a backup, Storage Object User",
            },
            Self::Azure => Advice {
                address_variables: "AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ENDPOINT",
                allow_http_variable: "AZURE_ALLOW_HTTP",
                credential_variables: "AZURE_STORAGE_ACCOUNT_KEY or AZURE_STORAGE_SAS_TOKEN",
                missing_credentials: "set AZURE_STORAGE_ACCOUNT_KEY or AZURE_STORAGE_SAS_TOKEN, or run this where the \
                    machine has a managed identity",
                permissions: "the role Storage Blob Data Reader or, for a backup, Storage Blob Data Contributor",
            },
        }
    }
}

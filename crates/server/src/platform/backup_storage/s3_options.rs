//! The options for reaching an S3 service, shared by the node's settings and the CLI's flags.

use std::path::PathBuf;

use crate::platform::http_client::Url;

/// The region that S3-compatible services without regions accept.
const DEFAULT_REGION: &str = "us-east-1";

/// The connection options for an S3 service. None are discovered implicitly.
#[derive(Debug, Clone, Default)]
pub struct S3Options {
    pub endpoint: Option<Url>,
    pub region: Option<String>,
    /// Whether the bucket is in the path rather than in the host name. `None` leaves the choice
    /// to the endpoint.
    pub is_path_style: Option<bool>,
    pub ca_file: Option<PathBuf>,
    pub credentials_file: Option<PathBuf>,
    /// The section of the credentials file to use.
    pub profile: Option<String>,
    /// The source of credentials if there is no credentials file.
    pub web_identity: Option<WebIdentity>,
    /// The value of `x-amz-server-side-encryption` in uploads.
    pub server_side_encryption: Option<&'static str>,
    pub kms_key_id: Option<String>,
}

/// A role that is assumed with an OIDC token, such as that of a Kubernetes service account.
#[derive(Debug, Clone)]
pub struct WebIdentity {
    pub token_file: PathBuf,
    pub role_arn: String,
    pub sts_endpoint: Url,
}

/// An invalid S3 option. The messages do not quote the value, because it may contain credentials.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum S3OptionError {
    #[error(
        "expected https://HOST[:PORT] or http://HOST[:PORT] without credentials or a query, such \
         as https://s3.eu-west-1.amazonaws.com"
    )]
    Endpoint,
    #[error("expected a name of letters, digits and . _ - + @")]
    Name,
    #[error("expected an ID or ARN without spaces")]
    Identifier,
    #[error("expected AES256, aws:kms or aws:kms:dsse")]
    Encryption,
}

impl S3Options {
    /// Returns the label with the region, if the endpoint is that of Alibaba OSS or Tencent COS.
    fn oss_or_cos_label(&self) -> Option<&str> {
        let host = self.endpoint.as_ref()?.host_str()?.trim_end_matches('.');
        match host.split('.').collect::<Vec<_>>().as_slice() {
            [.., label, "aliyuncs", "com"] => {
                Some(label.strip_prefix("oss-")?.trim_end_matches("-internal"))
            }
            [.., "cos" | "cos-internal", label, "myqcloud" | "tencentcos", "com" | "cn"] => {
                Some(label)
            }
            _ => None,
        }
    }

    /// Returns whether the bucket goes in the URL's path. Alibaba OSS and Tencent COS reject that.
    pub(super) fn uses_path_style(&self) -> bool {
        // An endpoint that already starts with a bucket cannot take another one.
        let host = self.endpoint.as_ref().and_then(Url::host_str).unwrap_or_default();
        let is_service =
            ["oss-", "s3.oss-", "cos.", "cos-internal."].iter().any(|it| host.starts_with(it));
        self.is_path_style.unwrap_or(!is_service || self.oss_or_cos_label().is_none())
    }

    /// Returns the region for signatures: the configured one, or else the one in the endpoint.
    pub(super) fn region(&self) -> &str {
        let from_endpoint = || {
            let host = self.endpoint.as_ref()?.host_str()?;
            let (service, _) = host.rsplit_once(".amazonaws.com")?;
            // The region follows a label such as `s3` or `s3-fips`, or is part of it in the legacy
            // form `s3-REGION`. Other AWS hosts, such as load balancers, are not Amazon S3.
            let labels = service.split('.').skip_while(|it| *it != "s3" && !it.starts_with("s3-"));
            labels.map(|it| it.strip_prefix("s3-").unwrap_or(it)).find(|it| is_region(it))
        };
        let label = self.oss_or_cos_label().filter(|label| !label.starts_with("accelerate"));
        self.region.as_deref().or(label).or_else(from_endpoint).unwrap_or(DEFAULT_REGION)
    }
}

/// Returns whether a host name's label has the form of `eu-west-1` or `us-gov-west-1`.
fn is_region(label: &str) -> bool {
    label.matches('-').count() >= 2 && label.ends_with(|it: char| it.is_ascii_digit())
}

/// Parses the URL of an S3 service.
///
/// # Errors
/// The text is not a plain HTTP or HTTPS URL.
pub fn parse_endpoint(text: &str) -> Result<Url, S3OptionError> {
    let is_plain = |url: &Url| {
        matches!(url.scheme(), "http" | "https")
            && url.username().is_empty()
            && url.password().is_none()
            && url.query().is_none()
            && url.fragment().is_none()
    };
    Url::parse(text.trim()).ok().filter(is_plain).ok_or(S3OptionError::Endpoint)
}

/// Parses the name of a region or a profile.
///
/// # Errors
/// The name is empty or has other characters.
pub fn parse_name(text: &str) -> Result<String, S3OptionError> {
    let text = text.trim();
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-+@".contains(&byte);
    let is_valid = !text.is_empty() && text.bytes().all(is_plain);
    is_valid.then(|| text.to_owned()).ok_or(S3OptionError::Name)
}

/// Parses the ID or ARN of a role or a KMS key.
///
/// # Errors
/// The text does not start with a letter or digit, or cannot be sent in a header.
pub fn parse_identifier(text: &str) -> Result<String, S3OptionError> {
    let text = text.trim();
    let is_valid = text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.bytes().all(|byte| byte.is_ascii_graphic());
    is_valid.then(|| text.to_owned()).ok_or(S3OptionError::Identifier)
}

/// Parses a method of server-side encryption.
///
/// # Errors
/// S3 has no such method.
pub(crate) fn parse_encryption(text: &str) -> Result<&'static str, S3OptionError> {
    let mut methods = ["AES256", "aws:kms", "aws:kms:dsse"].into_iter();
    methods.find(|it| it.eq_ignore_ascii_case(text.trim())).ok_or(S3OptionError::Encryption)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn region_defaults_to_that_of_aws_endpoint() {
        for (endpoint, configured, expected) in [
            ("https://s3.eu-west-1.amazonaws.com", None, "eu-west-1"),
            ("https://s3.dualstack.cn-north-1.amazonaws.com.cn", None, "cn-north-1"),
            ("https://s3.amazonaws.com", None, "us-east-1"),
            ("https://s3-eu-west-1.amazonaws.com", None, "eu-west-1"),
            ("https://s3-fips.us-gov-west-1.amazonaws.com", None, "us-gov-west-1"),
            ("https://bucket.vpce-1a2b-3c4.s3.eu-west-1.vpce.amazonaws.com", None, "eu-west-1"),
            ("https://s3-external-1.amazonaws.com", None, "us-east-1"),
            ("http://minio-12.eu-west-1.elb.amazonaws.com", None, "us-east-1"),
            ("http://minio.storage:9000", None, "us-east-1"),
            ("https://s3.eu-west-1.amazonaws.com", Some("auto"), "auto"),
        ] {
            let options = S3Options {
                endpoint: Some(parse_endpoint(endpoint).unwrap()),
                region: configured.map(str::to_owned),
                ..S3Options::default()
            };
            assert_eq!(options.region(), expected, "{endpoint}");
        }
    }

    #[test]
    fn oss_and_cos_default_to_virtual_hosts_in_their_region() {
        for (host, is_path_style, region) in [
            ("oss-cn-hangzhou.aliyuncs.com", false, "cn-hangzhou"),
            ("s3.oss-ap-southeast-1-internal.aliyuncs.com", false, "ap-southeast-1"),
            ("s3.oss-accelerate.aliyuncs.com", false, "us-east-1"),
            ("COS.ap-guangzhou.myqcloud.com.", false, "ap-guangzhou"),
            ("cos-internal.ap-beijing.tencentcos.cn", false, "ap-beijing"),
            ("b-125.cos.ap-beijing.myqcloud.com", true, "ap-beijing"),
            ("alb-1.cn-hangzhou.alb.aliyuncs.com", true, "us-east-1"),
            ("oss-cn-hangzhou.aliyuncs.com.example.org", true, "us-east-1"),
        ] {
            let endpoint = parse_endpoint(&format!("https://{host}")).ok();
            let options = S3Options { endpoint, ..S3Options::default() };
            assert_eq!((options.uses_path_style(), options.region()), (is_path_style, region));
            assert!(S3Options { is_path_style: Some(true), ..options }.uses_path_style());
        }
    }

    #[test]
    fn endpoint_rejects_credentials_and_other_schemes() {
        for text in ["minio:9000", "s3://bucket", "https://a:b@host", "https://host/?x=1", ""] {
            assert_eq!(parse_endpoint(text), Err(S3OptionError::Endpoint), "{text}");
        }
    }
}

//! Parameters of naming requests: their names in each API version, their defaults, and the errors
//! for missing or invalid values.

use std::borrow::Cow;

use hyper::StatusCode;
use quorate_core::naming::instance::weight as weight_of;
use quorate_core::naming::{DEFAULT_CLUSTER, Instance, InstanceId, Metadata, ServiceKey};

use super::super::envelope::ApiError;
use super::{NamingOperation, NamingRequest, param_values};
use crate::api::http::response::{check_failed, error_page, malformed};
use crate::api::params::naming as check;
use crate::codec::boolean;
use crate::codec::excerpt::excerpt;
use crate::codec::form::FormParams;
use crate::domain::operation::naming_error::{NamingCode, NamingError};

const PUBLIC: &str = "public";
const DEFAULT_GROUP: &str = "DEFAULT_GROUP";

/// The parameters of one request.
pub(super) struct NamingParams<'a> {
    request: &'a NamingRequest,
    params: FormParams<'a>,
}

/// Returns Java's error message for a string that is not a number.
fn not_a_number(text: &str) -> ApiError {
    ApiError::invalid(format!("For input string: \"{}\"", excerpt(text)))
}

impl<'a> NamingParams<'a> {
    /// Validates the names and addresses in a request's parameters. Blank values pass.
    pub(super) fn checked(
        request: &'a NamingRequest,
        params: FormParams<'a>,
    ) -> Result<Self, ApiError> {
        let parameters = Self { request, params };
        let any = |names: &[&str]| parameters.params.first_non_blank(names).map_err(malformed);
        let namespace = parameters.params.namespace("namespaceId").map_err(malformed)?;
        let service = any(&["serviceName", "serviceNameParam", "dom"])?;
        let namespace = namespace.filter(|it| !it.trim().is_empty()).unwrap_or_default();
        let (group, name) = match service.split_once("@@") {
            Some((group, name)) => (Cow::Borrowed(group), name),
            None => (any(&["groupName", "groupNameParam"])?, &*service),
        };
        let clusters = any(&["clusters"])?;
        let mut ip = any(&["ip"])?;
        if request.route.operation == NamingOperation::Deregister {
            // Ignore control characters in this check. Stored addresses can contain
            // them, and those instances must stay removable.
            ip = ip.replace(char::is_control, "").into();
        }
        // Skip the check of the cluster name in two cases. On list routes, `clusterName` may name
        // several clusters and is not stored. Deregistration must accept any name that was ever
        // registered.
        let is_free = request.route.operation.accepts_cluster_list()
            || request.route.operation == NamingOperation::Deregister;
        let cluster = if is_free { Cow::Borrowed("") } else { any(&["clusterName", "cluster"])? };
        let port = any(&["port", "checkPort"])?;
        let fits = || {
            check::names(&namespace, &group, name.trim())?;
            check::clusters(&clusters)?;
            check::address(&ip, &cluster)?;
            check::port(&port)
        };
        match fits() {
            Ok(_) => Ok(parameters),
            Err(reason) if request.route.version.is_v3() => {
                Err(check_failed(&reason.explained().to_string()).into())
            }
            Err(reason) => Err(check_failed(&reason.to_string()).into()),
        }
    }

    /// Returns a trimmed parameter, or `None` if it is missing or blank.
    pub(super) fn text(&self, name: &str) -> Result<Option<Cow<'a, str>>, ApiError> {
        Ok(Self::trimmed(self.params.first(name).map_err(malformed)?))
    }

    /// Returns the namespace, or `None` if the request names none.
    pub(super) fn sent_namespace(&self) -> Result<Option<Cow<'a, str>>, ApiError> {
        Ok(Self::trimmed(self.params.namespace("namespaceId").map_err(malformed)?))
    }

    fn trimmed(value: Option<Cow<'a, str>>) -> Option<Cow<'a, str>> {
        let trimmed = value.map(|value| match value {
            Cow::Borrowed(text) => Cow::Borrowed(text.trim()),
            Cow::Owned(text) if text.trim().len() == text.len() => Cow::Owned(text),
            Cow::Owned(text) => Cow::Owned(text.trim().to_owned()),
        });
        trimmed.filter(|text| !text.is_empty())
    }

    /// Returns the first of the given parameters that is present.
    fn any_text(&self, names: &[&str]) -> Result<Option<Cow<'a, str>>, ApiError> {
        for name in names {
            if let Some(text) = self.text(name)? {
                return Ok(Some(text));
            }
        }
        Ok(None)
    }

    /// Returns a required parameter. `kind` is the Java type that the v2 error message names.
    pub(super) fn required(&self, name: &str, kind: &str) -> Result<Cow<'a, str>, ApiError> {
        self.text(name)?.ok_or_else(|| self.missing(name, kind))
    }

    fn missing(&self, name: &str, kind: &str) -> ApiError {
        ApiError::missing(
            match (self.request.is_v1(), self.request.route.operation.uses_spring_binding()) {
                (true, false) => format!("Param '{name}' is required."),
                (true, true) => format!("Parameter '{name}' is missing"),
                (false, _) => format!("Required parameter '{name}' type {kind} is not present"),
            },
        )
    }

    /// Parses a boolean. v2 and v3 reject an invalid value. v1 accepts any value, and `in_v1` is
    /// the parser that it uses for this parameter.
    fn parse_bool(&self, text: &str, in_v1: fn(&str) -> bool) -> Result<bool, ApiError> {
        if self.request.is_v1() {
            return Ok(in_v1(text));
        }
        boolean::parse(text)
            .ok_or_else(|| ApiError::invalid(format!("Invalid boolean value [{text}]")))
    }

    /// Parses the first of `names` that is present as a boolean. v1 accepts `true`, `t`, `yes`, `y`
    /// and `on` as true.
    pub(super) fn flag(&self, names: &[&str], default: bool) -> Result<bool, ApiError> {
        let text = self.any_text(names)?;
        text.map_or(Ok(default), |text| self.parse_bool(&text, param_values::parse_v1_flag))
    }

    /// Parses a boolean parameter. In v1, every value other than `true` (in any letter case) is
    /// false.
    pub(super) fn strict_flag(&self, name: &str, default: bool) -> Result<bool, ApiError> {
        Ok(self.optional_flag(name)?.unwrap_or(default))
    }

    /// Like [`Self::strict_flag`], but returns `None` if the parameter is missing.
    pub(super) fn optional_flag(&self, name: &str) -> Result<Option<bool>, ApiError> {
        let is_true = |text: &str| text.eq_ignore_ascii_case("true");
        self.text(name)?.map(|text| self.parse_bool(&text, is_true)).transpose()
    }

    /// Parses a number, or returns `default` if the parameter is missing.
    pub(super) fn number<T: std::str::FromStr>(
        &self,
        name: &str,
        default: T,
    ) -> Result<T, ApiError> {
        let Some(text) = self.text(name)? else { return Ok(default) };
        text.parse().map_err(|_| not_a_number(&text))
    }

    /// Returns whether the parameter is present, even if empty.
    pub(super) fn is_sent(&self, name: &str) -> bool {
        self.params.first(name).is_ok_and(|value| value.is_some())
    }

    /// Returns the page number and size. v1 and v2 use the default for an invalid value.
    pub(super) fn page(&self, default_size: usize) -> Result<(usize, usize), ApiError> {
        const MAX_PAGE_SIZE: usize = 1000;
        let number = |name, default| {
            let Some(text) = self.text(name)? else { return Ok(default) };
            match text.parse::<i64>() {
                Ok(number) if number > 0 => Ok(usize::try_from(number).unwrap_or(usize::MAX)),
                _ if !self.request.route.version.is_v3() => Ok(default),
                Ok(number) => Err(ApiError::invalid(format!(
                    "Required parameter '{name}' should be positive integer, current is {number}"
                ))),
                Err(_) => Err(not_a_number(&text)),
            }
        };
        Ok((number("pageNo", 1)?, number("pageSize", default_size)?.min(MAX_PAGE_SIZE)))
    }

    /// Returns the namespace. Blank means `public`.
    pub(super) fn namespace(&self) -> Result<Cow<'a, str>, ApiError> {
        Ok(self.sent_namespace()?.unwrap_or(Cow::Borrowed(PUBLIC)))
    }

    /// Returns the group. Blank means `DEFAULT_GROUP`.
    pub(super) fn group(&self) -> Result<Cow<'a, str>, ApiError> {
        Ok(self.text("groupName")?.unwrap_or(Cow::Borrowed(DEFAULT_GROUP)))
    }

    /// Returns the service key. In all API versions, a `group@@` prefix takes precedence over the
    /// group parameter.
    pub(super) fn key(&self) -> Result<ServiceKey, ApiError> {
        let name = match self.text("dom")? {
            Some(name) => name,
            None => self.required("serviceName", "String")?,
        };
        let group;
        let (group, name) = if name.contains("@@") || self.request.route.requires_grouped_name() {
            param_values::grouped(&name)
                .map_err(|reason| self.invalid_service_name(&reason.to_string()))?
        } else {
            group = self.group()?;
            (&*group, &*name)
        };
        ServiceKey::new(&self.namespace()?, group, name)
            .map_err(|_| ApiError::invalid("Param 'serviceName' is illegal, serviceName is blank"))
    }

    /// Returns the error for an invalid service name. v1 gets an error page, because Nacos rejects
    /// the name in a servlet filter before the handler runs.
    fn invalid_service_name(&self, reason: &str) -> ApiError {
        if !self.request.is_v1() {
            return ApiError::invalid(reason);
        }
        let message = format!("Service name filter error,caused: {reason};");
        let path = self.request.parts.uri.path();
        Box::new(error_page(StatusCode::BAD_REQUEST, &message, path)).into()
    }

    /// Parses and validates the `metadata` parameter.
    pub(super) fn metadata(&self) -> Result<Metadata, ApiError> {
        let text = self.text("metadata")?.unwrap_or_default();
        let metadata = param_values::metadata(&text)
            .map_err(|reason| NamingError::new(NamingCode::Metadata, reason.to_string()))?;
        let max = self.request.max_metadata();
        check::metadata(&metadata, max)
            .map_err(|reason| ApiError::from(check_failed(&reason.to_string())))?;
        Ok(metadata)
    }

    pub(super) fn weight(&self) -> Result<Option<f64>, ApiError> {
        let Some(text) = self.text("weight")? else { return Ok(None) };
        weight_of(&text).map(Some).ok_or_else(|| not_a_number(&text))
    }

    /// Returns the IP, port and cluster of an instance.
    pub(super) fn address(&self) -> Result<(Cow<'a, str>, u16, Cow<'a, str>), ApiError> {
        let ip = self.required("ip", "String")?;
        let port = check::port(&self.required("port", "Integer")?)?;
        let cluster = self.any_text(&["clusterName", "cluster"])?;
        Ok((ip, port, cluster.unwrap_or(Cow::Borrowed(DEFAULT_CLUSTER))))
    }

    /// Builds the instance to register.
    pub(super) fn instance(&self) -> Result<Instance, ApiError> {
        let (ip, port, cluster) = self.address()?;
        Ok(Instance {
            ip: ip.into(),
            port,
            cluster: Instance::normalize_cluster(&cluster),
            weight: self.weight()?.unwrap_or(1.0),
            enabled: self.flag(&["enabled", "enable"], true)?,
            healthy: self.flag(&["healthy"], true)?,
            metadata: self.metadata()?,
            id: if self.request.is_v1() { InstanceId::Simple } else { InstanceId::Absent },
        })
    }

    /// Returns whether the instance is ephemeral, which means that heartbeats keep it alive.
    pub(super) fn is_ephemeral(&self) -> Result<bool, ApiError> {
        let default = self.request.app.naming.switches().default_instance_ephemeral;
        self.flag(&["ephemeral"], default)
    }
}

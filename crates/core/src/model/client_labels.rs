//! The attributes of a client that gray rules match.

/// Prefix of a gRPC connection's custom labels (Nacos's `Constants.APP_CONN_PREFIX`).
const CUSTOM_PREFIX: &str = "app_";

/// A client's IP address, tag and application name. A gRPC client also has an SDK version and
/// custom labels.
///
/// Every long poll holds one, so the values share one allocation, separated by zero bytes. They are
/// in the order above, and each custom label is a name followed by a value.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ClientLabels(Box<str>);

impl ClientLabels {
    /// Creates labels from a client's IP address and its `Vipserver-Tag` header, which may be
    /// blank.
    #[must_use]
    pub fn new(ip: &str, tag: &str) -> Self {
        let ip = before_nul(ip);
        let tag = before_nul(tag).trim();
        Self(if tag.is_empty() { Box::from(ip) } else { format!("{ip}\0{tag}").into_boxed_str() })
    }

    /// Adds the application name, truncated to 128 characters.
    #[must_use]
    pub fn with_app(self, app: &str) -> Self {
        let app = before_nul(app).trim();
        let app = app.char_indices().nth(128).and_then(|(end, _)| app.get(..end)).unwrap_or(app);
        if app.is_empty() {
            return self;
        }
        let ip = self.ip();
        let tag = self.tag().unwrap_or_default();
        Self(format!("{ip}\0{tag}\0{app}").into_boxed_str())
    }

    /// Adds the SDK version and the custom labels of a gRPC connection. `labels` are all labels of
    /// its setup request. Call it after [`Self::with_app`].
    #[must_use]
    pub fn with_connection(self, version: &str, labels: &[(String, String)]) -> Self {
        let tag = self.tag().unwrap_or_default();
        let app = self.app().unwrap_or_default();
        let mut fields = vec![self.ip(), tag, app, before_nul(version)];
        for (name, value) in labels {
            if let Some(name) = name.strip_prefix(CUSTOM_PREFIX) {
                fields.extend([before_nul(name), before_nul(value)]);
            }
        }
        Self(fields.join("\0").into_boxed_str())
    }

    /// Returns the value that a label expression sees for `name`. As in Nacos's `RequestMeta`, a
    /// custom label cannot override `AppName`, `ClientVersion` or `ClientIp`.
    ///
    /// An HTTP client has no such labels. Its long polls carry an application name but its reads do
    /// not, so a match would announce content that the client never receives.
    #[must_use]
    pub fn connection_label(&self, name: &str) -> Option<&str> {
        let mut fields = self.0.split('\0').skip(3);
        let version = fields.next()?;
        match name {
            "AppName" => self.app(),
            "ClientVersion" => Some(version),
            "ClientIp" => Some(self.ip()),
            _ => std::iter::from_fn(|| fields.next().zip(fields.next()))
                .find_map(|(custom, value)| (custom == name).then_some(value)),
        }
    }

    /// Returns the client's IP address.
    #[must_use]
    pub fn ip(&self) -> &str {
        self.0.split('\0').next().unwrap_or_default()
    }

    /// Returns the client's tag, if any.
    #[must_use]
    pub fn tag(&self) -> Option<&str> {
        self.0.split('\0').nth(1).filter(|tag| !tag.is_empty())
    }

    /// Returns the client's application name, if known.
    #[must_use]
    pub fn app(&self) -> Option<&str> {
        self.0.split('\0').nth(2).filter(|app| !app.is_empty())
    }
}

fn before_nul(text: &str) -> &str {
    text.split('\0').next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_keep_ip_tag_and_app_separate() {
        let labels = ClientLabels::new("1.2.3.4", "v");
        assert_eq!((labels.ip(), labels.tag()), ("1.2.3.4", Some("v")));
        let labels = labels.with_app(" orders ");
        assert_eq!(
            (labels.ip(), labels.tag(), labels.app()),
            ("1.2.3.4", Some("v"), Some("orders"))
        );
        let labels = ClientLabels::new("x", "").with_app(&"测".repeat(200));
        assert_eq!((labels.tag(), labels.app()), (None, Some("测".repeat(128).as_str())));
        assert_eq!(
            (ClientLabels::new("x", " ").ip(), ClientLabels::new("x", " ").tag()),
            ("x", None)
        );
    }

    #[test]
    fn connection_labels_exist_only_for_grpc_clients() {
        let sent = [("source", "sdk"), ("app_zone", "a\0tier\0web"), ("app_AppName", "other")];
        let sent = sent.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let http = ClientLabels::new("10.0.0.1", "").with_app("orders");
        let grpc = http.clone().with_connection("Go:v2", &sent);
        for (name, expected) in [
            ("zone", Some("a")),
            ("AppName", Some("orders")),
            ("ClientVersion", Some("Go:v2")),
            ("ClientIp", Some("10.0.0.1")),
            ("app_zone", None),
            ("source", None),
            ("tier", None),
            ("a", None),
        ] {
            assert_eq!(grpc.connection_label(name), expected, "{name}");
            assert_eq!(http.connection_label(name), None, "{name}");
        }
        let bare = ClientLabels::new("10.0.0.1", "").with_connection("", &[]);
        assert_eq!((bare.ip(), bare.tag(), bare.app()), ("10.0.0.1", None, None));
    }
}

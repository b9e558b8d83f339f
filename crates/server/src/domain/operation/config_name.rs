//! The name of a config in JSON: in requests, responses, events and stored records.

use quorate_core::key::GroupKey;
use serde::{Deserialize, Serialize};

/// The fields that identify a config.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ConfigName {
    pub namespace: String,
    pub group: String,
    pub data_id: String,
}

impl ConfigName {
    pub fn parts(&self) -> [&str; 3] {
        [&self.namespace, &self.group, &self.data_id]
    }
}

impl From<&GroupKey> for ConfigName {
    fn from(key: &GroupKey) -> Self {
        Self {
            namespace: key.namespace().to_owned(),
            group: key.group().to_owned(),
            data_id: key.data_id().to_owned(),
        }
    }
}

/// The schema of a [`ConfigName`] in events, whose released name generated clients use.
#[cfg(test)]
pub(crate) struct EventKeySchema;

#[cfg(test)]
impl schemars::JsonSchema for EventKeySchema {
    fn schema_name() -> std::borrow::Cow<'static, str> {
        "EventKey".into()
    }

    fn json_schema(generator: &mut schemars::SchemaGenerator) -> schemars::Schema {
        let mut schema = <ConfigName as schemars::JsonSchema>::json_schema(generator);
        schema.insert("description".to_owned(), "The key of a config in an event.".into());
        schema
    }
}

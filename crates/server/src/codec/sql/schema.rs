//! The Nacos tables that are imported, and the rows that a file yields for them.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::content::Md5;

/// A table of Nacos's `mysql-schema.sql`.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NacosTable {
    pub name: &'static str,
    /// Columns by which the table is recognized. They distinguish it from the tables before it in
    /// [`TABLES`].
    pub signature: &'static [&'static str],
    /// Columns that identify a row. Empty if the table has no such key.
    pub key: &'static [&'static str],
    /// The auto-increment primary key. The access control tables have none.
    pub(crate) serial: Option<&'static str>,
}

pub static TABLES: [NacosTable; 10] = [
    NacosTable {
        name: "his_config_info",
        signature: &["op_type", "data_id"],
        key: &[],
        serial: Some("nid"),
    },
    NacosTable {
        name: "config_info_beta",
        signature: &["beta_ips", "content"],
        key: &["tenant_id", "group_id", "data_id"],
        serial: Some("id"),
    },
    NacosTable {
        name: "config_info_gray",
        signature: &["gray_rule", "content"],
        key: &["tenant_id", "group_id", "data_id", "gray_name"],
        serial: Some("id"),
    },
    NacosTable {
        name: "config_info_tag",
        signature: &["tag_id", "content"],
        key: &["tenant_id", "group_id", "data_id", "tag_id"],
        serial: Some("id"),
    },
    NacosTable {
        name: "config_tags_relation",
        signature: &["tag_name", "data_id"],
        key: &["tenant_id", "group_id", "data_id", "tag_name"],
        serial: Some("nid"),
    },
    NacosTable {
        name: "config_info",
        signature: &["data_id", "group_id", "content", "c_desc"],
        key: &["tenant_id", "group_id", "data_id"],
        serial: Some("id"),
    },
    NacosTable {
        name: "tenant_info",
        signature: &["tenant_id", "tenant_name"],
        key: &["kp", "tenant_id"],
        serial: Some("id"),
    },
    NacosTable {
        name: "users",
        signature: &["username", "password"],
        key: &["username"],
        serial: None,
    },
    NacosTable {
        name: "permissions",
        signature: &["role", "resource", "action"],
        key: &["role", "resource", "action"],
        serial: None,
    },
    NacosTable {
        name: "roles",
        signature: &["username", "role"],
        key: &["username", "role"],
        serial: None,
    },
];

/// Columns whose values are imported and must therefore be known exactly.
pub const IMPORTED_COLUMNS: [&str; 25] = [
    "action",
    "app_name",
    "beta_ips",
    "c_desc",
    "c_schema",
    "c_use",
    "content",
    "data_id",
    "effect",
    "enabled",
    "encrypted_data_key",
    "gray_name",
    "gray_rule",
    "group_id",
    "password",
    "publish_type",
    "resource",
    "role",
    "tag_id",
    "tag_name",
    "tenant_desc",
    "tenant_id",
    "tenant_name",
    "type",
    "username",
];

/// The columns of Nacos's schema that are not imported.
pub(super) const OTHER_COLUMNS: [&str; 12] = [
    "create_source",
    "ext_info",
    "gmt_create",
    "gmt_modified",
    "id",
    "kp",
    "md5",
    "nid",
    "op_type",
    "src_ip",
    "src_user",
    "tag_type",
];

impl NacosTable {
    pub(crate) fn named(name: &[u8]) -> Option<&'static Self> {
        TABLES.iter().find(|table| table.name.as_bytes().eq_ignore_ascii_case(name))
    }

    /// Returns whether other applications are likely to have a table of the same name.
    pub(crate) fn has_common_name(&self) -> bool {
        self.serial.is_none()
    }
}

/// The Nacos data of one file.
#[derive(Debug, Default)]
pub struct Dump {
    pub tables: BTreeMap<&'static NacosTable, TableData>,
    /// The other tables to which the file adds rows.
    pub skipped: BTreeSet<String>,
    pub warnings: Vec<String>,
    /// The closing comment of the dump tool, if the file has that tool's header but is truncated.
    pub missing_footer: Option<&'static str>,
}

/// The final state of one table.
#[derive(Debug, Default)]
pub struct TableData {
    pub rows: Vec<SqlRow>,
    /// The line of the first statement that changes or deletes rows of a table that this file did
    /// not create. In a database, it would also affect rows loaded from other files.
    pub modified_at: Option<usize>,
}

/// A row and the line that last wrote it.
#[derive(Debug, PartialEq, Eq)]
pub struct SqlRow {
    pub line: usize,
    /// Values by lowercase column name. NULL values are absent.
    pub values: BTreeMap<String, String>,
}

impl SqlRow {
    /// Returns the value of a column, or an empty string for NULL.
    pub fn get(&self, column: &str) -> &str {
        self.values.get(column).map_or("", String::as_str)
    }

    /// Returns whether the row's `md5` column is the MD5 of the `content` argument.
    pub fn is_digest_of(&self, content: &str) -> bool {
        Md5::compute(content.as_bytes())
            .to_hex()
            .eq_ignore_ascii_case(self.get("md5").trim().as_bytes())
    }

    /// Compares the `md5` column with the content. Returns `None` if the row has no MD5.
    pub fn md5_matches(&self) -> Option<bool> {
        (!self.get("md5").is_empty()).then(|| self.is_digest_of(self.get("content")))
    }
}

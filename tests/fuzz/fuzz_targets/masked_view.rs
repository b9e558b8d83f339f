//! Fuzzes the masked view of configs, and the parsers that it uses.

#![no_main]
#![allow(dead_code, unfulfilled_lint_expectations, reason = "the server uses the rest")]

use libfuzzer_sys::fuzz_target;

// The modules have the same paths as in the server, because they import each other.
#[path = "../../../crates/server/src/codec"]
mod codec {
    pub(crate) mod bounded_json;
    pub(crate) mod glob;
    pub(crate) mod line_column;
    pub(crate) mod properties;
    pub(crate) mod yaml_cost;
}

#[path = "../../../crates/server/src/domain"]
mod domain {
    pub(crate) mod config {
        pub(crate) mod masking {
            mod rules;
            pub(crate) mod view;
        }

        pub(crate) mod validation {
            mod redaction;
            pub(crate) mod syntax;
            mod toml_cost;
        }
    }
}

fuzz_target!(|bytes: &[u8]| domain::config::masking::view::fuzz(bytes));

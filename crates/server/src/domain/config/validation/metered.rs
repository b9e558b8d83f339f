//! A view of JSON values that stops the schema validator when it has used its budget.
//!
//! The validator has no limits and cannot be canceled, but it reads a document only through these
//! traits. Each access is charged to the thread's budget. The access that exhausts it unwinds to
//! [`within`], which does not invoke the panic hook.

use std::borrow::Cow;
use std::cell::RefCell;
use std::hash::{BuildHasher, RandomState};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::Duration;

use jsonschema::JsonType;
use jsonschema::json::{Array, Json, Node, NodeIdentity, Object, SerdeJson, cmp};
use serde_json::{Map, Number, Value};

use crate::platform::cpu_timer::CpuTimer;

#[cfg(not(panic = "unwind"))]
compile_error!("the limits on schema validation require panic = \"unwind\"");

/// Half of a blocking thread's stack.
const MAX_STACK_BYTES: usize = 1 << 20;
/// The length of text that counts as one step.
const STEP_BYTES: usize = 16;
/// The number of steps after which the clock is read.
const CLOCK_STEPS: usize = 64;
/// Maximum length of a string or array that an error keeps.
const MAX_REPORTED_LENGTH: usize = 256;

/// The limit that stopped a validation.
#[derive(Debug, Clone, Copy, thiserror::Error)]
pub(super) enum ValidationLimit {
    #[error("schema validation exceeds the limit of {0} steps")]
    Steps(usize),
    #[error("schema validation exceeds the limit of {} seconds", .0.as_secs())]
    Time(Duration),
    #[error("schema validation exceeds the limit of {} MiB of stack", MAX_STACK_BYTES >> 20)]
    Stack,
    #[error("a string exceeds the limit of {0} bytes for the patterns of this schema")]
    Text(usize),
    #[error("too many schema violations to describe")]
    Errors,
}

/// The work that validating one config against all of its schemas may take.
#[derive(Clone, Copy)]
pub(super) struct ValidationBudget {
    steps: usize,
    max_steps: usize,
    /// Steps do not cover the parts of a schema that never read the document, so time does.
    timer: CpuTimer,
    max_time: Duration,
    /// The number of results that the validator may still cache.
    cacheable: usize,
    stack_base: usize,
    pub(super) max_text_bytes: usize,
    /// The memory left for errors, and the most that one error takes.
    pub(super) error_memory: usize,
    pub(super) error_bytes: usize,
}

impl ValidationBudget {
    pub(super) fn new(max_steps: usize, max_time: Duration) -> Self {
        Self {
            steps: 0,
            max_steps,
            timer: CpuTimer::start(),
            max_time,
            cacheable: max_steps / 32,
            stack_base: 0,
            max_text_bytes: usize::MAX,
            error_memory: 0,
            error_bytes: 0,
        }
    }

    fn stack_bytes(&self) -> usize {
        self.stack_base.abs_diff(stack_address())
    }
}

thread_local! {
    static BUDGET: RefCell<Option<ValidationBudget>> = const { RefCell::new(None) };
}

/// Runs a validator of [`MeteredJson`], and charges its work to `budget`.
pub(super) fn within<T>(
    budget: &mut ValidationBudget,
    validate: impl FnOnce() -> T,
) -> Result<T, ValidationLimit> {
    BUDGET.set(Some(ValidationBudget { stack_base: stack_address(), ..*budget }));
    // The validator keeps the state of a call on the stack, so it stays usable after unwinding.
    let result = catch_unwind(AssertUnwindSafe(|| {
        charge(CLOCK_STEPS);
        validate()
    }));
    *budget = BUDGET.take().unwrap_or(*budget);
    result.map_err(|cause| *cause.downcast().unwrap_or_else(|panic| resume_unwind(panic)))
}

fn stack_address() -> usize {
    let local = 0_u8;
    std::ptr::from_ref(std::hint::black_box(&local)).addr()
}

fn with_budget<T: Default>(change: impl FnOnce(&mut ValidationBudget) -> T) -> T {
    BUDGET.with_borrow_mut(|budget| budget.as_mut().map(change).unwrap_or_default())
}

fn stop(limit: ValidationLimit) -> ! {
    resume_unwind(Box::new(limit))
}

fn charge(steps: usize) {
    with_budget(|budget| {
        let is_clock_due = budget.steps % CLOCK_STEPS + steps >= CLOCK_STEPS;
        budget.steps += steps;
        if budget.steps > budget.max_steps {
            stop(ValidationLimit::Steps(budget.max_steps));
        }
        if budget.stack_bytes() > MAX_STACK_BYTES {
            stop(ValidationLimit::Stack);
        }
        if is_clock_due && budget.timer.exceeds(budget.max_time) {
            stop(ValidationLimit::Time(budget.max_time));
        }
    });
}

/// Charges for text that may be matched against a pattern. A match cannot be stopped.
fn charge_text(text: &str) {
    with_budget(|budget| {
        if text.len() > budget.max_text_bytes {
            stop(ValidationLimit::Text(budget.max_text_bytes));
        }
    });
    charge(1 + text.len() / STEP_BYTES);
}

/// The representation of documents for a validator that runs [`within`] a budget.
pub(super) struct MeteredJson;

/// A value, object or array of [`MeteredJson`].
#[derive(Clone, Copy)]
pub(super) struct Metered<T>(pub(super) T);

impl<T: Copy> Metered<T> {
    fn read(&self) -> T {
        charge(1);
        self.0
    }
}

impl Json for MeteredJson {
    type Node<'a> = Metered<&'a Value>;
    type PreparedKey = String;
    type StringBuffer = ();

    const ACYCLIC: bool = true;
    const KEYS_PER_LOOKUP: usize = SerdeJson::KEYS_PER_LOOKUP;

    fn prepare_key(key: &str) -> String {
        key.to_owned()
    }

    fn with_string_node<T>((): &mut (), text: &str, f: impl FnOnce(Self::Node<'_>) -> T) -> T {
        f(Metered(&Value::from(text)))
    }
}

impl<'a> Node<'a, MeteredJson> for Metered<&'a Value> {
    type Array = Metered<&'a [Value]>;
    type Number = &'a Number;
    type Object = Metered<&'a Map<String, Value>>;

    fn as_object(&self) -> Option<Self::Object> {
        Value::as_object(self.read()).map(Metered)
    }

    fn as_array(&self) -> Option<Self::Array> {
        Value::as_array(self.read()).map(|items| Metered(items.as_slice()))
    }

    fn as_string(&self) -> Option<Cow<'a, str>> {
        self.read().as_str().inspect(|text| charge_text(text)).map(Cow::Borrowed)
    }

    fn string_length(&self) -> Option<u64> {
        let text = self.read().as_str()?;
        charge(text.len() / STEP_BYTES);
        Some(text.chars().count() as u64)
    }

    fn as_number(&self) -> Option<&'a Number> {
        Value::as_number(self.read())
    }

    fn as_boolean(&self) -> Option<bool> {
        self.read().as_bool()
    }

    fn is_null(&self) -> bool {
        Value::is_null(self.read())
    }

    fn json_type(&self) -> JsonType {
        Node::<SerdeJson>::json_type(&self.read())
    }

    fn equals_value(&self, expected: &Value) -> bool {
        cmp::equal(self.read(), expected)
    }

    /// Charges for an error, and returns the part of the value that its masked message can need: a
    /// property name or the length of an array. Nested errors would copy the whole value.
    fn to_value(&self) -> Cow<'a, Value> {
        let (reported, bytes) = match self.read() {
            Value::String(text) => {
                (text.chars().take(MAX_REPORTED_LENGTH).collect::<String>().into(), 0)
            }
            Value::Array(items) if items.len() <= MAX_REPORTED_LENGTH => {
                (vec![Value::Null; items.len()].into(), size_of_val(items.as_slice()))
            }
            // An error can list all names.
            Value::Object(fields) => {
                (Value::Null, fields.keys().map(|name| name.len() + size_of::<String>()).sum())
            }
            Value::Array(_) | Value::Null | Value::Bool(_) | Value::Number(_) => (Value::Null, 0),
        };
        with_budget(|budget| {
            // The error's path through the schema grows with the depth of the stack.
            let bytes = bytes + budget.error_bytes + budget.stack_bytes() / 16;
            let left = budget.error_memory.checked_sub(bytes);
            budget.error_memory = left.unwrap_or_else(|| stop(ValidationLimit::Errors));
        });
        Cow::Owned(reported)
    }

    fn identity(&self) -> Option<NodeIdentity> {
        Node::<SerdeJson>::identity(&self.read())
    }

    /// Returns the key under which a result is cached, until the cache is full.
    fn container_identity(&self) -> Option<NodeIdentity> {
        let identity = Node::<SerdeJson>::container_identity(&self.0)?;
        with_budget(|budget| {
            budget.cacheable = budget.cacheable.checked_sub(1)?;
            Some(identity)
        })
    }
}

type MeterMember<'a> = fn((&'a String, &'a Value)) -> (&'a str, Metered<&'a Value>);

impl<'a> Object<'a, MeteredJson> for Metered<&'a Map<String, Value>> {
    type MemberName = &'a str;
    type MembersIter = std::iter::Map<serde_json::map::Iter<'a>, MeterMember<'a>>;
    type Node = Metered<&'a Value>;

    fn len(&self) -> usize {
        Map::len(self.0)
    }

    fn get(&self, key: &String) -> Option<Self::Node> {
        Map::get(self.read(), key).map(Metered)
    }

    fn members(&self) -> Self::MembersIter {
        self.0.iter().map(|(name, value)| {
            charge_text(name);
            (name.as_str(), Metered(value))
        })
    }
}

impl<'a> Array<'a, MeteredJson> for Metered<&'a [Value]> {
    type ElementsIter = std::iter::Map<std::slice::Iter<'a, Value>, fn(&'a Value) -> Self::Node>;
    type Node = Metered<&'a Value>;

    fn len(&self) -> usize {
        <[Value]>::len(self.0)
    }

    fn elements(&self) -> Self::ElementsIter {
        self.0.iter().map(|item| {
            charge(1);
            Metered(item)
        })
    }

    /// Replaces the library's check, which is quadratic for arrays that differ only in nesting.
    fn is_unique(&self) -> bool {
        let state = RandomState::new();
        let mut items: Vec<_> = self.0.iter().map(|item| (hash(&state, item), item)).collect();
        items.sort_unstable_by_key(|(hash, _)| *hash);
        items.chunk_by(|a, b| a.0 == b.0).all(|alike| {
            alike.iter().enumerate().all(|(index, (_, item))| {
                alike.iter().take(index).all(|(_, other)| !Metered(*item).equals_value(other))
            })
        })
    }
}

/// Hashes a value so that values that JSON Schema considers equal have the same hash.
fn hash(state: &RandomState, value: &Value) -> u64 {
    charge(1 + value.as_str().map_or(0, str::len) / STEP_BYTES);
    match value {
        Value::Null | Value::Bool(_) | Value::String(_) => state.hash_one(value),
        // Adding zero turns -0 into 0.
        Value::Number(number) => state.hash_one(number.as_f64().map(|it| (it + 0.0).to_bits())),
        Value::Array(items) => {
            items.iter().fold(0, |all, item| state.hash_one((all, hash(state, item))))
        }
        Value::Object(fields) => {
            fields.iter().fold(1, |all, (name, it)| all ^ state.hash_one((name, hash(state, it))))
        }
    }
}

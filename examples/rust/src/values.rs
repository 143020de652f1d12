//! A set of JSON values that remembers their order.

use std::collections::HashSet;

use serde_json::Value;

/// The values that a node knows, each once. The course's samples list them in the order of their
/// arrival, which a `HashSet` alone would forget.
#[derive(Default)]
pub struct Values {
    known: HashSet<Value>,
    in_order: Vec<Value>,
}

impl Values {
    /// Adds a value, and returns whether the value is new.
    pub fn insert(&mut self, value: &Value) -> bool {
        let is_new = !self.known.contains(value);
        if is_new {
            self.known.insert(value.clone());
            self.in_order.push(value.clone());
        }
        is_new
    }

    /// Returns a copy of all values, for a message.
    pub fn to_vec(&self) -> Vec<Value> {
        self.in_order.clone()
    }

    /// The number of values.
    pub fn len(&self) -> usize {
        self.in_order.len()
    }

    /// Whether there are no values.
    pub fn is_empty(&self) -> bool {
        self.in_order.is_empty()
    }
}

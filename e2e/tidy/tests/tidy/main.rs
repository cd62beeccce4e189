//! Tests of the rules, and of this repository against them.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod broken_rules;
mod repository;

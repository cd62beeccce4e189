//! Tests of the data tree. The tests of its memory use need a process of their own.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod support;

mod cost;
mod directories;
mod golden;
mod initial;
mod model;
mod scripts;
mod sequence;
mod size;
mod snapshot;

mod charset;
mod vulnerabilities;

//! Tests of the encoding of every record.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod table;

mod golden;
mod round_trip;

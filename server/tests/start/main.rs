//! The program, started as people start it.

#![allow(clippy::unwrap_used)]

mod stage;

mod damage;
mod limits;
mod ports;

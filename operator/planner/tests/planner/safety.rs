//! Tests the rules that allow a step: the gate, the majority, earlier failures and ownership.

mod majority;
mod outcome;
mod ownership;

mod gate;

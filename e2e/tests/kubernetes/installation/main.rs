//! Installation tests on the lab: the commands of the Kubernetes quick start, the chart's notes and
//! values, several Helm releases in one cluster, and installation by a namespace admin.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod common;

mod quick_start;
mod releases;
mod teams;
mod values;

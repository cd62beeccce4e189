//! Tests the decisions about archivers, `ZabBackup` and `ZabBackupSchedule`.

#![allow(clippy::unwrap_used, reason = "tests may panic")]

mod fixture;

mod archiver;
mod backup;
mod pods;
mod rules;
mod schedule;

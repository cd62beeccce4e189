//! The decisions about backups: the archiver of an ensemble, `ZabBackup` and `ZabBackupSchedule`.
//!
//! None of them affects a server, and none deletes anything in a store. Only the archiver does
//! that, according to `spec.backup.retention`.

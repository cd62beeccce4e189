//! Tests how an ensemble starts: its id, and restores from a volume or a backup.

mod ensemble_id;
mod from_volume;
mod jobs;

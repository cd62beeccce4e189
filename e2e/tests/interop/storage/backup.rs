//! Backups and restores of whole ensembles, with a real S3 server.

mod archive;

mod hung;
mod s3;

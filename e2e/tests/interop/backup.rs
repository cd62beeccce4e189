//! zab-server and Apache ZooKeeper start from what `zab restore` reads from a real S3 server.

mod archive;

mod s3;

//! What administrators use: commands, metrics, logs, the status page, `zab ui`, `zab diff` and
//! `zkCli.sh`.

mod admin_server;
mod browser;

mod diff;
mod four_letter_words;
mod http_endpoints;
mod logrotate;
mod metrics;
mod status;
mod status_page;
mod ui;
mod zkcli;

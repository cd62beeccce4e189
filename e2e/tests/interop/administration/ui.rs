//! `zab ui` in headless Chromium, on real servers. Each test covers several features, because the
//! browser takes seconds to start.

mod api_server;
mod page;

mod applications;

mod changes;
mod kubectl;
mod older_servers;
mod reading;
mod real_trees;
mod warnings;
mod writing;

//! `zab proxy` before real servers.

mod proxy_process;

mod proxy;
mod proxy_pauses;
mod proxy_silence;

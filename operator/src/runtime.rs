//! What the controllers of ensembles, users and backups run on: watches, the inventory cache, and
//! the limits on reconciles and writes.

mod compressed;
pub mod reconcile_limiter;
pub mod write_window;

pub mod inventory_cache;

pub mod watches;

pub mod secondary;

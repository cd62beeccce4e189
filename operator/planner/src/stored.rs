//! The formats of the state that the operator stores in ConfigMaps and annotations. Every later
//! release must read them.

pub mod format1;
pub mod from_backup_json;
pub mod members_json;
pub mod sites_json;

//! Real client libraries against zab-server: Curator, kazoo, ClickHouse and older Java clients.

mod clickhouse;
mod curator;
mod error_codes;
mod kazoo;
mod test_fixtures;

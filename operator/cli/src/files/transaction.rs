//! The text and JSON forms of a transaction.

use jute::txn::{LogPayload, Txn};
use jute::{ErrorCode, OpCode};
use serde_json::{Value, json};

use super::format::{self, Fields};
use crate::data::stat_text;

/// Returns one line, or one for each operation of a multi. Every line starts with the zxid, so that
/// it can be understood in the output of `grep`.
pub(crate) fn lines(payload: &LogPayload<'_>, with_data: bool) -> Vec<String> {
    let head = header(payload);
    let line = |op, txn| operation(op, txn, with_data).text;
    match &payload.txn {
        Txn::Multi(members) if !members.is_empty() => {
            let name = if payload.txn.is_failed() { "failedMulti" } else { "multi" };
            let (head, count) = (head.line(), members.len());
            let numbered = (1..).zip(members);
            numbered
                .map(|(nth, it)| format!("{head} {name} {nth}/{count}{}", line(it.op, &it.txn)))
                .collect()
        }
        txn => vec![format!("{}{}", head.line(), line(payload.header.op, txn))],
    }
}

pub(crate) fn json(payload: &LogPayload<'_>, with_data: bool) -> Value {
    let mut object = header(payload).json;
    object.extend(operation(payload.header.op, &payload.txn, with_data).json);
    object.insert("cxid".to_owned(), json!(payload.header.cxid));
    object.insert("failed".to_owned(), json!(payload.txn.is_failed()));
    object.insert("digest".to_owned(), json!(payload.digest.map(|it| format::id(it.digest))));
    if let Txn::Multi(members) = &payload.txn {
        let members = members.iter().map(|it| operation(it.op, &it.txn, with_data).json);
        object.insert("operations".to_owned(), members.collect());
    }
    object.into()
}

/// Whether the transaction names a path that matches.
pub(crate) fn has_path(txn: &Txn<'_>, matches: &impl Fn(&str) -> bool) -> bool {
    match txn {
        Txn::Multi(members) => members.iter().any(|member| has_path(&member.txn, matches)),
        Txn::CloseSession { paths } => paths.iter().flatten().any(|path| matches(path)),
        _ => path(txn).is_some_and(matches),
    }
}

fn path<'a>(txn: &Txn<'a>) -> Option<&'a str> {
    match txn {
        Txn::Create(txn) => Some(txn.path),
        Txn::CreateTtl(txn) => Some(txn.path),
        Txn::CreateContainer(txn) => Some(txn.path),
        Txn::Delete(txn) => Some(txn.path),
        Txn::SetData(txn) => Some(txn.path),
        Txn::SetAcl(txn) => Some(txn.path),
        Txn::Check(txn) => Some(txn.path),
        Txn::CreateSession { .. }
        | Txn::CloseSession { .. }
        | Txn::Error { .. }
        | Txn::Multi(_) => None,
    }
}

fn header(payload: &LogPayload<'_>) -> Fields {
    let mut fields = Fields::default();
    fields.add_bare("zxid", &format::id(payload.header.zxid));
    fields.add_bare("time", &stat_text::time(payload.header.time_ms));
    fields.add("session", format::id(payload.header.client_id));
    fields
}

fn operation(op: OpCode, txn: &Txn<'_>, with_data: bool) -> Fields {
    let mut fields = Fields::default();
    let mut name = op.name().to_owned();
    name[..1].make_ascii_lowercase();
    fields.add_bare("operation", &name);
    if let Some(path) = path(txn) {
        fields.add_bare("path", path);
    }
    match txn {
        Txn::Create(txn) => {
            fields.add("ephemeral", txn.ephemeral);
            fields.add_acl(&format::owned(&txn.acl));
            fields.add_data(txn.data, with_data);
        }
        Txn::CreateTtl(txn) => {
            fields.add("ttlMs", txn.ttl_ms);
            fields.add_acl(&format::owned(&txn.acl));
            fields.add_data(txn.data, with_data);
        }
        Txn::CreateContainer(txn) => {
            fields.add_acl(&format::owned(&txn.acl));
            fields.add_data(txn.data, with_data);
        }
        Txn::SetData(txn) => {
            fields.add("dataVersion", txn.version);
            fields.add_data(txn.data, with_data);
        }
        Txn::SetAcl(txn) => {
            fields.add("aclVersion", txn.version);
            fields.add_acl(&format::owned(&txn.acl));
        }
        Txn::Check(txn) => fields.add("dataVersion", txn.version),
        Txn::CreateSession { timeout_ms } => fields.add("timeoutMs", *timeout_ms),
        Txn::CloseSession { paths: Some(paths) } => fields.add("deleted", json!(paths)),
        Txn::Error { code } => {
            let known = ErrorCode::from_code(*code).map(|code| code.name().to_owned());
            fields.add("error", known.unwrap_or_else(|| code.to_string()));
        }
        Txn::Delete(_) | Txn::CloseSession { paths: None } | Txn::Multi(_) => {}
    }
    fields
}

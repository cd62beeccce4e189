//! The model's representation of a transaction, as a list of steps.

use std::sync::Arc;

use jute::txn::{MultiMember, Txn, TxnHeader};

use super::znode::{AclEntries, AclEntry, Owner};

/// One operation of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Create {
        path: String,
        data: Option<Arc<[u8]>>,
        acl: AclEntries,
        owner: Owner,
        /// The number of children ever created under the parent, including this one.
        children_created: i32,
    },
    Delete {
        path: String,
    },
    SetData {
        path: String,
        data: Option<Arc<[u8]>>,
        /// The new data version.
        version: i32,
    },
    SetAcl {
        path: String,
        acl: AclEntries,
        /// The new ACL version.
        version: i32,
    },
    /// A version check in a multi. It changes nothing.
    Check {
        path: String,
        /// The znode's version plus one.
        version: i32,
    },
    OpenSession {
        timeout_ms: i32,
    },
    CloseSession {
        /// The session's ephemeral znodes, which are deleted with it.
        paths: Vec<String>,
    },
}

/// The result of a write: its steps, or the reason why it failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Done(Vec<Step>),
    /// The write failed with this error code.
    Refused(i32),
    /// A multi with `members` operations failed at index `at`, and changed nothing.
    FailedMulti {
        members: usize,
        at: usize,
        code: i32,
    },
}

impl Verdict {
    /// Returns the index of the operation that failed, and its error code.
    pub(super) fn error(&self) -> Option<(usize, i32)> {
        match *self {
            Self::Done(_) => None,
            Self::Refused(code) => Some((0, code)),
            Self::FailedMulti { at, code, .. } => Some((at, code)),
        }
    }

    /// Converts a logged transaction. Returns an error message if it is malformed.
    pub(super) fn of(header: &TxnHeader, txn: &Txn<'_>) -> Result<Self, String> {
        match txn {
            Txn::Error { code } => Ok(Self::Refused(*code)),
            Txn::Multi(members) => of_multi(header, members),
            txn => Ok(Self::Done(vec![step(header, txn)?])),
        }
    }
}

/// Converts a multi. Either all operations succeeded, or all are errors: 0 before the failed
/// operation and -2 after it.
fn of_multi(header: &TxnHeader, members: &[MultiMember<'_>]) -> Result<Verdict, String> {
    let code = |member: &MultiMember<'_>| match member.txn {
        Txn::Error { code } => Some(code),
        _ => None,
    };
    let codes: Vec<_> = members.iter().map(code).collect();
    let Some(at) = codes.iter().position(|code| !matches!(code, None | Some(0))) else {
        if codes.iter().any(Option::is_some) {
            return Err("a multi has an error with code 0 but no failed operation".to_owned());
        }
        let steps: Result<_, _> = members.iter().map(|member| step(header, &member.txn)).collect();
        return Ok(Verdict::Done(steps?));
    };
    let fits = |(index, code): (usize, &Option<i32>)| match index.cmp(&at) {
        std::cmp::Ordering::Less => *code == Some(0),
        std::cmp::Ordering::Equal => true,
        std::cmp::Ordering::Greater => *code == Some(-2),
    };
    if !codes.iter().enumerate().all(fits) {
        return Err(format!("a failed multi has the invalid error codes {codes:?}"));
    }
    Ok(Verdict::FailedMulti { members: members.len(), at, code: codes[at].unwrap_or_default() })
}

fn step(header: &TxnHeader, txn: &Txn<'_>) -> Result<Step, String> {
    let acl = |acl: &[jute::data::Acl<'_>]| acl.iter().map(AclEntry::from).collect();
    Ok(match txn {
        Txn::Create(it) => Step::Create {
            path: it.path.to_owned(),
            data: it.data.map(Arc::from),
            acl: acl(&it.acl),
            owner: if it.ephemeral { Owner::Session(header.client_id) } else { Owner::Persistent },
            children_created: it.parent_cversion,
        },
        Txn::CreateContainer(it) => Step::Create {
            path: it.path.to_owned(),
            data: it.data.map(Arc::from),
            acl: acl(&it.acl),
            owner: Owner::Container,
            children_created: it.parent_cversion,
        },
        Txn::CreateTtl(it) => Step::Create {
            path: it.path.to_owned(),
            data: it.data.map(Arc::from),
            acl: acl(&it.acl),
            owner: Owner::Ttl(it.ttl_ms),
            children_created: it.parent_cversion,
        },
        Txn::Delete(it) => Step::Delete { path: it.path.to_owned() },
        Txn::SetData(it) => Step::SetData {
            path: it.path.to_owned(),
            data: it.data.map(Arc::from),
            version: it.version,
        },
        Txn::SetAcl(it) => {
            Step::SetAcl { path: it.path.to_owned(), acl: acl(&it.acl), version: it.version }
        }
        Txn::Check(it) => Step::Check { path: it.path.to_owned(), version: it.version },
        Txn::CreateSession { timeout_ms } => Step::OpenSession { timeout_ms: *timeout_ms },
        Txn::CloseSession { paths } => Step::CloseSession {
            paths: paths.iter().flatten().map(|path| (*path).to_owned()).collect(),
        },
        Txn::Error { .. } | Txn::Multi(_) => {
            return Err(format!(
                "no simulated client sends a request that results in {:?}",
                header.op
            ));
        }
    })
}

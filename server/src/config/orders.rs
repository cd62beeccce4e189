//! What an operator tells single servers when they start: `# operator: fenced=2 anew=3`.
//!
//! The line stands in the file of the members, the one file that changes without a restart of all.
//! It is a comment, because Apache ZooKeeper refuses a key there that it does not know.

use std::path::Path;

use membership::{EXPECTED_ID, parse_id};
use zab::ServerId;

use super::error::{Error, Place};

/// How the line begins.
const BEGINNING: &str = "# operator:";

/// See the module.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Orders {
    /// This server leaves its data alone and takes no part.
    pub fenced: Option<ServerId>,
    /// This server begins empty, if the data that it finds are another one's.
    pub anew: Option<ServerId>,
}

impl Orders {
    /// Those in `content`, the file at `path`; none where no operator has written it.
    pub(super) fn find(path: &Path, content: &[u8]) -> Result<Option<Self>, Error> {
        let text = String::from_utf8_lossy(content);
        let Some(line) = text.lines().find_map(|line| line.strip_prefix(BEGINNING)) else {
            return Ok(None);
        };
        // What a newer operator adds must keep no server from starting.
        let order = |key: &str| {
            let value = line.split_whitespace().find_map(|word| word.strip_prefix(key))?;
            Some(parse_id(value).ok_or_else(|| {
                let problem = format!("{BEGINNING} {key}: expected {EXPECTED_ID}, found {value:?}");
                Error::new(Place::File(path.to_owned()), problem)
            }))
        };
        Ok(Some(Self { fenced: order("fenced=").transpose()?, anew: order("anew=").transpose()? }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn orders_that_are_not_known_are_passed_over_and_those_that_name_nobody_refused() {
        let find = |text: &str| Orders::find(Path::new("members"), text.as_bytes());
        assert_eq!(find("# fenced=2\n").unwrap(), None);
        let fenced = Orders { fenced: Some(ServerId(2)), anew: None };
        assert_eq!(find("version=1\n# operator: later=x fenced=2\n").unwrap(), Some(fenced));
        let refused = find("# operator: anew=two").unwrap_err().to_string();
        assert!(refused.contains("anew=: expected a server id"), "{refused}");
    }
}

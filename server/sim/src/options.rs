//! How a seed is run.

use crate::ability::Ability;
use crate::planted::Planted;
use crate::profile::Fault;
use crate::trace::Show;

/// See the module.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The trace.
    pub show: Show,
    /// A fault of the protocol to look for.
    pub planted: Option<Planted>,
    /// What clients do not do.
    pub without: Option<Ability>,
    /// What does not happen to hosts, disks and links.
    pub without_faults: &'static [Fault],
    /// Whether some servers run without `reconfigEnabled` while the members change.
    pub mixes_reconfig: bool,
}

impl Options {
    /// What to type to see a seed with its trace.
    #[must_use]
    pub fn replay(&self, seed: u64) -> String {
        let is_fixed = self.without == Some(Ability::Reconfigure);
        let fixed = if is_fixed { " --fixed-members" } else { "" };
        let mixed = if self.mixes_reconfig { " --mixed-reconfig" } else { "" };
        let planted = self.planted.map(|it| format!(" --planted {it:?}")).unwrap_or_default();
        format!("make sim SEED='{seed}{fixed}{mixed}{planted}'")
    }
}

impl Default for Options {
    fn default() -> Self {
        Self {
            show: Show::Nothing,
            planted: None,
            without: None,
            without_faults: &[],
            mixes_reconfig: false,
        }
    }
}

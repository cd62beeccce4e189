//! Tests ensembles that span several Kubernetes clusters.

pub(crate) mod multi_site;

mod site_faults;

//! The operator and its ensembles on the lab's Kubernetes cluster.

mod pod_logs;

pub mod evidence;

pub mod lab;

pub mod api_proxy;
pub mod registry;
pub mod webhook;
pub mod zookeeper;

pub mod operator;
pub mod rolling;

pub mod fixture;

//! Stores a value as compressed JSON, for what the operator keeps between reconciles.
//!
//! A parsed Kubernetes object takes about eight times the memory of its text, because each of its
//! many small maps allocates room for eleven entries.

use std::marker::PhantomData;

use k8s_openapi::serde::Serialize;
use k8s_openapi::serde::de::DeserializeOwned;
use snap::raw::{Decoder, Encoder};

/// The compressed JSON of a value that is read back as a `T`.
#[derive(Clone, Debug)]
pub(crate) struct Compressed<T>(Box<[u8]>, PhantomData<T>);

impl<T: DeserializeOwned> Compressed<T> {
    pub(crate) fn new(value: &impl Serialize) -> Self {
        let text = serde_json::to_vec(value).expect("an object serializes to JSON");
        let bytes = Encoder::new().compress_vec(&text).expect("an object is smaller than 4 GiB");
        // Shrinking the oversized buffer in place would fragment the heap, so it is copied.
        Self(bytes.as_slice().into(), PhantomData)
    }

    pub(crate) fn parse(&self) -> serde_json::Result<T> {
        let text = Decoder::new().decompress_vec(&self.0).expect("the encoder's output is valid");
        serde_json::from_slice(&text)
    }
}

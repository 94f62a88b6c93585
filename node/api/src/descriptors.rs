//! The protobuf descriptors of the API, for the JSON gateway and the health service.

use std::sync::LazyLock;

use prost_reflect::DescriptorPool;
use proto::DESCRIBED;

/// All messages and services of the API.
pub(crate) static DESCRIPTOR_POOL: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(DESCRIBED).expect("the descriptors were generated at build time"));

//! The protobuf descriptors of the API, for the JSON gateway and the health service.

use std::sync::LazyLock;

use prost_reflect::DescriptorPool;
use proto::FILE_DESCRIPTOR_SET;

/// All messages and services of the API.
pub(crate) static DESCRIPTOR_POOL: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(FILE_DESCRIPTOR_SET).expect("the descriptors were generated at build time")
});

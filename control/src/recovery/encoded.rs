//! Serializes types of the core, which does not depend on serde. For use with `#[serde(with = "encoded")]`.

use std::collections::BTreeMap;

use paxos::{Configurations, DiskWatermark, JournalEntry, MemberId, Slot};
use quorum::{Incarnation, NodeId};
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A type with a serializable representation.
pub(super) trait Encoded: Sized {
    type Raw: Serialize + DeserializeOwned;

    fn to_raw(&self) -> Self::Raw;

    fn from_raw(raw: Self::Raw) -> Option<Self>;
}

pub(super) fn serialize<T: Encoded, S: Serializer>(value: &T, serializer: S) -> Result<S::Ok, S::Error> {
    value.to_raw().serialize(serializer)
}

pub(super) fn deserialize<'de, T: Encoded, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
    T::from_raw(T::Raw::deserialize(deserializer)?).ok_or_else(|| D::Error::custom("invalid encoding of log data"))
}

impl<T: Encoded> Encoded for Option<T> {
    type Raw = Option<T::Raw>;

    fn to_raw(&self) -> Self::Raw {
        self.as_ref().map(T::to_raw)
    }

    fn from_raw(raw: Self::Raw) -> Option<Self> {
        match raw {
            Some(raw) => T::from_raw(raw).map(Some),
            None => Some(None),
        }
    }
}

impl Encoded for Slot {
    type Raw = u64;

    fn to_raw(&self) -> u64 {
        self.0
    }

    fn from_raw(raw: u64) -> Option<Slot> {
        Some(Slot(raw))
    }
}

impl Encoded for MemberId {
    type Raw = (NodeId, Incarnation);

    fn to_raw(&self) -> Self::Raw {
        (self.node, self.incarnation)
    }

    fn from_raw((node, incarnation): Self::Raw) -> Option<MemberId> {
        Some(MemberId { node, incarnation })
    }
}

impl Encoded for Configurations {
    type Raw = Vec<u8>;

    fn to_raw(&self) -> Vec<u8> {
        self.encode().into()
    }

    fn from_raw(raw: Vec<u8>) -> Option<Configurations> {
        Configurations::decode(raw.into()).ok()
    }
}

impl Encoded for Vec<(MemberId, DiskWatermark)> {
    type Raw = Vec<u8>;

    fn to_raw(&self) -> Vec<u8> {
        DiskWatermark::encode_all(self).into()
    }

    fn from_raw(raw: Vec<u8>) -> Option<Self> {
        DiskWatermark::decode_all(raw.into()).ok()
    }
}

impl<T: Encoded> Encoded for BTreeMap<u64, T> {
    type Raw = Vec<(u64, T::Raw)>;

    fn to_raw(&self) -> Self::Raw {
        self.iter().map(|(key, value)| (*key, value.to_raw())).collect()
    }

    fn from_raw(raw: Self::Raw) -> Option<Self> {
        let decode = |(key, value)| Some((key, T::from_raw(value)?));
        raw.into_iter().map(decode).collect()
    }
}

impl Encoded for BTreeMap<Slot, JournalEntry> {
    type Raw = Vec<(u64, Vec<u8>)>;

    fn to_raw(&self) -> Self::Raw {
        self.iter()
            .map(|(slot, entry)| (slot.0, entry.encode().into()))
            .collect()
    }

    fn from_raw(raw: Self::Raw) -> Option<Self> {
        let decode = |(slot, bytes): (u64, Vec<u8>)| Some((Slot(slot), JournalEntry::decode(bytes.into()).ok()?));
        raw.into_iter().map(decode).collect()
    }
}

//! Restores from encrypted archives.

use backup::encryption::{Identities, KeyPair};

use super::keyspace::{Keyspace, history_id, local_reader};
use crate::*;

impl Keyspace {
    fn encrypt_to(&mut self, key: &KeyPair) {
        let bucket = self
            .reader
            .bucket()
            .clone()
            .with_recipients(key.recipient.parse().unwrap());
        self.history = History::new(bucket, history_id());
    }

    fn decrypt_with(&mut self, keys: &[&KeyPair]) {
        let mut identities = Identities::default();
        keys.iter().for_each(|key| identities.add(&key.identity_file).unwrap());
        let bucket = local_reader(self.dir.path())
            .bucket()
            .clone()
            .with_identities(identities);
        self.reader = ArchiveReader::new(bucket).unwrap();
    }
}

#[test]
fn a_restore_needs_exactly_the_keys_of_the_objects_that_it_reads() {
    let (mut keyspace, old, new) = (Keyspace::new(), KeyPair::generate(), KeyPair::generate());
    keyspace.archive_base();
    keyspace.count_up(3);
    keyspace.archive(1, 1);
    keyspace.encrypt_to(&old);
    keyspace.archive(2, 2);
    keyspace.encrypt_to(&new);
    keyspace.archive(3, 3);
    assert_eq!(keyspace.content_at(Target::Revision(2)), ["k=1"]);
    for keys in [&[][..], &[&old], &[&new]] {
        keyspace.decrypt_with(keys);
        let error = keyspace.refusal(Target::Latest);
        assert!(matches!(error, RestoreError::Decrypt { .. }), "{error}");
    }
    keyspace.decrypt_with(&[&old, &new]);
    assert_eq!(keyspace.content_at(Target::Latest), ["k=3"]);
    keyspace.archive_base();
    keyspace.decrypt_with(&[&new]);
    assert_eq!(keyspace.content_at(Target::Revision(4)), ["k=3"]);
    let error = keyspace.refusal(Target::Revision(3));
    assert!(matches!(error, RestoreError::Decrypt { .. }), "{error}");
    assert_eq!(keyspace.content_at(Target::Latest), ["k=3"]);
}

#[test]
fn a_damaged_encrypted_object_is_avoided_if_others_have_its_slots() {
    let (mut keyspace, key) = (Keyspace::new(), KeyPair::generate());
    keyspace.decrypt_with(&[&key]);
    keyspace.encrypt_to(&key);
    keyspace.archive_base();
    keyspace.count_up(2);
    let truncate = |path| {
        let bytes = std::fs::read(&path).unwrap();
        std::fs::write(&path, &bytes[..bytes.len() - 1]).unwrap();
    };
    let segment = keyspace.archive(1, 2);
    truncate(keyspace.archive_base());
    assert_eq!(keyspace.content_at(Target::Latest), ["k=2"]);
    truncate(segment);
    let error = keyspace.refusal(Target::Latest);
    assert!(matches!(error, RestoreError::InvalidObject { .. }), "{error}");
}

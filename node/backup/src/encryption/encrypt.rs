//! Encrypts a stream piece by piece.

use std::cell::OnceCell;
use std::collections::HashSet;

use age::secrecy::ExposeSecret;
use age_core::format::{FileKey, Stanza};
use bytes::Bytes;
use settings::recipients::Recipients;

use super::RECIPIENTS_TAG;
use super::payload::PayloadWriter;

/// Produces one age file. Without recipients, it returns its input unchanged.
#[derive(Default)]
pub struct Encryptor {
    payload: Option<PayloadWriter>,
    /// The bytes that were not returned yet.
    output: Vec<u8>,
}

impl Encryptor {
    /// Begins a file with a new random key.
    #[must_use]
    pub fn new(recipients: &Recipients) -> Encryptor {
        if recipients.is_empty() {
            return Encryptor::default();
        }
        let listed = ListedRecipients {
            recipients,
            file_key: OnceCell::new(),
        };
        let header = age::Encryptor::with_recipients(std::iter::once(&listed as &dyn age::Recipient));
        let header = header.expect("the keys were checked when they were parsed");
        let mut output = Vec::new();
        drop(
            header
                .wrap_output(&mut output)
                .expect("writing to memory does not fail"),
        );
        let file_key = listed.file_key.get().expect("the header has the wrapped key");
        let nonce = output.last_chunk().expect("the nonce follows the header");
        let payload = Some(PayloadWriter::new(file_key.expose_secret(), nonce));
        Encryptor { payload, output }
    }

    /// Takes the next plaintext, and returns the next bytes of the file.
    #[must_use]
    pub fn update(&mut self, plaintext: Bytes) -> Bytes {
        let Some(payload) = &mut self.payload else {
            return plaintext;
        };
        payload.write(&plaintext, &mut self.output);
        std::mem::take(&mut self.output).into()
    }

    /// Returns the last bytes of the file.
    #[must_use]
    pub fn finish(mut self) -> Bytes {
        if let Some(payload) = self.payload {
            payload.finish(&mut self.output);
        }
        self.output.into()
    }
}

/// Writes the stanza with the key IDs, and then one for each key.
struct ListedRecipients<'r> {
    recipients: &'r Recipients,
    /// The key that `age` has generated.
    file_key: OnceCell<FileKey>,
}

impl age::Recipient for ListedRecipients<'_> {
    fn wrap_file_key(&self, file_key: &FileKey) -> Result<(Vec<Stanza>, HashSet<String>), age::EncryptError> {
        self.file_key
            .get_or_init(|| FileKey::init_with_mut(|copy| copy.copy_from_slice(file_key.expose_secret())));
        let mut stanzas = vec![Stanza {
            tag: RECIPIENTS_TAG.to_owned(),
            args: self.recipients.key_ids(),
            body: Vec::new(),
        }];
        let mut labels = HashSet::new();
        for key in self.recipients.keys() {
            let (wrapped, own_labels) = key.wrap_file_key(file_key)?;
            stanzas.extend(wrapped);
            labels.extend(own_labels);
        }
        Ok((stanzas, labels))
    }
}

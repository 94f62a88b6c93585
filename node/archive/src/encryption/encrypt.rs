//! Encrypts a stream piece by piece.

use std::collections::HashSet;
use std::io::{self, Write};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use age::stream::StreamWriter;
use age_core::format::{FileKey, Stanza};
use bytes::Bytes;
use settings::recipients::Recipients;

use super::RECIPIENTS_TAG;

const IN_MEMORY: &str = "writing to memory does not fail";

/// Produces one age file. Without recipients, it returns its input unchanged.
#[derive(Default)]
pub struct Encryptor {
    stream: Option<StreamWriter<SharedBuffer>>,
    output: SharedBuffer,
}

impl Encryptor {
    /// Begins a file with a new random key.
    #[must_use]
    pub fn new(recipients: &Recipients) -> Encryptor {
        let output = SharedBuffer::default();
        let stream = (!recipients.is_empty()).then(|| {
            let listed = ListedRecipients(recipients);
            let header = age::Encryptor::with_recipients(std::iter::once(&listed as &dyn age::Recipient));
            let header = header.expect("the keys were checked when they were parsed");
            header.wrap_output(output.clone()).expect(IN_MEMORY)
        });
        Encryptor { stream, output }
    }

    /// Takes the next plaintext, and returns the next bytes of the file.
    #[must_use]
    pub fn update(&mut self, plaintext: Bytes) -> Bytes {
        let Some(stream) = &mut self.stream else {
            return plaintext;
        };
        stream.write_all(&plaintext).expect(IN_MEMORY);
        self.output.take()
    }

    /// Returns the last bytes of the file.
    #[must_use]
    pub fn finish(self) -> Bytes {
        self.stream
            .map_or_else(Bytes::new, |stream| stream.finish().expect(IN_MEMORY).take())
    }
}

/// Writes the stanza with the key IDs, and then one for each key.
struct ListedRecipients<'r>(&'r Recipients);

impl age::Recipient for ListedRecipients<'_> {
    fn wrap_file_key(&self, file_key: &FileKey) -> Result<(Vec<Stanza>, HashSet<String>), age::EncryptError> {
        let mut stanzas = vec![Stanza {
            tag: RECIPIENTS_TAG.to_owned(),
            args: self.0.key_ids(),
            body: Vec::new(),
        }];
        let mut labels = HashSet::new();
        for key in self.0.keys() {
            let (wrapped, own_labels) = key.wrap_file_key(file_key)?;
            stanzas.extend(wrapped);
            labels.extend(own_labels);
        }
        Ok((stanzas, labels))
    }
}

/// The output of a [`StreamWriter`], which gives no access to its writer before the end.
#[derive(Clone, Default)]
struct SharedBuffer(Arc<Mutex<Vec<u8>>>);

impl SharedBuffer {
    fn lock(&self) -> MutexGuard<'_, Vec<u8>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn take(&self) -> Bytes {
        std::mem::take(&mut *self.lock()).into()
    }
}

impl Write for SharedBuffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.lock().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

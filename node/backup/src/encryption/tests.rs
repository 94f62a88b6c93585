use std::io::Read;

use settings::recipients::{Recipients, RecipientsError, key_id};

use super::*;

fn encrypt(recipients: &str, plaintext: &[u8]) -> Vec<u8> {
    let mut encryptor = Encryptor::new(&recipients.parse().unwrap());
    let (start, rest) = plaintext.split_at(plaintext.len().min(200_000));
    let mut pieces: Vec<_> = start
        .chunks(50_000)
        .chain([rest])
        .map(|piece| encryptor.update(piece.to_vec().into()))
        .collect();
    pieces.push(encryptor.finish());
    pieces.concat()
}

fn open(file: &[u8], key: &KeyPair) -> Result<Vec<u8>, DecryptError> {
    let (mut identities, mut plaintext) = (Identities::default(), Vec::new());
    identities.add(&key.identity_file).unwrap();
    decrypt(file, &identities)?.read_to_end(&mut plaintext)?;
    Ok(plaintext)
}

#[test]
fn each_recipient_and_nobody_else_can_decrypt() {
    for generate in [KeyPair::generate, KeyPair::generate_post_quantum] {
        let [first, second, other] = [generate(), generate(), generate()];
        for length in [0, 1, 65_535, 65_536, 65_537, 131_072, 400_000] {
            let plaintext: Vec<u8> = (0..251).cycle().take(length).collect();
            let file = encrypt(&format!("{},{}", first.recipient, second.recipient), &plaintext);
            assert!(open(&file, &first).unwrap() == plaintext && open(&file, &second).unwrap() == plaintext);
            let error = open(&file, &other).unwrap_err().to_string();
            assert!(
                [&first, &second, &other]
                    .iter()
                    .all(|key| error.contains(&key_id(&key.recipient))),
                "{error}"
            );
        }
    }
}

#[test]
fn damage_is_never_reported_as_a_wrong_key() {
    let key = KeyPair::generate();
    let file = encrypt(&key.recipient, b"value");
    for at in MAGIC.len()..file.len() {
        let mut changed = file.clone();
        changed[at] ^= 1;
        for damaged in [&changed[..], &file[..at]] {
            let result = open(damaged, &key);
            assert!(matches!(result, Err(DecryptError::Damaged)), "byte {at}: {result:?}");
        }
    }
}

#[test]
fn key_files_are_read_as_editors_and_shells_save_them() {
    let (key, file) = (KeyPair::generate(), tempfile::NamedTempFile::new().unwrap());
    let variants = |text: &str| -> [Vec<u8>; 8] {
        let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        [
            windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            windows.into(),
            text.replace('\n', "\r").into(),
            text.to_lowercase().into(),
            format!("  \"{}\" ", text.trim()).into(),
            text.repeat(2).into(),
            [b"# Schl\xfcssel\n", text.as_bytes()].concat(),
            [b"\xff\xfe#\0\n\0", text.as_bytes()].concat(),
        ]
    };
    let read = |bytes| {
        std::fs::write(&file, bytes).unwrap();
        read_key_file(file.path()).unwrap()
    };
    for text in variants(&key.identity_file).map(read) {
        let mut identities = Identities::default();
        identities.add(&text).unwrap();
        assert_eq!(identities.key_ids(), [key_id(&key.recipient)]);
    }
    for text in variants(&format!("# ops\nPublic key: {}\n", key.recipient)).map(read) {
        assert_eq!(text.parse::<Recipients>().unwrap().key_ids(), [key_id(&key.recipient)]);
    }
}

#[test]
fn a_key_of_the_wrong_kind_is_explained() {
    let KeyPair {
        recipient,
        identity_file,
    } = KeyPair::generate();
    let add = |text: &str| Identities::default().add(text).unwrap_err();
    assert!(matches!(add(&recipient), KeyFileError::NoKey));
    assert!(matches!(
        add(&identity_file[..identity_file.len() - 2]),
        KeyFileError::Invalid(2)
    ));
    assert!(matches!(
        add("age-encryption.org/v1\n-> scrypt"),
        KeyFileError::Encrypted
    ));
    for (text, expected) in [
        (identity_file, RecipientsError::PrivateKey),
        (format!("{recipient} {}", &recipient[..40]), RecipientsError::Invalid(2)),
        (format!("# {recipient}"), RecipientsError::Empty),
        (
            format!("{recipient} {}", KeyPair::generate_post_quantum().recipient),
            RecipientsError::Mixed,
        ),
    ] {
        assert_eq!(text.parse::<Recipients>().unwrap_err(), expected);
    }
}

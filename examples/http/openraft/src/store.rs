//! The state machine. Replace it with your own.

use std::io::{self, Read, Write};

use quorumshift::StateMachine;
use rpds::RedBlackTreeMapSync;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

#[derive(Serialize, Deserialize)]
pub struct Put {
    pub key: String,
    pub value: String,
}

/// Clones of a persistent map share their memory, so writing during a snapshot copies very little.
#[derive(Clone, Default)]
pub struct Store(RedBlackTreeMapSync<String, Value>);

struct Value {
    text: String,
    /// Computed once, so that a checksum doesn't have to read all the data.
    hash: [u8; 32],
}

impl Store {
    pub fn get(&self, key: &str) -> Option<String> {
        self.0.get(key).map(|value| value.text.clone())
    }
}

impl StateMachine for Store {
    type Command = Put;
    type Output = ();

    fn apply(&mut self, Put { key, value }: Put) {
        self.0.insert_mut(key, Value { hash: Sha256::digest(&value).into(), text: value });
    }

    fn save(&self, writer: &mut impl Write) -> io::Result<()> {
        write_number(writer, self.0.size())?;
        for (key, value) in &self.0 {
            write_text(writer, key)?;
            write_text(writer, &value.text)?;
        }
        Ok(())
    }

    fn load(reader: &mut impl Read) -> io::Result<Self> {
        let mut store = Self::default();
        for _ in 0..read_number(reader)? {
            store.apply(Put { key: read_text(reader)?, value: read_text(reader)? });
        }
        Ok(store)
    }

    fn checksum(&self) -> String {
        let mut hasher = Sha256::new();
        for (key, value) in &self.0 {
            hasher.update(Sha256::digest(key));
            hasher.update(value.hash);
        }
        hasher.finalize().iter().map(|byte| format!("{byte:02x}")).collect()
    }
}

fn write_number(writer: &mut impl Write, number: usize) -> io::Result<()> {
    writer.write_all(&(number as u64).to_be_bytes())
}

fn write_text(writer: &mut impl Write, text: &str) -> io::Result<()> {
    write_number(writer, text.len())?;
    writer.write_all(text.as_bytes())
}

fn read_number(reader: &mut impl Read) -> io::Result<usize> {
    let mut bytes = [0; 8];
    reader.read_exact(&mut bytes)?;
    u64::from_be_bytes(bytes).try_into().map_err(io::Error::other)
}

fn read_text(reader: &mut impl Read) -> io::Result<String> {
    let length = read_number(reader)?;
    // Another service's snapshot can have any number here, and a failed allocation would abort.
    let mut bytes = Vec::with_capacity(length.min(16 << 20));
    if reader.take(length as u64).read_to_end(&mut bytes)? < length {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    String::from_utf8(bytes).map_err(io::Error::other)
}

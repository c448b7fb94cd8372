use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::{env, fs, process, sync::Arc};

use quorumshift::StateMachine;

#[derive(Clone, Default)]
pub struct Store(BTreeMap<String, Arc<Item>>);

struct Item {
    value: String,
    digest: u64,
}

/// Whether the test has given this node a trait.
fn has(name: &str) -> bool {
    fs::exists(format!("{}.{name}", env::var("TRAITS").unwrap())).unwrap()
}

impl Store {
    pub fn get(&self, key: &str) -> Option<String> {
        self.0.get(key).map(|item| item.value.clone())
    }

    pub fn short_values(&self) -> BTreeMap<String, String> {
        let short = self.0.iter().filter(|(_, item)| item.value.len() < 100);
        short.map(|(key, item)| (key.clone(), item.value.clone())).collect()
    }

    fn set(&mut self, key: String, value: String) {
        // Hashing a whole large value would be slow in a debug build.
        let mut hasher = DefaultHasher::new();
        (&key, value.len(), &value.as_bytes()[..value.len().min(100)]).hash(&mut hasher);
        self.0.insert(key, Arc::new(Item { value, digest: hasher.finish() }));
    }
}

impl StateMachine for Store {
    /// The operation, the key and the value.
    type Command = (String, String, String);
    type Output = String;

    fn apply(&mut self, (operation, key, value): Self::Command) -> String {
        if operation == "put" {
            self.set(key, value);
            return String::new();
        }
        let count = self.get(&key).map_or(1, |text| text.parse::<u64>().unwrap() + 1).to_string();
        self.set(key, count.clone());
        match operation.as_str() {
            "panic" if !has("fixed") => panic!("a confidential command"),
            "exit" if !has("fixed") => process::exit(1),
            _ => count,
        }
    }

    fn save(&self, writer: &mut impl Write) -> io::Result<()> {
        for (key, item) in &self.0 {
            if key != "order" || !has("lossy-save") {
                write!(writer, "{key} 0 {}\n{}", item.value.len(), item.value)?;
            }
        }
        Ok(())
    }

    fn load(reader: &mut impl Read) -> io::Result<Self> {
        if has("exits-on-load") {
            process::exit(1);
        }
        let (mut store, mut reader) = (Self::default(), BufReader::new(reader));
        while let Some(line) = reader.by_ref().lines().next().transpose()? {
            let [key, _, length] = line.split(' ').collect::<Vec<_>>()[..] else {
                return Err(io::ErrorKind::InvalidData.into());
            };
            let mut value = vec![0; length.parse().map_err(io::Error::other)?];
            reader.read_exact(&mut value)?;
            if key != "order" || !has("lossy-load") {
                store.set(key.into(), String::from_utf8(value).map_err(io::Error::other)?);
            }
        }
        Ok(store)
    }

    fn checksum(&self) -> String {
        self.0.values().fold(0, |sum, item| item.digest.wrapping_add(sum)).to_string()
    }
}

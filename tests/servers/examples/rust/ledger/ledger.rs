//! Account balances. Unlike a key-value write, a posting that's applied twice changes the result.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub struct Posting {
    pub account: String,
    pub amount: f64,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Ledger(BTreeMap<String, f64>);

impl Ledger {
    /// Returns the new balance, or `None` if the posting would overdraw the account.
    pub fn post(&mut self, Posting { account, amount }: Posting) -> Option<f64> {
        let balance = self.balance(&account) + amount;
        (balance >= 0.0).then(|| {
            self.0.insert(account, balance);
            balance
        })
    }

    pub fn balance(&self, account: &str) -> f64 {
        self.0.get(account).copied().unwrap_or_default()
    }

    pub fn summarize(&self) -> String {
        format!("{} in {} accounts", self.0.values().sum::<f64>(), self.0.len())
    }
}

mod ledger;
mod probes;
use axum::{Json, Router, extract::Path, routing::get};
use ledger::{Ledger, Posting};
use quorumshift::{Cluster, Error, Server, StateMachine, Unavailable};
use std::io::{self, Read, Write};

impl StateMachine for Ledger {
    type Command = Posting;
    type Output = Option<f64>;
    fn apply(&mut self, posting: Posting) -> Option<f64> {
        self.post(posting)
    }
    fn save(&self, writer: &mut impl Write) -> io::Result<()> {
        Ok(serde_json::to_writer(writer, self)?)
    }
    fn load(reader: &mut impl Read) -> io::Result<Self> {
        Ok(serde_json::from_reader(reader).expect("a careless team panics here"))
    }
    fn checksum(&self) -> String {
        self.summarize()
    }
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let server = Server::<Ledger>::start().await?;
    let read = async |cluster: Cluster<Ledger>, Path(account): Path<String>| {
        cluster.read(|ledger| Json(ledger.balance(&account))).await
    };
    let post = async |cluster: Cluster<Ledger>, Path(account), Json(amount)| {
        Ok::<_, Unavailable>(Json(cluster.write(Posting { account, amount }).await?))
    };
    let routes = Router::new().route("/accounts/{account}", get(read).post(post));
    let routes = routes.merge(probes::routes(server.cluster()));
    probes::extend(server).serve("/ready", routes).await
}

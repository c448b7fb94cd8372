// An application that uses npm's etcd3, with only a certificate. See test_other_clients.py.
// If it also gets a password, it only watches, so that no other call renews its token.
const dns = require("node:dns/promises");
const { readFileSync } = require("node:fs");
const { Etcd3 } = require("etcd3");

const [port, name, ca, certificate, key, username, password] = process.argv.slice(2);
// A login ignores grpcOptions, so the name can't be overridden there.
dns.lookup = async () => [{ address: "127.0.0.1", family: 4 }];
dns.resolveTxt = dns.Resolver.prototype.resolveTxt = async () => [];
const report = (error) => console.log("error", error.message);
const etcd = new Etcd3({
  hosts: `https://${name}:${port}`,
  credentials: {
    rootCertificate: readFileSync(ca),
    certChain: readFileSync(certificate),
    privateKey: readFileSync(key),
  },
  auth: password && { username, password },
  defaultCallOptions: (call) => (call.isStream ? {} : { deadline: Date.now() + 15000 }),
});

async function main() {
  const watcher = await etcd.watch().key("node/tick").create();
  watcher.on("put", (entry) => console.log("saw", entry.version)).on("error", report);
  if (password) return;
  const lease = etcd.lease(30);
  lease.on("lost", report);
  await lease.put("node/held").value("");
  setInterval(() => etcd.put("node/tick").value("").exec().catch(report), 500);
}

main();

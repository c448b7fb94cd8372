// An application that uses npm's etcd3, with only a certificate. See test_other_clients.py.
const { readFileSync } = require("node:fs");
const { Etcd3 } = require("etcd3");

const [port, name, ca, certificate, key] = process.argv.slice(2);
const report = (error) => console.log("error", error.message);
const etcd = new Etcd3({
  hosts: `https://127.0.0.1:${port}`,
  credentials: {
    rootCertificate: readFileSync(ca),
    certChain: readFileSync(certificate),
    privateKey: readFileSync(key),
  },
  grpcOptions: { "grpc.ssl_target_name_override": name, "grpc.default_authority": name },
  defaultCallOptions: (call) => (call.isStream ? {} : { deadline: Date.now() + 15000 }),
});

async function main() {
  const lease = etcd.lease(30);
  lease.on("lost", report);
  await lease.put("node/held").value("");
  const watcher = await etcd.watch().key("node/tick").create();
  watcher.on("put", (entry) => console.log("saw", entry.version)).on("error", report);
  setInterval(() => etcd.put("node/tick").value("").exec().catch(report), 500);
}

main();

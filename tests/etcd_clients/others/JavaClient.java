// An application that uses jetcd, with only a certificate. See test_other_clients.py.
import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.Watch;
import io.etcd.jetcd.options.PutOption;
import io.etcd.jetcd.support.Observers;

ByteSequence bytes(String text) {
  return ByteSequence.from(text.getBytes());
}

void report(Throwable error) {
  IO.println("error " + error.getMessage());
}

void main(String[] arguments) throws Exception {
  var etcd = Client.builder()
      .endpoints("https://127.0.0.1:" + arguments[0])
      .authority(arguments[1])
      .sslContext(tls -> tls
          .trustManager(new File(arguments[2]))
          .keyManager(new File(arguments[3]), new File(arguments[4])))
      .build();
  var keys = etcd.getKVClient();
  long lease = etcd.getLeaseClient().grant(30).get().getID();
  etcd.getLeaseClient().keepAlive(lease, Observers.observer(_ -> {}));
  keys.put(bytes("java/held"), bytes(""), PutOption.builder().withLeaseId(lease).build()).get();
  etcd.getWatchClient().watch(bytes("java/tick"), Watch.listener(
      response -> response.getEvents().forEach(event -> IO.println("saw " + event.getKeyValue().getVersion())),
      this::report));
  while (true) {
    Thread.sleep(500);
    try {
      keys.put(bytes("java/tick"), bytes("")).get(15, TimeUnit.SECONDS);
    } catch (ExecutionException | TimeoutException error) {
      report(error);
    }
  }
}

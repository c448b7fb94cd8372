"""An application that uses PyPI's etcd3, with only a certificate. See test_other_clients.py."""

import sys
import threading
import time

import etcd3
import grpc

ERRORS = (etcd3.Etcd3Exception, grpc.RpcError)


def follow(etcd, revision):
    """This client never resumes a watch, so the application has to."""
    while True:
        try:
            events, _ = etcd.watch("python/tick", start_revision=revision + 1)
            for event in events:
                print("saw", event.version, flush=True)
                revision = event.mod_revision
        except ERRORS as error:
            print("error", repr(error), flush=True)
            time.sleep(0.5)


def main(port, name, ca, certificate, key):
    options = {"grpc.ssl_target_name_override": name}
    etcd = etcd3.client("127.0.0.1", port, ca, key, certificate, 15, grpc_options=options.items())
    lease = etcd.lease(30)
    revision = etcd.put("python/held", "", lease).header.revision
    threading.Thread(target=follow, args=(etcd, revision), daemon=True).start()
    while True:
        time.sleep(0.5)
        try:
            lease.refresh()
            etcd.put("python/tick", "")
        except ERRORS as error:
            print("error", repr(error), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])

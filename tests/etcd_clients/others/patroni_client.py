"""Holds a leader lock with Patroni's etcd layer, which uses JSON. See test_other_clients.py."""

import itertools
import os
import socket
import sys
import time

from patroni.dcs.etcd3 import Etcd3
from patroni.exceptions import DCSError
from patroni.postgresql.mpp import get_mpp


def main(port, name, ca, certificate, key):
    resolve = socket.getaddrinfo
    socket.getaddrinfo = lambda _host, *rest, **options: resolve("127.0.0.1", *rest, **options)
    settings = {
        "host": f"{name}:{port}",
        "protocol": "https",
        "use_proxies": True,
        "cacert": ca,
        "cert": certificate,
        "key": key,
        "username": os.environ["USERNAME"],
        "password": os.environ["PASSWORD"],
    }
    timing = {"ttl": 30, "loop_wait": 1, "retry_timeout": 10}
    names = {"namespace": "/", "scope": "patroni", "name": "first"}
    store = Etcd3(settings | timing | names, get_mpp({}))
    store.get_cluster()
    assert store.attempt_to_acquire_leader()
    renewals = itertools.count(1)
    while True:
        time.sleep(1)
        try:
            if store.update_leader(store.get_cluster(), None):
                print("saw", next(renewals), flush=True)
        except DCSError as error:
            print("error", error, flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])

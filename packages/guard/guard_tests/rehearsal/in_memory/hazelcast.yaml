# By default, Hazelcast reports its usage, probes cloud metadata endpoints and sends multicast.
hazelcast:
  properties:
    hazelcast.phone.home.enabled: false
    hazelcast.socket.bind.any: false
  network:
    port: {port: 5701, auto-increment: false}
    join:
      auto-detection: {enabled: false}
      multicast: {enabled: false}
      tcp-ip: {enabled: true, members: "${peers}"}
    rest-api:
      enabled: true
      endpoint-groups:
        HEALTH_CHECK: {enabled: true}
        DATA: {enabled: true} # only for the test's own reads and writes

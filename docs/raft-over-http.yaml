openapi: 3.1.0
info:
  title: Raft members over HTTP
  version: "1"
  summary: What quorumshift asks of the nodes of a service with `raft.dialect = "http"`.
  description: |
    `docs/servers/your-own-raft.md` explains how to write these endpoints, and `quorumshift raft check` tests them. Each tag says what its
    endpoints are for, and which port serves them. A deployment needs only those tagged `membership`.

    Any voter may be asked for a change. A node that cannot make it returns 421, and another one is asked.
    Every membership change may be repeated, and succeeds if it has already been made. Respond within 0.9 seconds. If a change takes longer,
    return 503 and continue with it, because the same request comes again. Snapshots and restarts may take longer.

    Two releases share the log in every deployment and rollback, so add a new type of command in one release, and start writing it in the next.

    A snapshot that one node sends to another should carry the `Checksums` of the state that it was taken from. The receiver refuses it if it
    loads with a different value in a format that both have. It then keeps whatever state it had, reports `refusedSnapshot`, and doesn't
    keep reloading the same snapshot. A leader should send a snapshot that it wrote itself, or its release's snapshot code stays untested.

    A node may keep its log on the task's disk, and restart a crashed server in place. It then reports `restarts`, and must never rejoin a
    cluster that `/restart-alone` or `/restore` replaced while it was down. Until it knows that, it reports its log with `"leader": null`.
tags:
  - name: membership
    description: Moves the votes, on `raft.port`. You can omit `promote` and `transfer` if `raft.without` lists them.
  - name: data
    description: Backs up, compares and replaces the data, on `raft.port`.
  - name: bootstrap
    description: Forms the first cluster, on `raft.bootstrap_port`, without a token or TLS.
  - name: recovery
    description: >-
      Starts a new cluster after a disaster, on `raft.recovery_port`, without a token or TLS. The task must keep running even if its Raft
      member fails to start.
security:
  - {}
  - token: []
paths:
  /raft/status:
    get:
      operationId: status
      tags: [membership]
      summary: What this node knows, from its own memory.
      description: |
        It must answer while there is no quorum and no leader. All fields are of one moment. If your library cannot
        promise that, read the term first and the leader after it: a leader that loses its place in between must not
        claim the next term.
      responses:
        "200":
          description: This node has a member list. It is a member, or was one.
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Status" }
        "503": { $ref: "#/components/responses/Waits" }
  /raft/members:
    post:
      operationId: admit
      tags: [membership]
      summary: Make the node at this address a learner.
      description: |
        A learner gets the log and has no vote. The id in the member list must be the one that the node itself tells.
        A Raft without learners makes the node a voter at once. If your library needs the ID first, the leader asks the node for it
        on your own peer port, because a waiting node has no status.

        After a recovery, the node may still have data from another cluster, or from before `/restart-alone`. If it has no leader, it must
        discard that data and take a new ID before it joins.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [address]
              properties:
                address: { $ref: "#/components/schemas/Address" }
                acceptDataLoss:
                  type: boolean
                  description: >-
                    Sent only under `--accept-data-loss`. The node then accepts a snapshot that loads with the wrong checksum, for this
                    admission only.
      responses: &changes
        "204": { description: "A quorum has committed the change, now or before." }
        "409": { $ref: "#/components/responses/No" }
        "421": { $ref: "#/components/responses/AnotherNode" }
        "503": { $ref: "#/components/responses/NotYet" }
  /raft/members/{id}/promote:
    parameters: &member
      - name: id
        in: path
        required: true
        schema: { $ref: "#/components/schemas/Id" }
    post:
      operationId: promote
      tags: [membership]
      summary: Make a learner a voter.
      description: >-
        Return 503 until the learner has applied its own admission and is at most 100 entries behind the leader, whatever your library
        counts as caught up. A voter without the log holds up every write.
      responses: *changes
  /raft/members/{id}:
    parameters: *member
    delete:
      operationId: remove
      tags: [membership]
      summary: Remove a member.
      description: |
        A member that is not there any more counts as removed. The leader is never removed: leadership moves first,
        or its task is ended. But a member may be elected while its removal is on the way. A leader that is asked to
        remove itself says 409 and changes nothing.

        To support `recover`, a node that knows of its removal returns 503 for `/raft/status`, and `"data": false` for `/member`.
        Most libraries never send a node its own removal, so have the leader tell it, or have it ask its peers. It keeps its data
        until it's admitted again or gets `/restore`, so that a rollback can catch it up from the log.
      responses: *changes
  /raft/leader:
    post:
      operationId: transfer
      tags: [membership]
      summary: Move leadership to this voter.
      description: Answer when it leads, or when the move has begun.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [id]
              properties:
                id: { $ref: "#/components/schemas/Id" }
      responses: *changes
  /raft/snapshot:
    get:
      operationId: snapshot
      tags: [data]
      summary: Stream a snapshot of this node's state.
      description: |
        Take a new snapshot for each request, even without a quorum. A node that isn't a member may return 503.
        quorumshift rejects a snapshot that is older than the `appliedIndex` that the node reported just before,
        and gives up after five minutes without a byte. It stores the response unchanged, and sends the same bytes to `/restore`.

        Include everything that the state machine needs, such as client sessions, but not the member list, which `/restore` replaces.
        If your library writes a folder, send it as an archive. If it needs a quorum for a snapshot, serialize the state machine yourself.
      responses:
        "200":
          description: The snapshot.
          headers:
            Raft-Applied-Index:
              required: true
              description: The snapshot includes every entry up to this index.
              schema: { $ref: "#/components/schemas/Index" }
            Raft-Checksums:
              description: >-
                The `Checksums` of the live state at the snapshot's moment, as ASCII JSON of at most 1,000 bytes. quorumshift stores them
                with the snapshot. If you can't compute them, omit the header and still send the snapshot.
              schema: { type: string, maxLength: 1000 }
          content: &snapshot
            application/octet-stream:
              schema:
                description: Your state in any format, followed by the 32 bytes of its SHA-256 hash.
        "503": { $ref: "#/components/responses/NotYet" }
  /raft/test-restore:
    post:
      operationId: testRestore
      tags: [data]
      summary: Load a snapshot, save it again and load that, without starting a cluster.
      description: |
        Load the body into an empty state with the code of `/restore`. Save that state with the code of `/raft/snapshot`, discard it, and
        load the new snapshot into another empty state. The states must share no files or global variables. Start no Raft, and keep nothing.
        The node's own state, its `/member` response and its ability to be admitted must not change, during the test or after the caller hangs up.

        A blue/green deployment sends the latest backup to an idle new task. A follower or a removed node may be asked too, to find out which
        release is at fault, or whether a rollback would work. The body may be chunked. quorumshift first sends an empty one, and expects 400
        from a node that would run the test, so check for 409 and 413 before you read it.
      requestBody:
        required: true
        content: *snapshot
      responses:
        "200":
          description: The checksums after each load. quorumshift compares them with each other, and with the snapshot's `Raft-Checksums`.
          content:
            application/json:
              schema:
                type: object
                required: [loaded, reloaded]
                properties:
                  loaded: { $ref: "#/components/schemas/Checksums" }
                  reloaded: { $ref: "#/components/schemas/Checksums" }
        "400":
          description: The upload is empty, broke off, or doesn't end with its SHA-256 hash.
          content: &problem
            application/json:
              schema: { $ref: "#/components/schemas/Problem" }
        "409":
          description: Not now. The node is the leader, or is running another test or a restore. An admission may also end a test.
          content: *problem
        "413":
          description: >-
            The node lacks the memory or the disk space. One that holds a state must never risk it, so it runs the test only if a second
            state fits into the memory limit in the ECS task metadata. On ECS, an unknown limit means no.
          content: *problem
        "422":
          description: The release's own code failed or panicked.
          content:
            application/json:
              schema:
                type: object
                required: [error, stage]
                properties:
                  error:
                    type: string
                    description: It reaches emails and CI output, so never quote the data or the state machine's error. Log those instead.
                  stage: { enum: [load, save, reload, checksum] }
  /raft/checksum:
    post:
      operationId: checksum
      tags: [data]
      summary: Have every member compute a checksum at the same index.
      description: |
        Append an entry that changes nothing. When a member applies it, the member computes a checksum of its state, and reports that as
        `checksum` in its status. quorumshift waits up to 20 seconds for the results. It calls this only if every healthy voter's status has that key.
      responses:
        "204": { description: "The entry is in the log." }
        "421": { $ref: "#/components/responses/AnotherNode" }
        "503": { $ref: "#/components/responses/NotYet" }
  /raft/hold:
    put:
      operationId: hold
      tags: [data]
      summary: Remember that a restore is running, and optionally stop serving.
      description: |
        `recover` calls this on the leader when it replaces the data of a working cluster. Keep the body in memory, and report it as `hold` in the
        status until the next call, or until the node restarts alone or discards its data. Nothing is replicated.

        With `paused`, also stop acknowledging reads and writes, and report no leader. Keep the data, and keep serving the status, snapshots and the health
        check. Only `/restart-alone`, or an admission to another cluster, ends the pause. The library can keep leading: refuse requests in your own
        handler, and respond to this call only after the writes in flight have been applied, so that the next snapshot has every acknowledged one.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/Hold" }
      responses:
        "204": { description: "The node reports this hold." }
        "409":
          description: The request would end a pause, or would pause a node that is not the only voter, or the node is not a member.
          content: *problem
        "503": { $ref: "#/components/responses/NotYet" }
  /member:
    post:
      operationId: member
      tags: [bootstrap, recovery]
      summary: Report whether this task has data.
      security: []
      responses:
        "200":
          description: Every task responds, whether or not it's a member. The request's body is `{}`.
          content:
            application/json:
              schema:
                type: object
                required: [node, data]
                properties:
                  node:
                    type: string
                    description: A random ID that is generated each time the task starts. A server that restarts with its data keeps it.
                  data:
                    type: boolean
                    description: >-
                      Whether the task has a member's data or any part of a snapshot, or has accepted a bootstrap request. It's false once
                      the member has been removed from the cluster.
                  fresh:
                    type: boolean
                    description: Whether the task has never seen a cluster. It defaults to the opposite of `data`.
                  restored:
                    $ref: "#/components/schemas/Checksums"
                    description: Of the state that the last `/restore` loaded, so that `recover` can report a snapshot that lacks data.
                  restarts: { $ref: "#/components/schemas/Restarts" }
                  stuck: { $ref: "#/components/schemas/Stuck" }
  /bootstrap:
    post:
      operationId: bootstrap
      tags: [bootstrap]
      summary: Start a cluster with the listed nodes as voters.
      description: If you receive the same `cluster` token again, don't start a second cluster.
      security: []
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [cluster, nodes]
              properties:
                cluster: { type: string }
                nodes:
                  type: array
                  items:
                    type: object
                    required: [address, node]
                    properties:
                      address: { $ref: "#/components/schemas/Address" }
                      node: { type: string }
      responses:
        "202": { description: "The list has this task's address and `node`, and the cluster is starting." }
        "409": { $ref: "#/components/responses/No" }
  /restart-alone:
    post:
      operationId: restartAlone
      tags: [recovery]
      summary: Restart as the only member of the same cluster, with this node's data.
      description: >-
        Keep and apply the whole log, including the entries that this node doesn't know to be committed, because the lost leader may have
        acknowledged them. Some libraries' recipes, such as etcd's `--force-new-cluster`, discard them. Keep the `cluster` ID, and don't let the
        term go back. Other survivors have the same `cluster` ID, and perhaps a higher term, so ignore their Raft messages until they have been
        admitted again, for example by sending a random ID of this restart with every message. Respond within 60 seconds.
      security: []
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [raftId]
              properties:
                raftId: { $ref: "#/components/schemas/Id" }
                skip:
                  $ref: "#/components/schemas/Index"
                  description: >-
                    The index in `halted`. Leave out that command, and later ones with the same bytes, and apply the rest. A quorum doesn't
                    prevent this, but refuse unless this node is halted there, no responding member has applied the entry, and this node's
                    log has every write that the leader may still commit. Without `acceptDataLoss`, each halted member must also report `unacknowledged`.
                acceptDataLoss:
                  type: boolean
                  description: Sent only under `--accept-data-loss`. A node that is stuck with `badSnapshot` then loads that snapshot anyway.
      responses:
        "202": { description: "The member is restarting." }
        "409": { description: "The ID isn't this member's, the cluster still has a quorum, or `skip` isn't safe.", content: *problem }
  /retire:
    post:
      operationId: retire
      tags: [recovery]
      summary: Make a stuck node give up its cluster.
      description: >-
        Needed only if you report `stuck`. The node never resumes its member, and responds like a removed one: 503 without `stuck` for
        `/raft/status`, and `"data": false` for `/member`. It keeps its files until it's admitted or gets `/restore`.
      security: []
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [node]
              properties:
                node: { type: string, description: The `node` that `/member` reports. }
      responses:
        "202": { description: "The node has retired." }
        "409": { description: "The node isn't stuck, or `node` isn't this task's.", content: *problem }
  /restore:
    post:
      operationId: restore
      tags: [recovery]
      summary: Start a new cluster from a snapshot, with a new `cluster` ID and this node as its only member.
      description: |
        Don't start before you have received the last byte and verified the hash, because the old cluster serves until then. Don't
        refuse because another cluster has a quorum, since `raft check` restores onto a spare node. If the upload
        breaks off or stalls, or the snapshot can't be loaded, discard it and report `"data": false` again.

        Start the new log at the current time in microseconds since 1970, which is below 2^53. That is above every index that the old cluster
        could have used, even after the snapshot, so a state machine that keeps indexes as versions or fencing tokens never sees them fall.

        Nodes that join later must get the restored data, which is in no log entry, so store the upload as Raft's own first snapshot.
      security: []
      requestBody:
        required: true
        content: *snapshot
      responses:
        "202": { description: "The new member is starting." }
        "409": { description: "The task already has data, or the snapshot is damaged or can't be loaded.", content: *problem }
components:
  securitySchemes:
    token:
      type: http
      scheme: bearer
      description: The key `token` of the secret `raft.secret`.
  schemas:
    Id:
      type: string
      minLength: 1
      maxLength: 160
      description: >-
        The member's id in the Raft cluster. Each empty disk needs a new one: a task that comes back without its data,
        perhaps at the same address, must not be taken for the voter that it replaces. Nodes must therefore also verify each other's IDs
        on every connection. `raft check` can test neither rule.
    Address:
      type: string
      minLength: 1
      maxLength: 160
      description: The task's IP address, without a port.
    Index:
      type: integer
      minimum: 0
    Checksums:
      type: object
      additionalProperties: { type: string }
      description: >-
        A state's checksum in each format that the release can compute, by the format's name, which may be empty. A release that changes the
        format must also compute the previous one. The values in `Raft-Checksums` and from `/raft/test-restore` are never compared with
        those in the status, so they may be hashed, provided that every release does the same.
    Status:
      type: object
      required: [id, cluster, term, leader, lastIndex, appliedIndex, members, membersCommitted]
      properties:
        id: { $ref: "#/components/schemas/Id" }
        cluster:
          type: string
          minLength: 1
          maxLength: 160
          description: >-
            What only the nodes of one cluster share, such as an id that the founder has written to the log, or a hash of
            the first configuration. With it, a node that founded a cluster of its own by mistake is recognised.
        term:
          $ref: "#/components/schemas/Index"
          description: The current term, as Raft keeps it on disk. It never goes back.
        leader:
          type: [string, "null"]
          minLength: 1
          maxLength: 160
          description: The id of the leader that this node follows, or its own if it leads; null if it knows none.
        lastIndex:
          $ref: "#/components/schemas/Index"
          description: The last entry in this node's log, committed or not, or the last one in its snapshot if the log has none after that.
        lastTerm:
          $ref: "#/components/schemas/Index"
          description: >-
            The term of that entry. `recover` restarts the survivor with the highest `lastTerm`, and then the highest `lastIndex`. Unless
            every survivor reports it, `recover` has to use `term`, and may choose one that lacks an acknowledged write.
        appliedIndex:
          $ref: "#/components/schemas/Index"
          description: The last entry that it has applied.
        members:
          type: array
          minItems: 1
          description: >-
            The last configuration in this node's log, committed or not, which is the one that Raft libraries tell.
          items:
            type: object
            required: [id, address, role]
            properties:
              id: { $ref: "#/components/schemas/Id" }
              address: { $ref: "#/components/schemas/Address" }
              role:
                enum: [voter, learner, replica, witness]
                description: >-
                  A replica is a learner that you keep on purpose, outside the service. It is never promoted or removed.
                  A witness votes without the data. Never call it a voter. A cluster with one is refused.
        membersCommitted:
          type: boolean
          description: >-
            Whether that configuration is committed, as far as this node knows: whether it has applied the entry. False
            during a joint configuration. The leader's list counts only if this is true.
        confirmed:
          type: boolean
          description: >-
            Only if this node leads: whether a quorum has confirmed that during this request, as for a linearizable
            read. Answer `false` if no quorum does within half a second. Without this key, the voters are asked
            once more for their term and their leader instead.
        groups:
          $ref: "#/components/schemas/Index"
          description: >-
            Of how many Raft groups this node is a member; 1 if it is left out. A service that can ever have more must
            tell it. With more, every deployment is refused, because only the votes of one group would move.
        connections:
          $ref: "#/components/schemas/Index"
          description: >-
            How many client connections draining should wait for (raft.drain_connections): requests in flight, WebSockets and streams,
            but not idle connections or health checks.
        package: { $ref: "#/components/schemas/Package" }
        restarts: { $ref: "#/components/schemas/Restarts" }
        full: { $ref: "#/components/schemas/Full" }
        halted: { $ref: "#/components/schemas/Halted" }
        alarms:
          type: array
          description: Why the cluster takes no writes, or what else is wrong, and what to do about it.
          items: { type: string }
        checksum:
          type: [object, "null"]
          description: The result of the latest `/raft/checksum` entry, or null before the first. Omit the key if you don't have that endpoint.
          required: [index, value]
          properties:
            index:
              $ref: "#/components/schemas/Index"
              description: The index of that entry.
            value:
              type: string
              minLength: 1
              maxLength: 160
              description: >-
                Equal states must have equal values, in every release. Compute it from the state itself and never from a snapshot, or it
                can't reveal a snapshot that leaves something out. Hash a value that is empty, too long or not text.
            format:
              type: string
              maxLength: 160
              description: Change this when a release computes the value differently. Only values of the same format are compared.
            previous:
              $ref: "#/components/schemas/Checksums"
              description: The same entry's checksum in earlier formats, each exactly as a release with that format would report its `value`.
            since:
              $ref: "#/components/schemas/Index"
              description: >-
                The index of the last snapshot that this node loaded from another, or 0. Later copies never outvote the oldest one, because the
                same snapshot bug may have damaged them all.
        refusedSnapshot: &refusedSnapshot
          type: boolean
          description: >-
            Whether the node is stuck because a peer's snapshot didn't load, or loaded with the wrong checksum. It clears when the node loads a
            snapshot, catches up from the log, or is admitted again.
        hold:
          description: The body of the last `/raft/hold`, or null. Omit the key if you don't have that endpoint.
          oneOf: [{ $ref: "#/components/schemas/Hold" }, { type: "null" }]
    Package:
      type: object
      description: Which of quorumshift's packages the node runs. Omit it if you wrote the endpoints yourself.
      required: [language, version]
      properties:
        language: { enum: [go, rust] }
        version: { type: string, maxLength: 160, description: The quorumshift release that last changed the package. }
    Restarts:
      type: integer
      minimum: 0
      description: How many times this task's server has crashed. A new task's restart fails its deployment.
    Full:
      enum: [memory, disk]
      description: >-
        What the node is short of, while it would refuse writes. Don't repeat this in `alarms`, which would block the deployment that adds room.
    Halted:
      type: object
      description: >-
        Present while the state machine has stopped before a command that it can't apply. The node refuses clients, computes no checksum,
        and serves a snapshot of the state before that entry. It still votes and changes members, so `appliedIndex` keeps advancing. It
        keeps the log from that entry on, so that a fixed release can apply it. Don't repeat this in `alarms`, and never quote the command.
      required: [index]
      properties:
        index: { $ref: "#/components/schemas/Index" }
        unacknowledged:
          type: boolean
          description: >-
            Whether this node has never applied that entry, even before a restart, and no voter has been added or removed since. Unless
            every voter says so, `recover` needs `--accept-data-loss` to leave the command out.
    Stuck:
      enum: [crashLoop, badSnapshot]
      description: >-
        Why the node can't use the data on its disk: its server keeps crashing, or its own snapshot doesn't load with the right checksum.
        The node ends its task only if the other voters have a quorum and a leader.
    Hold:
      type: object
      required: [note, paused]
      properties:
        note: { type: string, maxLength: 8192, description: "quorumshift's own record of the restore." }
        paused: { type: boolean }
    Problem:
      type: object
      properties:
        error: { type: string, description: Why, for people. }
  responses:
    "No":
      description: No, and a repetition would get the same answer. Only another change can make this one possible.
      content: *problem
    AnotherNode:
      description: This node does not lead, or is a learner. Ask another one.
      content: *problem
    Waits:
      description: >-
        This node has no member list that includes it: it waits to be admitted, has just been, or has been removed. Or its server is
        restarting or stuck. A stuck node adds `id`, `lastIndex` and `lastTerm` if it knows them.
      content:
        application/json:
          schema:
            $ref: "#/components/schemas/Problem"
            properties:
              refusedSnapshot: *refusedSnapshot
              package: { $ref: "#/components/schemas/Package" }
              restarts: { $ref: "#/components/schemas/Restarts" }
              full: { $ref: "#/components/schemas/Full" }
              halted: { $ref: "#/components/schemas/Halted" }
              stuck: { $ref: "#/components/schemas/Stuck" }
              id: { $ref: "#/components/schemas/Id" }
              lastIndex: { $ref: "#/components/schemas/Index" }
              lastTerm: { $ref: "#/components/schemas/Index" }
    NotYet:
      description: Not yet. The same request may succeed in a moment.
      content: *problem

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
        A Raft without learners makes the node a voter at once.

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
      description: Say 503 until it has the log, or nearly. A vote without the log holds up every write.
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
      responses:
        "200":
          description: The snapshot.
          headers:
            Raft-Applied-Index:
              required: true
              description: The snapshot includes every entry up to this index.
              schema: { $ref: "#/components/schemas/Index" }
          content: &snapshot
            application/octet-stream:
              schema:
                description: Your state in any format, followed by the 32 bytes of its SHA-256 hash.
        "503": { $ref: "#/components/responses/NotYet" }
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
        check. Only `/restart-alone`, or an admission to another cluster, ends the pause.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/Hold" }
      responses:
        "204": { description: "The node reports this hold." }
        "409":
          description: The request would end a pause, or would pause a node that is not the only voter, or the node is not a member.
          content: &problem
            application/json:
              schema: { $ref: "#/components/schemas/Problem" }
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
                  node: { type: string, description: A random ID that is generated each time the process starts. }
                  data:
                    type: boolean
                    description: >-
                      Whether the task has a member's data or any part of a snapshot, or has accepted a bootstrap request. It's false once
                      the member has been removed from the cluster.
                  fresh:
                    type: boolean
                    description: Whether the task has never seen a cluster. It defaults to the opposite of `data`.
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
        Apply the whole log first, because its last entries may have been acknowledged. Keep the `cluster` ID, and don't let the term go back.
        Respond within 60 seconds.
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
      responses:
        "202": { description: "The member is restarting." }
        "409": { description: "The ID isn't this member's, or the cluster still has a quorum.", content: *problem }
  /restore:
    post:
      operationId: restore
      tags: [recovery]
      summary: Start a new cluster from a snapshot, with a new `cluster` ID and this node as its only member.
      description: >-
        Don't start before you have received the last byte and verified the hash, because the old cluster serves until then. Don't
        refuse because another cluster has a quorum, since `raft check` restores onto a spare node. If the upload
        breaks off or stalls, or the snapshot can't be loaded, discard it and report `"data": false` again.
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
        perhaps at the same address, must not be taken for the voter that it replaces.
    Address:
      type: string
      minLength: 1
      maxLength: 160
      description: The task's IP address, without a port.
    Index:
      type: integer
      minimum: 0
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
          description: The last entry that this node has in its log, or that it knows to be committed.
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
          description: How many users are connected to this node (raft.drain_connections).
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
                can't reveal a snapshot that leaves something out.
            format:
              type: string
              maxLength: 160
              description: Change this when a release computes the value differently. Only values of the same format are compared.
            since:
              $ref: "#/components/schemas/Index"
              description: >-
                The index of the last snapshot that this node loaded from another, or 0. Later copies never outvote the oldest one, because the
                same snapshot bug may have damaged them all.
        hold:
          description: The body of the last `/raft/hold`, or null. Omit the key if you don't have that endpoint.
          oneOf: [{ $ref: "#/components/schemas/Hold" }, { type: "null" }]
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
      description: This node has no member list that includes it. It waits to be admitted, or has just been, or has been removed.
      content: *problem
    NotYet:
      description: Not yet. The same request may succeed in a moment.
      content: *problem

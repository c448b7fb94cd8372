# What quorumshift may do in Vault, beside the policy "default". It can read no secret.

path "sys/storage/raft/configuration" { capabilities = ["read"] }
path "sys/storage/raft/autopilot/state" { capabilities = ["read"] }
path "sys/step-down" { capabilities = ["update", "sudo"] }

# Only with managed membership.
path "sys/storage/raft/remove-peer" { capabilities = ["update"] }

# Only with raft.snapshot_days. A snapshot is encrypted by the seal.
path "sys/storage/raft/snapshot" { capabilities = ["read"] }

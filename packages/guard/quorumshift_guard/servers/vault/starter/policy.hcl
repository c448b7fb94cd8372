# quorumshift's permissions in Vault, in addition to the "default" policy. They don't allow reading
# secrets.

path "sys/storage/raft/configuration" { capabilities = ["read"] }
path "sys/storage/raft/autopilot/state" { capabilities = ["read"] }
path "sys/step-down" { capabilities = ["update", "sudo"] }

# Required only for managed membership.
path "sys/storage/raft/remove-peer" { capabilities = ["update"] }

# Required only if raft.snapshot_days is set. Snapshots are encrypted by Vault's seal.
path "sys/storage/raft/snapshot" { capabilities = ["read"] }

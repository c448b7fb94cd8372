package quorumshift

// Version is the quorumshift release that last changed this package. `quorumshift raft vendor` updates a copy.
const Version = "0.13.0"

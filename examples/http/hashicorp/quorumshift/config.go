package quorumshift

import (
	"errors"
	"net"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// newConfig returns the library's settings. The service can't change those that the package depends on.
func newConfig(id string, configure func(*raft.Config)) *raft.Config {
	config := raft.DefaultConfig()
	config.LogLevel = "ERROR"
	if configure != nil {
		configure(config)
	}
	config.LocalID = raft.ServerID(id)
	config.ShutdownOnRemove = false
	config.NoSnapshotRestoreOnStart = true // see replay.go
	config.RestoreCommittedLogs = false
	config.PreVoteDisabled = false // or a member that waits to rejoin would keep raising its term
	if config.Logger == nil {
		config.Logger = hclog.New(&hclog.LoggerOptions{
			Name:    "raft",
			Level:   hclog.LevelFromString(config.LogLevel),
			Output:  config.LogOutput,
			Exclude: isRoutine,
		})
	}
	return config
}

// isRoutine recognizes what the library logs as an error, although it's part of a healthy deployment.
func isRoutine(_ hclog.Level, message string, details ...any) bool {
	return slices.ContainsFunc(details, func(detail any) bool {
		err, ok := detail.(error)
		return ok && (message == "failed to get log" && errors.Is(err, raft.ErrLogNotFound) || // it sends a snapshot
			errors.Is(err, errDisconnected) || errors.Is(err, net.ErrClosed) || errors.Is(err, raft.ErrTransportShutdown) ||
			strings.HasPrefix(err.Error(), "cannot take snapshot now")) // just after a membership change
	})
}

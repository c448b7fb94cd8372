package quorumshift

import (
	"encoding/json/v2"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

const (
	recordFile         = "node.json"
	maxRememberedPeers = 16
	maxReplaced        = 64
)

// record is what makes a restarted server the same node. It's replaced by a rename, so every switch from one
// member to another takes effect at a single instant. Only the servers of one supervisor ever read it.
type record struct {
	Node     string    // random, and reported by /member
	ID       string    // the member's ID, or the one that the next member will have
	Seen     bool      // whether the node has ever seen a cluster
	Peers    []string  // the addresses of recent members, oldest first
	Replaced []history // those that this node knows /restart-alone to have ended
	Restored checksums // of the state that the last /restore loaded
	Retired  string    // the folder of a member that /retire ended
	Member   memberRecord
}

type memberRecord struct {
	Folder   string // "" if the node has no member
	History  history
	Standing standing
	Servers  []raft.Server // the latest committed list
	Hold     *hold
	Restart  *loneRestart // set until the log has the changes of /restart-alone
}

func (r *record) hasData() bool { return r.Member.Folder != "" && !r.Member.Standing.isRemoved() }

func (r *record) isReplaced(h history) bool { return slices.Contains(r.Replaced, h) }

func (r *record) addReplaced(histories ...history) {
	r.Replaced = appendRecent(r.Replaced, histories, maxReplaced)
}

func (r *record) addPeers(servers []raft.Server) {
	r.Peers = appendRecent(r.Peers, addressesOf(servers), maxRememberedPeers)
}

// appendRecent returns a new list that ends with the added items, and drops the oldest beyond the limit.
func appendRecent[T comparable](list, added []T, limit int) []T {
	list = slices.DeleteFunc(slices.Clone(list), func(item T) bool { return slices.Contains(added, item) })
	list = append(list, added...)
	return list[max(0, len(list)-limit):]
}

// readRecord returns an empty record if no server has written one.
func readRecord(folder string) (*record, error) {
	var saved record
	document, err := os.ReadFile(filepath.Join(folder, recordFile))
	if errors.Is(err, fs.ErrNotExist) {
		return &saved, nil
	}
	return &saved, errors.Join(err, json.Unmarshal(document, &saved))
}

// recorder holds the node's record. A change gets a shallow copy, so it must not modify a slice in place.
type recorder struct {
	folder string
	lock   sync.Mutex
	latest atomic.Pointer[record]
	dirty  bool // whether the file is behind
}

func (r *recorder) saved() *record { return r.latest.Load() }

// commit makes a change only if it can be stored.
func (r *recorder) commit(change func(*record)) error { return r.update(change, false) }

// note records news, which is true even if it can't be stored.
func (r *recorder) note(change func(*record)) {
	if err := r.update(change, true); err != nil {
		slog.Error("a restart would forget news about the cluster", "error", err)
	}
}

func (r *recorder) update(change func(*record), keepOnFailure bool) error {
	r.lock.Lock()
	defer r.lock.Unlock()
	next := *r.saved()
	change(&next)
	if !r.dirty && reflect.DeepEqual(&next, r.saved()) {
		return nil
	}
	err := r.write(&next)
	if err == nil || keepOnFailure {
		r.dirty = err != nil
		r.latest.Store(&next)
	}
	return err
}

func (r *recorder) write(next *record) error {
	path := filepath.Join(r.folder, recordFile)
	document, err := json.Marshal(next)
	if err == nil {
		err = os.WriteFile(path+".tmp", document, 0o600)
	}
	if err == nil {
		err = os.Rename(path+".tmp", path)
	}
	if err != nil {
		return fmt.Errorf("cannot store the node's record: %w", err)
	}
	return nil
}

// sweep deletes what a crashed server left unfinished.
func (r *recorder) sweep() {
	files, _ := os.ReadDir(r.folder)
	for _, file := range files {
		if !slices.Contains([]string{recordFile, countersFile, r.saved().Member.Folder, r.saved().Retired}, file.Name()) {
			_ = os.RemoveAll(filepath.Join(r.folder, file.Name()))
		}
	}
}

// A key-value store that stands in for your service. It serves PUT /KEY and GET /KEY (on the leader only),
// POST /snapshot and /health.
package main

import (
	"encoding/json"
	"io"
	"net/http"
	"sync"

	"github.com/hashicorp/raft"
)

type store struct {
	configurations
	values sync.Map
}

func (s *store) Apply(entry *raft.Log) any {
	var pair [2]string
	if err := json.Unmarshal(entry.Data, &pair); err != nil {
		return err
	}
	s.values.Store(pair[0], pair[1])
	return nil
}

// snapshot includes both configurations, and your snapshots must too. hashicorp/raft doesn't call
// StoreConfiguration for the log entries that a restored snapshot covers.
type snapshot struct {
	First, Committed raft.Configuration
	Values           map[string]string
}

func (s *store) Snapshot() (raft.FSMSnapshot, error) {
	saved := snapshot{Values: map[string]string{}}
	saved.First, saved.Committed = s.get()
	s.values.Range(func(key, value any) bool {
		saved.Values[key.(string)] = value.(string)
		return true
	})
	return saved, nil
}

func (s *store) Restore(reader io.ReadCloser) error {
	defer reader.Close()
	var saved snapshot
	if err := json.NewDecoder(reader).Decode(&saved); err != nil {
		return err
	}
	s.set(saved.First, saved.Committed)
	for key, value := range saved.Values { // keys are never deleted, so there's no need to clear the map
		s.values.Store(key, value)
	}
	return nil
}

func (s snapshot) Release() {}
func (s snapshot) Persist(sink raft.SnapshotSink) error {
	if err := json.NewEncoder(sink).Encode(s); err != nil {
		_ = sink.Cancel()
		return err
	}
	return sink.Close()
}

func (s *store) handler(node *raft.Raft) http.HandlerFunc {
	return func(writer http.ResponseWriter, request *http.Request) {
		var err error
		var value any
		switch key := request.URL.Path; {
		case key == "/health": // passes even without a quorum, or ECS would stop the surviving tasks
		case request.Method == http.MethodPost && key == "/snapshot":
			err = node.Snapshot().Error()
		case request.Method == http.MethodPut:
			var body struct{ Value string }
			if err = json.NewDecoder(request.Body).Decode(&body); err == nil {
				entry, _ := json.Marshal([2]string{key, body.Value})
				err = node.Apply(entry, requestTimeout).Error()
			}
		default:
			err = node.Barrier(requestTimeout).Error()
			value, _ = s.values.Load(key)
		}
		if err != nil {
			http.Error(writer, err.Error(), http.StatusServiceUnavailable)
			return
		}
		_ = json.NewEncoder(writer).Encode(map[string]any{"value": value})
	}
}

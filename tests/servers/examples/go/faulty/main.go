// The example's store, with the faults that the words in FAULTS name.
package main

import (
	"errors"
	"io"
	"log"
	"net/http"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"weak"

	"example.com/hashicorp-node/quorumshift"
	"github.com/hashicorp/raft"
)

const lostKey = "/kv/order"

type faulty struct{ *store }

var (
	loads    atomic.Int64
	previous weak.Pointer[store]
	errData  = errors.New("cannot handle the secret value \xff")
)

func has(fault string) bool { return slices.Contains(strings.Fields(os.Getenv("FAULTS")), fault) }

func (f faulty) Restore(reader io.ReadCloser) error {
	log.Print("loading a snapshot")
	if has("one-state") {
		if runtime.GC(); previous.Value() != nil {
			return errors.New("the previous state is still in memory")
		}
		previous = weak.Make(f.store)
	}
	if count := loads.Add(1); has("load") || has("reload") && count%2 == 0 {
		return errData
	}
	err := f.store.Restore(reader)
	if has("lossy-reader") {
		delete(f.items, lostKey)
	}
	return err
}

func (f faulty) Snapshot() (raft.FSMSnapshot, error) {
	if has("save") {
		panic(errData)
	}
	items, err := f.store.Snapshot()
	if has("lossy-writer") {
		delete(items.(snapshot), lostKey)
	}
	return items, err
}

func (f faulty) Checksum() string {
	switch value := f.get("/kv/checksum"); {
	case has("checksum"):
		panic(errData)
	case has("new-format"):
		return "new " + f.store.Checksum()
	case value != nil:
		return strings.ReplaceAll(*value, "?", "\xff")
	}
	return f.store.Checksum()
}

func newFaultyAPI(f faulty, entries *quorumshift.Log) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", newAPI(f.store, entries))
	mux.HandleFunc("/huge", func(_ http.ResponseWriter, r *http.Request) {
		_, _ = entries.Apply(r.Context(), make([]byte, 33<<20))
	})
	return mux
}

func main() {
	service := quorumshift.Service[faulty]{
		New:     func() faulty { return faulty{newStore()} },
		Handler: newFaultyAPI,
	}
	if has("new-format") {
		service.ChecksumFormat = "é"
		service.OldChecksums = map[string]func(faulty) string{"": func(f faulty) string { return f.store.Checksum() }}
	}
	if has("long-format") {
		service.OldChecksums[strings.Repeat("x", 1000)] = faulty.Checksum
	}
	if err := quorumshift.Run(service, os.Args[1:]); err != nil {
		log.Fatal(err)
	}
}

package quorumshift

import (
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"unsafe"
)

const (
	countersFile = "counters"
	// crashLoopLength is how many crashes without progress make a node stuck.
	crashLoopLength = 3
)

// vitals is what the supervisor and its servers tell each other.
type vitals struct {
	restarts  atomic.Uint64 // all crashes
	streak    atomic.Uint64 // the crashes since a server last made progress
	intent    atomic.Uint64 // why the server is exiting
	connected atomic.Bool   // whether the member was connected when its server last asked for a restart
}

// The values of vitals.intent. An exit code can't carry them, because the service may exit with any code.
const (
	crashed = iota
	wantsRestart
	givesUp
)

// progress is the part of a state machine's position that survives a crash. All fields are log indexes.
type progress struct {
	applied  atomic.Uint64
	executed atomic.Uint64 // the last command that any server applied without failing
	applying atomic.Uint64 // the entry that the service's Apply is working on
	suspect  atomic.Uint64 // the entry during which a server last died
	halted   atomic.Uint64 // the entry that can't be applied
	since    atomic.Uint64 // the last snapshot from another node
	accepted atomic.Uint64 // a snapshot whose wrong checksum an operator has accepted
}

// mapCounters keeps a struct of atomic values in a file, so that an update survives SIGKILL without costing
// a system call. The mapping is never released, because a request may still read a discarded member's.
func mapCounters[T vitals | progress](folder string) (*T, error) {
	file, err := os.OpenFile(filepath.Join(folder, countersFile), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	size := int(unsafe.Sizeof(*new(T)))
	if info, err := file.Stat(); err != nil {
		return nil, err
	} else if info.Size() == 0 {
		// Truncate wouldn't allocate the block, and a store would then crash on a full disk.
		if _, err := file.Write(make([]byte, size)); err != nil {
			return nil, err
		}
	}
	mapped, err := syscall.Mmap(int(file.Fd()), 0, size, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
	if err != nil {
		return nil, err
	}
	return (*T)(unsafe.Pointer(&mapped[0])), nil
}

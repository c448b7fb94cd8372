package quorumshift

import (
	"fmt"
	"os"
	"runtime/debug"
)

// memory is the limit that ECS sets for this container.
type memory struct {
	limited bool  // false outside ECS
	bytes   int64 // 0 if it's unknown
}

// fetchMemory returns the lower of the container's and the task's limits.
func fetchMemory() memory {
	result := memory{limited: os.Getenv(metadataVariable) != ""}
	for _, path := range []string{"", "/task"} {
		var metadata struct{ Limits struct{ Memory float64 } }
		if fetchMetadata(path, &metadata) != nil {
			return memory{limited: result.limited}
		}
		if bytes := int64(metadata.Limits.Memory) << 20; bytes > 0 && (result.bytes == 0 || bytes < result.bytes) {
			result.bytes = bytes
		}
	}
	return result
}

// fitsSecondState reports whether the process can load a snapshot of this size next to its own state. It
// allows for three times the state, because loading also needs buffers and leaves garbage.
func (m memory) fitsSecondState(snapshotBytes int64) bool {
	if !m.limited {
		return true
	}
	debug.FreeOSMemory()
	used := residentBytes()
	return used > 0 && used+3*max(used, min(snapshotBytes, m.bytes)) <= m.bytes*85/100
}

// isNearlyFull collects the garbage at 85% of the limit, and reports whether more than 75% remains in use.
func (m memory) isNearlyFull() bool {
	if m.bytes == 0 || residentBytes() <= m.bytes*85/100 {
		return false
	}
	debug.FreeOSMemory()
	return residentBytes() > m.bytes*75/100
}

// residentBytes returns 0 if it's unknown. Unlike the runtime's figures, it includes C libraries.
func residentBytes() int64 {
	var size, resident int64
	pages, _ := os.ReadFile("/proc/self/statm")
	_, _ = fmt.Sscan(string(pages), &size, &resident)
	return resident * int64(os.Getpagesize())
}

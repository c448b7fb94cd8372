package quorumshift

import (
	"fmt"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"strconv"
)

// memory is the limit that ECS sets for this container.
type memory struct {
	limited bool  // false outside ECS, unless a variable sets the limit
	bytes   int64 // 0 if it's unknown
}

// fetchMemory returns the lower of the container's and the task's limits, or else QUORUMSHIFT_MEMORY_MIB.
func fetchMemory() memory {
	var bytes int64
	for _, path := range []string{"", "/task"} {
		var metadata struct{ Limits struct{ Memory float64 } }
		if fetchMetadata(path, &metadata) != nil {
			bytes = 0
			break
		}
		if limit := int64(metadata.Limits.Memory) << 20; limit > 0 && (bytes == 0 || limit < bytes) {
			bytes = limit
		}
	}
	if mebibytes, err := strconv.ParseUint(os.Getenv("QUORUMSHIFT_MEMORY_MIB"), 10, 32); err == nil && bytes == 0 {
		bytes = int64(mebibytes) << 20
	}
	return memory{limited: bytes > 0 || os.Getenv(metadataVariable) != "", bytes: bytes}
}

func (m memory) percent(share int64) int64 { return m.bytes * share / 100 }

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

// residentBytes returns 0 if it's unknown. Unlike the runtime's figures, it includes C libraries. It leaves out
// mapped files, such as the log, which the kernel can take back.
func residentBytes() int64 {
	var size, resident, files int64
	pages, _ := os.ReadFile("/proc/self/statm")
	_, _ = fmt.Sscan(string(pages), &size, &resident, &files)
	return (resident - files) * int64(os.Getpagesize())
}

// liveBytes returns what the last garbage collection kept, plus the memory that Go doesn't manage.
func liveBytes() int64 {
	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"},
	}
	resident := residentBytes()
	metrics.Read(samples)
	managed := int64(samples[1].Value.Uint64() - samples[2].Value.Uint64())
	return int64(samples[0].Value.Uint64()) + max(0, resident-managed)
}

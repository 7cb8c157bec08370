package proctree

import (
	"slices"
	"strconv"
	"strings"
)

// MemoryAbove reports whether the processes together use more than limit bytes of anonymous and shared
// memory. Cached files do not count.
func (t *Tree) MemoryAbove(limit int64) (used int64, above bool) {
	members := t.members()

	// Resident sizes are cheap to read, but count a page once for each process that shares it.
	resident := make([]int64, len(members))
	for i, p := range members {
		resident[i], _ = sumSizes(p.pid, "status", "RssAnon:", "RssShmem:")
		used += resident[i]
	}
	if used <= limit {
		return used, false
	}

	for i, p := range members {
		if share, ok := sumSizes(p.pid, "smaps_rollup", "Pss_Anon:", "Pss_Shmem:"); ok {
			used += share - resident[i]
		}
	}
	return used, used > limit
}

// sumSizes adds up lines such as "RssAnon: 120 kB" of a file in /proc.
func sumSizes(pid int, file string, keys ...string) (bytes int64, found bool) {
	text, _ := readProc(pid, file)
	for line := range strings.Lines(text) {
		if fields := strings.Fields(line); len(fields) == 3 && slices.Contains(keys, fields[0]) {
			kib, _ := strconv.ParseInt(fields[1], 10, 64)
			bytes, found = bytes+kib<<10, true
		}
	}
	return bytes, found
}

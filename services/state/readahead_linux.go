package state

import "golang.org/x/sys/unix"

// readAheadBytes is the size of one read-ahead request. Linux may truncate larger requests.
const readAheadBytes = 128 << 10

// readAhead asks the kernel to prefetch the whole file, which is about to be scanned in key order. bbolt
// disables read-ahead, so with a cold page cache every page would need its own disk access.
func readAhead(h *handle) {
	info, err := h.file.Stat()
	if err != nil {
		return
	}
	for offset := int64(0); offset < info.Size(); offset += readAheadBytes {
		if unix.Fadvise(int(h.file.Fd()), offset, readAheadBytes, unix.FADV_WILLNEED) != nil {
			return
		}
	}
}

package natsserver

import (
	"os"
	"slices"
	"time"

	"nekoq/services/datafile"
)

// StreamFiles returns the files from which a server can load the stream in dir and its consumers. When messages
// expire, the server appends to these files, replaces them or unlinks them, so a hard link keeps the messages.
func StreamFiles(dir string) []string {
	return slices.Concat(glob(dir, "meta.???"), glob(dir, "obs/*/meta.???"), glob(dir, "obs/*/o.dat"), blockPaths(dir))
}

// CutBack ends the stream in dir with its last message from before a time, which also undoes the removals that
// were recorded after that message. It reports whether there is one. It changes no file in place.
func CutBack(dir string, before time.Time) (found bool, _ error) {
	for _, path := range slices.Backward(blockPaths(dir)) {
		content, err := os.ReadFile(path)
		if err != nil {
			return false, err
		}

		records := decompress(content)
		end := 0
		for rest := records; len(rest) >= minRecord && lengthOf(rest) >= minRecord && lengthOf(rest) <= len(rest); rest = rest[lengthOf(rest):] {
			stamp := time.Unix(0, int64(le.Uint64(rest[12:])))
			if le.Uint64(rest[4:])&(isErased|isTombstone) == 0 && stamp.Before(before) {
				end = len(records) - len(rest) + lengthOf(rest)
			}
		}
		if end > 0 {
			return true, datafile.Replace(path, records[:end])
		}

		if err := os.Remove(path); err != nil {
			return false, err
		}
	}
	return false, nil
}

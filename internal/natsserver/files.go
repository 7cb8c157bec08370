package natsserver

import (
	"crypto/sha256"
	"hash"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/minio/highwayhash"
	"github.com/nats-io/nats-server/v2/server"
)

// In these functions, store is the server's option StoreDir. Its layout is:
//
//	jetstream/ACCOUNT/streams/STREAM/obs/CONSUMER
//	jetstream/$SYS/_js_/GROUP

// MetaGroup is the Raft group that assigns streams and consumers to nodes.
const MetaGroup = "_meta_"

// HasStore reports whether a server has ever run JetStream on store.
func HasStore(store string) bool { return len(glob(store, server.JetStreamStoreDir)) > 0 }

// StreamDir returns the directory of a stream in the global account, which all clients use.
func StreamDir(store, stream string) string {
	return filepath.Join(store, server.JetStreamStoreDir, server.DEFAULT_GLOBAL_ACCOUNT, "streams", stream)
}

// StreamDirs returns the directories of the streams of all accounts. Each is named after its stream. A deletion
// first removes the metadata file, and then puts a dot before the name.
func StreamDirs(store string) []string {
	return glob(store, server.JetStreamStoreDir+"/*/streams/[^.]*")
}

// StoredStreams returns the names of the streams whose creation has ended, and whose deletion has not begun.
func StoredStreams(store string) (names []string) {
	for _, path := range glob(store, server.JetStreamStoreDir+"/*/streams/[^.]*/"+server.JetStreamMetaFile) {
		names = append(names, filepath.Base(filepath.Dir(path)))
	}
	return names
}

// RaftGroupDir returns the directory of the Raft log of MetaGroup, or of the group that the ClusterInfo of a
// stream or consumer names.
func RaftGroupDir(store, group string) string {
	return filepath.Join(store, server.JetStreamStoreDir, server.DEFAULT_SYSTEM_ACCOUNT, "_js_", group)
}

// glob returns the paths below dir that match. dir may contain the special characters of patterns.
func glob(dir, pattern string) []string {
	paths, _ := fs.Glob(os.DirFS(dir), pattern) // only a bad pattern fails
	for i, path := range paths {
		paths[i] = filepath.Join(dir, path)
	}
	return paths
}

func newHash(key string) hash.Hash64 {
	derived := sha256.Sum256([]byte(key))
	h, _ := highwayhash.NewDigest64(derived[:]) // only a key of another length fails
	return h
}

func checksum(h hash.Hash64, parts ...[]byte) []byte {
	h.Reset()
	for _, part := range parts {
		_, _ = h.Write(part) // it never fails
	}
	return h.Sum(nil)
}

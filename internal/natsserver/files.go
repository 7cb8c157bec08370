package natsserver

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"hash"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/minio/highwayhash"
	"github.com/nats-io/nats-server/v2/server"

	"nekoq/services/datafile"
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

// SetSingleReplica rewrites the metadata files of the stream in dir and of its consumers for one replica.
func SetSingleReplica(dir string) error {
	err := updateStreamMeta(dir, map[string]any{"num_replicas": 1, "placement": nil})
	if errors.Is(err, fs.ErrNotExist) {
		return nil // the stream is incomplete
	}

	for _, c := range glob(dir, "obs/*") {
		if _, e := updateMeta(c, map[string]any{"num_replicas": 0}); e != nil && !errors.Is(e, fs.ErrNotExist) {
			err = errors.Join(err, e)
		}
	}
	return err
}

func updateStreamMeta(dir string, fields map[string]any) error {
	text, err := updateMeta(dir, fields)
	if err != nil {
		return err
	}
	return writeMetaSum(dir, text)
}

func writeMetaSum(dir string, meta []byte) error {
	return datafile.Replace(filepath.Join(dir, server.JetStreamMetaFileSum), hex.AppendEncode(nil, checksum(newHash(filepath.Base(dir)), meta)))
}

// updateMeta sets fields of the JSON metadata file in dir, and returns its new content. A nil value
// removes the field.
func updateMeta(dir string, fields map[string]any) ([]byte, error) {
	path := filepath.Join(dir, server.JetStreamMetaFile)
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}

	var meta map[string]json.RawMessage
	if err := json.Unmarshal(text, &meta); err != nil {
		return nil, err
	}

	for name, value := range fields {
		delete(meta, name)
		if value != nil {
			if meta[name], err = json.Marshal(value); err != nil {
				return nil, err
			}
		}
	}

	if text, err = json.Marshal(meta); err != nil {
		return nil, err
	}
	return text, datafile.Replace(path, text)
}

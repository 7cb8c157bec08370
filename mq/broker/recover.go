package broker

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/minio/highwayhash"
	"github.com/nats-io/nats-server/v2/server"

	"nekoq/services/datafile"
	"nekoq/services/errs"
)

// RecoverStreams makes the local stream replicas of a node that has lost its cluster usable again.
// Replicated streams would never regain a quorum, so it reduces them to one replica and moves them from
// the clustered directory to the standalone one. It is idempotent.
func RecoverStreams(dataDir string) error {
	from := filepath.Join(dataDir, FolderName, clusterDir)
	dirs, err := filepath.Glob(filepath.Join(from, "jetstream", "*", "streams", "*"))
	if err != nil {
		return err
	}

	kept := false
	for _, dir := range dirs {
		rel, err := filepath.Rel(from, dir)
		if err != nil {
			return err
		}
		to := filepath.Join(dataDir, FolderName, standaloneDir, rel)
		if _, err := os.Stat(to); err == nil {
			kept = true // the stream's move into the cluster had not finished
			continue
		}

		err = errors.Join(setSingleReplica(dir), os.MkdirAll(filepath.Dir(to), 0o700))
		if err == nil {
			err = os.Rename(dir, to)
		}
		if err != nil {
			return errs.File("the stream in "+dir, err, "")
		}
	}

	if kept {
		return nil
	}
	return os.RemoveAll(from)
}

// setSingleReplica rewrites nats-server's metadata files of the stream in dir and of its consumers for one replica.
func setSingleReplica(dir string) error {
	text, err := updateMeta(dir, map[string]any{"num_replicas": 1, "placement": nil})
	if errors.Is(err, fs.ErrNotExist) {
		return nil // the stream is incomplete
	}
	if err != nil {
		return err
	}
	key := sha256.Sum256([]byte(filepath.Base(dir)))
	sum, err := highwayhash.NewDigest64(key[:])
	if err != nil {
		return err
	}
	_, _ = sum.Write(text) // it never fails
	if err := datafile.Replace(filepath.Join(dir, server.JetStreamMetaFileSum), []byte(hex.EncodeToString(sum.Sum(nil)))); err != nil {
		return err
	}

	consumers, err := filepath.Glob(filepath.Join(dir, "obs", "*"))
	for _, c := range consumers {
		if _, e := updateMeta(c, map[string]any{"num_replicas": 0}); e != nil && !errors.Is(e, fs.ErrNotExist) {
			err = errors.Join(err, e)
		}
	}
	return err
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

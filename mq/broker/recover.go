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

// RecoverStreams gives a node that has lost its cluster the streams of which it has a copy: from the
// folder of a server with others into that of a server alone. A stream whose group had several copies
// would find no majority of them again. It may be called again.
func RecoverStreams(dataDir string) error {
	from := filepath.Join(dataDir, FolderName, folderCluster)
	folders, err := filepath.Glob(filepath.Join(from, "jetstream", "*", "streams", "*"))
	if err != nil {
		return err
	}

	kept := false
	for _, folder := range folders {
		inside, err := filepath.Rel(from, folder)
		if err != nil {
			return err
		}
		to := filepath.Join(dataDir, FolderName, folderAlone, inside)
		if _, err := os.Stat(to); err == nil {
			kept = true // it was on its way into the cluster
			continue
		}

		err = errors.Join(keepOneCopy(folder), os.MkdirAll(filepath.Dir(to), 0o700))
		if err == nil {
			err = os.Rename(folder, to)
		}
		if err != nil {
			return errs.File("the stream in "+folder, err, "")
		}
	}

	if kept {
		return nil
	}
	return os.RemoveAll(from)
}

// keepOneCopy changes the description of a stream and its consumers, as nats-server keeps them.
func keepOneCopy(folder string) error {
	text, err := changeMeta(folder, map[string]any{"num_replicas": 1, "placement": nil})
	if errors.Is(err, fs.ErrNotExist) {
		return nil // it was not whole
	}
	if err != nil {
		return err
	}
	key := sha256.Sum256([]byte(filepath.Base(folder)))
	sum, err := highwayhash.NewDigest64(key[:])
	if err != nil {
		return err
	}
	_, _ = sum.Write(text) // it never fails
	if err := datafile.Replace(filepath.Join(folder, server.JetStreamMetaFileSum), []byte(hex.EncodeToString(sum.Sum(nil)))); err != nil {
		return err
	}

	consumers, err := filepath.Glob(filepath.Join(folder, "obs", "*"))
	for _, c := range consumers {
		if _, e := changeMeta(c, map[string]any{"num_replicas": 0}); e != nil && !errors.Is(e, fs.ErrNotExist) {
			err = errors.Join(err, e)
		}
	}
	return err
}

// changeMeta replaces members of a description, and gives its new text. nil takes one out.
func changeMeta(folder string, members map[string]any) ([]byte, error) {
	path := filepath.Join(folder, server.JetStreamMetaFile)
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}

	var all map[string]json.RawMessage
	if err := json.Unmarshal(text, &all); err != nil {
		return nil, err
	}

	for name, value := range members {
		delete(all, name)
		if value != nil {
			if all[name], err = json.Marshal(value); err != nil {
				return nil, err
			}
		}
	}

	if text, err = json.Marshal(all); err != nil {
		return nil, err
	}
	return text, datafile.Replace(path, text)
}

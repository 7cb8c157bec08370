package natsserver

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/services/datafile"
)

// ErrConsumerAtRisk means that a server must not start on these files yet. It would skip a consumer, and a stream
// with interest retention would then delete the messages that only this consumer waits for.
var ErrConsumerAtRisk = errors.New("a consumer would be lost")

// metaFiles are the metadata file of a stream or consumer, and its checksum. The server skips their owner unless
// they match.
type metaFiles struct {
	dir string
	key string // of the checksum
}

func streamMeta(dir string) metaFiles { return metaFiles{dir: dir, key: filepath.Base(dir)} }

func consumerMeta(streamDir, name string) metaFiles {
	return metaFiles{dir: filepath.Join(streamDir, "obs", name), key: filepath.Base(streamDir) + "/" + name}
}

// consumerMetas returns the consumers that have a metadata file.
func consumerMetas(streamDir string) (consumers []metaFiles) {
	for _, path := range glob(streamDir, "obs/*/"+server.JetStreamMetaFile) {
		name := filepath.Base(filepath.Dir(path))
		consumers = append(consumers, consumerMeta(streamDir, name))
	}
	return consumers
}

func (m metaFiles) path() string    { return filepath.Join(m.dir, server.JetStreamMetaFile) }
func (m metaFiles) sumPath() string { return filepath.Join(m.dir, server.JetStreamMetaFileSum) }

// statePath returns the file with a consumer's position.
func (m metaFiles) statePath() string { return filepath.Join(m.dir, "o.dat") }

func (m metaFiles) sumOf(text []byte) []byte {
	return hex.AppendEncode(nil, checksum(newHash(m.key), text))
}

func (m metaFiles) writeSum(text []byte) error { return datafile.Replace(m.sumPath(), m.sumOf(text)) }

// overwriteSum is writeSum in place, which needs no free space. A crash cannot tear a write within one sector.
func (m metaFiles) overwriteSum(text []byte) error {
	file, err := os.OpenFile(m.sumPath(), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()

	size, err := file.Write(m.sumOf(text))
	if err != nil {
		return err
	}
	if err := file.Truncate(int64(size)); err != nil {
		return err
	}
	return file.Sync()
}

// hasOlderSum reports whether the metadata was written after its checksum: by an operator, or by nats-server 2.15.3
// or update just before a crash. A failing disk changes no times.
func (m metaFiles) hasOlderSum() bool { return modTime(m.path()).After(modTime(m.sumPath())) }

// SetSingleReplica rewrites the metadata files of the stream in dir and of its consumers for one replica. It is idempotent.
func SetSingleReplica(dir string) error {
	err := streamMeta(dir).update(map[string]any{"num_replicas": 1, "placement": nil})
	if errors.Is(err, fs.ErrNotExist) {
		return nil // the stream is incomplete
	}

	for _, consumer := range consumerMetas(dir) {
		err = errors.Join(err, consumer.update(map[string]any{"num_replicas": 0}))
	}
	return err
}

// update is updateMeta with a new checksum.
func (m metaFiles) update(fields map[string]any) error {
	text, err := updateMeta(m.dir, fields)
	if err != nil {
		return err
	}
	return m.writeSum(text)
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

// repairConsumer fails with ErrConsumerAtRisk, unless the server will load the consumer or can skip a damaged one
// without a loss of messages.
func repairConsumer(m metaFiles, retention server.RetentionPolicy) error {
	isDamaged, err := repairConsumerSum(m)
	if errors.Is(err, fs.ErrNotExist) && retention == server.InterestPolicy {
		isDamaged, err = addConsumerSum(m)
	}

	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil // a crash has interrupted its creation or deletion
	case err != nil:
		return fmt.Errorf("%w: %w; make the file readable and writable, or free disk space", ErrConsumerAtRisk, err)
	case isDamaged && retention == server.InterestPolicy:
		return fmt.Errorf("%w with its messages: %s does not match its checksum; check the file and save it again",
			ErrConsumerAtRisk, m.path())
	}
	return nil
}

// addConsumerSum writes the missing checksum of a consumer. That may undo a deletion that a crash has interrupted,
// which is better than to lose the messages of a consumer that nobody has deleted.
func addConsumerSum(m metaFiles) (isDamaged bool, _ error) {
	text, err := os.ReadFile(m.path())
	if err != nil {
		return false, err
	}
	if _, ok := decodeConsumer(text); !ok {
		return true, nil
	}
	return false, m.writeSum(text)
}

// repairConsumerSum replaces the checksum of a consumer whose metadata is intact. nats-server 2.15.3 never checked it,
// and our releases with that version did not update it in SetSingleReplica.
func repairConsumerSum(m metaFiles) (isDamaged bool, _ error) {
	text, err := os.ReadFile(m.path())
	if err != nil {
		return false, err
	}
	sum, err := os.ReadFile(m.sumPath())
	if err != nil {
		return false, err
	}

	if bytes.Equal(sum, m.sumOf(text)) || m.hasStagedUpdate(sum) {
		return false, nil
	}
	if !isIntactConsumer(m, text, sum) {
		return true, nil
	}
	return false, m.overwriteSum(text)
}

// hasStagedUpdate reports whether sum belongs to new metadata, which the server will move into place.
func (m metaFiles) hasStagedUpdate(sum []byte) bool {
	staged, err := os.ReadFile(m.path() + ".new")
	return err == nil && bytes.Equal(sum, m.sumOf(staged))
}

func decodeConsumer(text []byte) (info server.FileConsumerInfo, ok bool) {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	ok = json.Valid(text) && decoder.Decode(&info) == nil
	return info, ok
}

// isDamagedSum reports whether stored is malformed, or has one half in common with computed. The checksum of other
// metadata would differ throughout.
func isDamagedSum(stored, computed []byte) bool {
	if _, err := hex.DecodeString(string(stored)); err != nil || len(stored) != len(computed) {
		return true
	}
	half := len(computed) / 2
	return bytes.HasPrefix(stored, computed[:half]) || bytes.HasSuffix(stored, computed[half:])
}

// isIntactConsumer reports whether something other than damage to text explains why it does not match sum.
func isIntactConsumer(m metaFiles, text, sum []byte) bool {
	info, ok := decodeConsumer(text)
	if !ok {
		return false
	}
	if m.hasOlderSum() || isDamagedSum(sum, m.sumOf(text)) {
		return true
	}

	// A copy of the directory may have other times. SetSingleReplica changed only the order of the fields and the
	// number of replicas, so the old checksum can still verify the rest.
	if info.Replicas != 0 {
		return false
	}
	for replicas := range server.StreamMaxReplicas + 1 {
		info.Replicas = replicas
		original, err := json.Marshal(&info)
		if err == nil && bytes.Equal(sum, m.sumOf(original)) {
			return true
		}
	}
	return false
}

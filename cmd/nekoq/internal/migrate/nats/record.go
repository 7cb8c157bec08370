package nats

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/services/errs"
)

// The types of the objects that the migration tracks.
const (
	typeCopy   = "stream" // a copyRecord for each stream
	typeInputs = "inputs" // the inputs of each stream before the freeze
	typePause  = "pause"  // for STREAM.CONSUMER, the end of a pause that began before the freeze
)

// copyRecord describes the copy of a stream.
type copyRecord struct {
	Created time.Time           `json:"created"` // of the original
	Bytes   uint64              `json:"bytes"`
	Last    uint64              `json:"last,omitempty"` // the original's last sequence
	Config  server.StreamConfig `json:"config"`         // for Open
	// Original and Copy are the fingerprints of both sides. They are empty until the copy is complete.
	Original string `json:"original,omitempty"`
	Copy     string `json:"copy,omitempty"`
}

func object(objectType, name string, data any) migrate.Object {
	return migrate.Object{Type: objectType, Name: name, Data: encode(data)}
}

func tracked[T any](run *migrate.Run, objectType string) (map[string]T, error) {
	all := map[string]T{}
	for name, data := range run.Tracked(objectType) {
		var value T
		if err := json.Unmarshal(data, &value); err != nil {
			return nil, errs.New(errs.Corrupt, "cannot read %s %q in the migration's record: %v", objectType, name, err)
		}
		all[name] = value
	}
	return all, nil
}

// encode returns the JSON of a value that came from JSON, and therefore has one.
func encode(v any) []byte {
	data, _ := json.Marshal(v)
	return data
}

// extent changes whenever the messages of a stream do, since messages are only appended and removed.
type extent struct{ Messages, Bytes, Last uint64 }

func (s *stream) extent() extent { return extent{s.State.Msgs, s.State.Bytes, s.State.LastSeq} }

// fingerprint changes when a stream must be copied again.
func (s *stream) fingerprint() string {
	hash := sha256.New()
	hash.Write(encode([]any{s.Config, s.extent()}))
	for _, name := range sortedKeys(s.consumers) {
		if c := s.consumers[name]; !isTransient(c.Config) && !feedsStream(c.Config) {
			hash.Write(consumerState(c))
		}
	}
	return hex.EncodeToString(hash.Sum(nil))
}

func consumerState(c *server.ConsumerInfo) []byte {
	return encode([]any{c.Config, c.Delivered.Consumer, c.Delivered.Stream, c.AckFloor.Stream, c.NumAckPending})
}

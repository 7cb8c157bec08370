package state

import (
	"crypto/sha256"
	"fmt"
	"strconv"

	"nekoq/services/command"
	"nekoq/services/record"
)

// KindSkipped is the kind of the command in a Skipped entry.
const KindSkipped command.Kind = 0x0011

// skippedEntry identifies a log entry that an operator has skipped.
type skippedEntry struct {
	Index, Bytes uint64
	SHA256       []byte
}

func (s *skippedEntry) Fields(c *record.Codec) {
	c.Uint(&s.Index)
	c.Uint(&s.Bytes)
	c.Bytes(&s.SHA256)
}

// Skipped returns a replacement for a log entry that cannot be applied. The replacement only writes an
// audit record. It depends only on the arguments, so every node builds the same entry.
func Skipped(index uint64, entry []byte) []byte {
	sum := sha256.Sum256(entry)
	cmd := command.Command{
		Kind: KindSkipped, Actor: "internal:skip-entry",
		Payload: record.Encode(&skippedEntry{Index: index, Bytes: uint64(len(entry)), SHA256: sum[:]}),
	}

	// A malformed entry yields no time, which leaves the replicated clock unchanged.
	_ = command.ParseBatch(entry, func(c *command.Command) error {
		cmd.Time = max(cmd.Time, c.Time)
		return nil
	})
	return command.AppendBatch(nil, []command.Command{cmd})
}

func applySkipped(tx *Tx, cmd *command.Command) ([]byte, error) {
	s, err := record.Decode[skippedEntry](cmd.Payload)
	if err != nil {
		return nil, err
	}
	tx.Note(Note{
		Kind: "system", Name: strconv.AppendUint([]byte("log/"), s.Index, 10), Action: "skip",
		Detail: fmt.Sprintf("log entry of %d bytes, SHA-256 %x", s.Bytes, s.SHA256),
	})
	tx.wrote = true
	return nil, nil
}

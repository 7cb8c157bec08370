package table

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"strconv"

	"github.com/zeebo/xxh3"

	"nekoq/internal/bytesize"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

const (
	// fullBlockBytes is the size from which a block accepts no more lines. It is small because
	// LocalSwitch rewrites the newest block with each change.
	fullBlockBytes = 1 << 10
	// maxDetailBytes limits Line.Detail.
	maxDetailBytes = 256
)

const indexTail = "audit_tail"

// tail is an in-memory index that holds the newest block and the state needed to append to it. It is
// derived from the tables.
type tail struct {
	settings     Settings
	key          []byte // nil before the first line
	block        []byte
	flushed      bool   // block is completely stored in the table
	earlierBytes uint64 // total size of all earlier blocks
	next         uint64 // number of the next line
	codec        blockCodec
}

// Rebuild implements state.Index.
func (t *tail) Rebuild(r state.Reader) {
	*t = tail{next: 1}
	if row, ok := r.Get(Meta, settingsKey); ok {
		t.Change(Meta, settingsKey, row)
	}
	r.ScanReverse(Blocks, nil, nil, func(key, value []byte) bool {
		t.resume(bytes.Clone(key), append(make([]byte, 0, fullBlockBytes+fullBlockBytes/4), value...))
		return false
	})
}

// resume makes a stored block the one that new lines are appended to.
func (t *tail) resume(key, block []byte) {
	var b Block
	if err := b.decode(key, block); err != nil {
		panic(err) // stops the node
	}
	t.key = key
	t.block = block
	t.flushed = true
	t.earlierBytes = b.EarlierBytes
	t.next = b.First + uint64(len(b.Lines))
	t.codec = b.codec
}

// Change implements state.Index.
func (t *tail) Change(_ state.TableID, key, value []byte) {
	if !bytes.Equal(key, settingsKey) {
		return
	}
	s, err := record.Decode[Settings](value)
	if err != nil {
		panic(err)
	}
	s.Salt = bytes.Clone(s.Salt)
	t.settings = s
}

// Freeze implements state.Index. Views need no copy, because they read the tables.
func (t *tail) Freeze() any { return nil }

// Save implements state.Index. After a rollback, new lines overwrite the discarded ones in the block's
// buffer. That is safe because no view has seen those bytes.
func (t *tail) Save() func() {
	settings := t.settings
	key := t.key
	block := t.block
	return func() {
		*t = tail{next: 1}
		if key != nil {
			t.resume(key, block)
		}
		t.settings = settings
	}
}

// appendNotes is the state machine's audit hook. It appends a line for each note that the command's applier recorded.
func appendNotes(tx *state.Tx, cmd *command.Command, notes []state.Note) {
	t := tx.Index(indexTail).(*tail)
	l := Line{Revision: tx.Next(), Time: tx.Time() / 1e6, From: cmd.From, Request: cmd.Request}
	if t.settings.Disabled && cmd.Kind != KindSettings {
		return
	}
	if cmd.Kind == KindSettings || cmd.Kind == state.KindClusterVersion {
		l.Revision = tx.Revision() // these have no revision of their own
	}

	var session [2*20 + 1]byte
	if l.Request == "" && cmd.Session != 0 {
		// A full session ID is secret. Its last digits are enough to distinguish one user's clients.
		id := append(strconv.AppendUint(session[:0], cmd.Session%1_000_000, 10), '.')
		l.Request = string(strconv.AppendUint(id, cmd.Seq, 10))
	}

	var before, after [fingerprintBytes]byte
	for i := range notes {
		n := &notes[i]
		if n.Kind == "" {
			continue
		}

		l := l // so that the name stays on the stack
		if l.Actor = n.By; l.Actor == "" {
			l.Actor = cmd.Actor
		}
		l.Kind = n.Kind
		l.Name = string(n.Name)
		l.Action = n.Action
		l.Detail = truncateDetail(n.Detail)
		l.Before = t.fingerprint(&before, n.Before)
		l.After = t.fingerprint(&after, n.After)
		t.add(tx, &l)
	}
	t.flush(tx)
}

// fingerprint returns a salted hash of value in buf, or nil if the value is empty or there is no salt
// yet. A reader of the audit log can see that two values are equal, but cannot test guesses.
func (t *tail) fingerprint(buf *[fingerprintBytes]byte, value []byte) []byte {
	if len(value) == 0 || len(t.settings.Salt) != saltBytes {
		return nil
	}
	var b [saltBytes + 16 + 8]byte
	copy(b[:], t.settings.Salt)
	sum := xxh3.Hash128(value)
	binary.BigEndian.PutUint64(b[saltBytes:], sum.Hi)
	binary.BigEndian.PutUint64(b[saltBytes+8:], sum.Lo)
	binary.BigEndian.PutUint64(b[saltBytes+16:], uint64(len(value)))
	digest := sha256.Sum256(b[:])
	return buf[:copy(buf[:], digest[:])]
}

// add appends a line. It first starts a new block if the current one is full.
func (t *tail) add(tx *state.Tx, l *Line) {
	if t.key == nil || len(t.block) >= fullBlockBytes {
		t.startBlock(tx)
	}
	t.block = t.codec.appendLine(t.block, l)
	t.flushed = false
	t.next++
}

// startBlock begins the block whose first line is t.next.
func (t *tail) startBlock(tx *state.Tx) {
	link := [hashBytes]byte{}
	if t.key != nil {
		t.flush(tx)
		link = HashBlock(t.key, t.block)
		t.earlierBytes += uint64(len(t.block))
	}
	t.key = blockKey(t.next)
	t.block = binary.AppendUvarint(append(make([]byte, 0, fullBlockBytes+fullBlockBytes/4), link[:]...), t.earlierBytes)
	t.codec.reset()
}

// flush stores the newest block without copying it. Later lines are appended to the same buffer, beyond
// the stored length.
func (t *tail) flush(tx *state.Tx) {
	if t.key != nil && !t.flushed {
		tx.Put(Blocks, t.key, t.block[:len(t.block):len(t.block)])
		t.flushed = true
	}
}

// HashBlock returns a block's hash, which is stored at the start of the next block.
func HashBlock(key, block []byte) [hashBytes]byte {
	h := sha256.New()
	_, _ = h.Write(key)
	_, _ = h.Write(block)
	return [hashBytes]byte(h.Sum(nil))
}

// truncateDetail shortens text to maxDetailBytes, at a character boundary.
func truncateDetail(text string) string {
	if len(text) <= maxDetailBytes {
		return text
	}
	return bytesize.Truncate(text, maxDetailBytes-len("…")) + "…"
}

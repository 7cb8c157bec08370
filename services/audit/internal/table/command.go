package table

import (
	"bytes"
	"encoding/binary"

	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// These limits affect the results of appliers, so they must be the same on every node.
const (
	MaxTrimBlocks   = 1_000 // per command
	MaxRequestLines = 200   // per command
	saltBytes       = 16
)

var (
	settingsKey = []byte("settings")
	firstKey    = []byte("first")
)

// Settings apply to the whole cluster. Until they are first stored, lines are recorded without fingerprints.
type Settings struct {
	Disabled bool
	Salt     []byte // 16 random bytes that salt the fingerprints
}

// Fields defines the stored encoding.
func (s *Settings) Fields(c *record.Codec) {
	c.Bool(&s.Disabled)
	c.Bytes(&s.Salt)
}

// ReadSettings returns the settings. ok is false if none are stored yet.
func ReadSettings(r state.Reader) (s Settings, ok bool, err error) {
	return statetable.Read[Settings](r, Meta, settingsKey)
}

func applySettings(tx *state.Tx, cmd *command.Command, s Settings) ([]byte, error) {
	if len(s.Salt) != saltBytes {
		return nil, errs.Invalid("salt", len(s.Salt), "16 bytes")
	}
	old, _, err := ReadSettings(tx)
	if err != nil {
		return nil, err
	}

	if old.Disabled == s.Disabled && bytes.Equal(old.Salt, s.Salt) {
		return nil, nil
	}
	if old.Disabled != s.Disabled {
		action := "enable"
		if s.Disabled {
			action = "disable"
		}
		tx.Note(state.Note{Kind: "system", Name: []byte("audit"), Action: action})
	} else {
		tx.Note(state.Note{})
	}
	tx.Put(Meta, settingsKey, cmd.Payload)
	return nil, nil
}

// ChainStart records where the hash chain starts after older blocks were trimmed.
type ChainStart struct {
	Number   uint64 // number of the first remaining line
	PrevHash []byte // the expected Block.PrevHash of its block
}

// Fields defines the stored encoding.
func (f *ChainStart) Fields(c *record.Codec) {
	c.Uint(&f.Number)
	c.Bytes(&f.PrevHash)
}

// ReadFirst returns the start of the hash chain.
func ReadFirst(r state.Reader) (ChainStart, error) {
	row, ok := r.Get(Meta, firstKey)
	if !ok {
		return ChainStart{Number: 1, PrevHash: make([]byte, hashBytes)}, nil
	}
	return record.Decode[ChainStart](row)
}

// Trim is the payload of KindTrim, which deletes the oldest blocks.
type Trim struct {
	Keep uint64 // first line number of the oldest block to keep
}

// Fields defines the stored encoding.
func (t *Trim) Fields(c *record.Codec) { c.Uint(&t.Keep) }

// Trimmed is the result of KindTrim: the number of deleted blocks.
type Trimmed struct{ Blocks uint64 }

// Fields defines the stored encoding.
func (t *Trimmed) Fields(c *record.Codec) { c.Uint(&t.Blocks) }

func applyTrim(tx *state.Tx, p Trim) ([]byte, error) {
	// Never delete the newest block, because the next line continues from it.
	newest := tx.Index(indexTail).(*tail).key
	var expired [][]byte
	first := ChainStart{}
	tx.Scan(Blocks, nil, nil, func(key, block []byte) bool {
		if number := binary.BigEndian.Uint64(key); number >= p.Keep || len(expired) == MaxTrimBlocks || bytes.Equal(key, newest) {
			first = ChainStart{Number: number, PrevHash: bytes.Clone(block[:hashBytes])}
			return false
		}
		expired = append(expired, key)
		return true
	})
	for _, key := range expired {
		tx.DeleteFound(Blocks, key)
	}
	if len(expired) > 0 {
		tx.Put(Meta, firstKey, record.Encode(&first))
	}
	return record.Encode(&Trimmed{uint64(len(expired))}), nil
}

// RequestBatch is the payload of KindSeen: a node's batch of requests that have no command of their own, namely
// rejected requests and audited reads.
type RequestBatch struct {
	Node  string
	Lines []RequestLine
}

// RequestLine is one request in RequestBatch. See Line for its fields.
type RequestLine struct {
	Actor, From, Request       string
	Kind, Name, Action, Detail string
	ErrorCode                  string
	Count                      uint64
}

// Fields defines the stored encoding.
func (s *RequestBatch) Fields(c *record.Codec) {
	c.String(&s.Node)
	record.List(c, &s.Lines, func(c *record.Codec, l *RequestLine) {
		for _, text := range []*string{&l.Actor, &l.From, &l.Request, &l.Kind, &l.Name, &l.Action, &l.Detail, &l.ErrorCode} {
			c.String(text)
		}
		c.Uint(&l.Count)
	})
}

func applyRequests(tx *state.Tx, p RequestBatch) ([]byte, error) {
	if len(p.Lines) > MaxRequestLines || p.Node == "" {
		return nil, errs.Invalid("lines", len(p.Lines), "up to 200 entries and a node ID")
	}

	t := tx.Index(indexTail).(*tail)
	if t.settings.Disabled {
		return nil, nil
	}
	for i := range p.Lines {
		s := &p.Lines[i]
		t.add(tx, &Line{
			Revision: tx.Revision(), Time: tx.Time() / 1e6, Actor: s.Actor, From: s.From, Request: s.Request,
			Kind: s.Kind, Name: s.Name, Action: s.Action, Detail: truncateDetail(s.Detail),
			Node: p.Node, ErrorCode: s.ErrorCode, Count: s.Count,
		})
	}
	t.flush(tx)
	return nil, nil
}

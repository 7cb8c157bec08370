package table

import (
	"bytes"
	"encoding/binary"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// These limits affect the results of appliers, so they must be the same on every node.
const (
	MaxTrimBlocks = 1_000 // per command
	MaxSeenLines  = 200   // per command
	saltBytes     = 16
)

var (
	settingsKey = []byte("settings")
	firstKey    = []byte("first")
)

// Settings apply to the whole cluster. Until they are first stored, lines are recorded without fingerprints.
type Settings struct {
	Off  bool
	Salt []byte // 16 random bytes that salt the fingerprints
}

// Fields defines the stored encoding.
func (s *Settings) Fields(c *record.Codec) {
	c.Bool(&s.Off)
	c.Bytes(&s.Salt)
}

// ReadSettings returns the settings. ok is false if none are stored yet.
func ReadSettings(r state.Reader) (s Settings, ok bool, err error) {
	row, ok := r.Get(Meta, settingsKey)
	if ok {
		s, err = record.Decode[Settings](row)
	}
	return s, ok, err
}

func applySettings(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	s, err := record.Decode[Settings](cmd.Payload)
	if err != nil {
		return nil, err
	}
	if len(s.Salt) != saltBytes {
		return nil, errs.Invalid("salt", len(s.Salt), "16 bytes")
	}
	old, _, err := ReadSettings(tx)
	if err != nil {
		return nil, err
	}

	if old.Off == s.Off && bytes.Equal(old.Salt, s.Salt) {
		return nil, nil
	}
	if old.Off != s.Off {
		action := "enable"
		if s.Off {
			action = "disable"
		}
		tx.Note(state.Note{Kind: "system", Name: []byte("audit"), Action: action})
	} else {
		tx.Note(state.Note{})
	}
	tx.Put(Meta, settingsKey, cmd.Payload)
	return nil, nil
}

// First records where the hash chain starts after older blocks were trimmed.
type First struct {
	Number uint64 // number of the first remaining line
	Link   []byte // the expected Block.Link of its block
}

// Fields defines the stored encoding.
func (f *First) Fields(c *record.Codec) {
	c.Uint(&f.Number)
	c.Bytes(&f.Link)
}

// ReadFirst returns the start of the hash chain.
func ReadFirst(r state.Reader) (First, error) {
	row, ok := r.Get(Meta, firstKey)
	if !ok {
		return First{Number: 1, Link: make([]byte, hashBytes)}, nil
	}
	return record.Decode[First](row)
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

func applyTrim(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[Trim](cmd.Payload)
	if err != nil {
		return nil, err
	}

	// Never delete the newest block, because the next line continues from it.
	newest := tx.Index(indexTail).(*tail).key
	var expired [][]byte
	first := First{}
	tx.Scan(Blocks, nil, nil, func(key, block []byte) bool {
		if number := binary.BigEndian.Uint64(key); number >= p.Keep || len(expired) == MaxTrimBlocks || bytes.Equal(key, newest) {
			first = First{Number: number, Link: bytes.Clone(block[:hashBytes])}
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

// Seen is the payload of KindSeen: a node's batch of requests that have no command of their own, namely
// rejected requests and audited reads.
type Seen struct {
	Node  string
	Lines []SeenLine
}

// SeenLine is one request in Seen. See Line for its fields.
type SeenLine struct {
	Who, From, Request         string
	Kind, Name, Action, Detail string
	Refused                    string
	Count                      uint64
}

// Fields defines the stored encoding.
func (s *Seen) Fields(c *record.Codec) {
	c.String(&s.Node)
	record.List(c, &s.Lines, func(c *record.Codec, l *SeenLine) {
		for _, text := range []*string{&l.Who, &l.From, &l.Request, &l.Kind, &l.Name, &l.Action, &l.Detail, &l.Refused} {
			c.String(text)
		}
		c.Uint(&l.Count)
	})
}

func applySeen(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[Seen](cmd.Payload)
	if err != nil {
		return nil, err
	}
	if len(p.Lines) > MaxSeenLines || p.Node == "" {
		return nil, errs.Invalid("lines", len(p.Lines), "up to 200 entries and a node ID")
	}

	t := tx.Index(indexTail).(*tail)
	if t.settings.Off {
		return nil, nil
	}
	for i := range p.Lines {
		s := &p.Lines[i]
		t.add(tx, &Line{
			Revision: tx.Revision(), Time: tx.Time() / 1e6, Who: s.Who, From: s.From, Request: s.Request,
			Kind: s.Kind, Name: s.Name, Action: s.Action, Detail: truncateDetail(s.Detail),
			Node: p.Node, Refused: s.Refused, Count: s.Count,
		})
	}
	t.flush(tx)
	return nil, nil
}

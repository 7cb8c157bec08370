package table

import (
	"encoding/binary"
	"slices"
	"strings"

	"nekoq/services/errs"
	"nekoq/services/record"
)

// Line is an audit log entry.
type Line struct {
	Number   uint64 // sequence number, starting at 1
	Revision uint64 // store revision
	Time     int64  // Unix milliseconds
	Actor    string // the actor, as "listener:principal"
	From     string // client address; empty for the cluster's own actions
	Request  string // request ID, in the listener's format
	Kind     string // resource kind, as in permission rules
	Name     string
	Action   string
	Detail   string

	// Before and After are the fingerprints of the old and new value, or empty if there is no such value.
	Before, After []byte

	// These fields are set only for requests that changed nothing (see RequestBatch): the node that recorded the
	// request, its error code (empty on success), and how often it occurred within the same second.
	Node, ErrorCode string
	Count           uint64
}

// A block consists of the previous block's hash (zero in the first block), the total size of all earlier
// blocks, and lines. A line is encoded as:
//
//	flags                    one byte
//	revision, time           deltas from the previous line
//	who, from, kind, action  words
//	name                     prefix-coded, as is request
//	[request] [detail] [before] [after] [node refused count]
//
// Words use a dictionary per block: a new word is 0 followed by its text, and a repeated word is its
// 1-based index. The lines of a block can therefore only be decoded in order.
const (
	hashBytes        = 32 // size of a block's hash
	fingerprintBytes = 8  // size of a value's fingerprint

	hasRequest = 1 << 0
	hasDetail  = 1 << 1
	hasBefore  = 1 << 2
	hasAfter   = 1 << 3
	hasNode    = 1 << 4 // node, refused and count
	lineFlags  = hasRequest | hasDetail | hasBefore | hasAfter | hasNode
)

// blockCodec holds the compression state within a block: the previous values and the dictionary.
type blockCodec struct {
	revision      uint64
	time          int64
	name, request []byte
	words         []string
}

// reset prepares for a new block, and reuses the buffers.
func (c *blockCodec) reset() {
	*c = blockCodec{words: c.words[:0], name: c.name[:0], request: c.request[:0]}
}

func (c *blockCodec) appendWord(b []byte, word string) []byte {
	if i := slices.Index(c.words, word); i >= 0 {
		return binary.AppendUvarint(b, uint64(i)+1)
	}
	c.words = append(c.words, strings.Clone(word))
	return record.AppendBytes(append(b, 0), word)
}

func (c *blockCodec) readWord(r *record.Reader) string {
	i := r.Uint()
	if i == 0 {
		c.words = append(c.words, string(r.Bytes()))
		i = uint64(len(c.words))
	}
	if i > uint64(len(c.words)) {
		r.Fail("reference to an undefined word")
		return ""
	}
	return c.words[i-1]
}

// appendPrefixCoded appends the length of the prefix that text shares with *prev, and then the rest of
// text. It sets *prev to text.
func appendPrefixCoded(b []byte, prev *[]byte, text string) []byte {
	n := 0
	old := *prev
	for n < len(old) && n < len(text) && old[n] == text[n] {
		n++
	}
	*prev = append(old[:n], text[n:]...)
	return record.AppendBytes(binary.AppendUvarint(b, uint64(n)), text[n:])
}

func readPrefixCoded(r *record.Reader, prev *[]byte) string {
	n := r.Uint()
	rest := r.Bytes()
	if n > uint64(len(*prev)) {
		r.Fail("shared prefix is longer than the previous text")
		return ""
	}
	*prev = append((*prev)[:n], rest...)
	return string(*prev)
}

// flags returns the bits of the optional fields that are set.
func (l *Line) flags() (flags byte) {
	if l.Request != "" {
		flags |= hasRequest
	}
	if l.Detail != "" {
		flags |= hasDetail
	}
	if len(l.Before) > 0 {
		flags |= hasBefore
	}
	if len(l.After) > 0 {
		flags |= hasAfter
	}
	if l.Node != "" {
		flags |= hasNode
	}
	return flags
}

// appendLine appends the encoding of l, and retains no reference to it. Revisions and times never decrease.
func (c *blockCodec) appendLine(b []byte, l *Line) []byte {
	b = record.AppendUints(append(b, l.flags()), l.Revision-c.revision, uint64(l.Time-c.time))
	for _, word := range [...]string{l.Actor, l.From, l.Kind, l.Action} {
		b = c.appendWord(b, word)
	}
	b = appendPrefixCoded(b, &c.name, l.Name)
	c.revision = l.Revision
	c.time = l.Time

	if l.Request != "" {
		b = appendPrefixCoded(b, &c.request, l.Request)
	}
	if l.Detail != "" {
		b = record.AppendBytes(b, l.Detail)
	}
	b = append(append(b, l.Before...), l.After...)
	if l.Node != "" {
		b = binary.AppendUvarint(c.appendWord(c.appendWord(b, l.Node), l.ErrorCode), l.Count)
	}
	return b
}

// readLine decodes all fields of a line except Number.
func (c *blockCodec) readLine(r *record.Reader, l *Line) {
	flags := r.Flags(lineFlags)
	c.revision += r.Uint()
	c.time += int64(r.Uint())
	*l = Line{Revision: c.revision, Time: c.time, Actor: c.readWord(r), From: c.readWord(r), Kind: c.readWord(r), Action: c.readWord(r)}
	l.Name = readPrefixCoded(r, &c.name)

	if flags&hasRequest != 0 {
		l.Request = readPrefixCoded(r, &c.request)
	}
	if flags&hasDetail != 0 {
		l.Detail = string(r.Bytes())
	}
	if flags&hasBefore != 0 {
		l.Before = r.Take(fingerprintBytes)
	}
	if flags&hasAfter != 0 {
		l.After = r.Take(fingerprintBytes)
	}
	if flags&hasNode != 0 {
		l.Node = c.readWord(r)
		l.ErrorCode = c.readWord(r)
		l.Count = r.Uint()
	}
}

// Block is a decoded block.
type Block struct {
	First        uint64 // number of its first line
	PrevHash     []byte // hash of the previous block
	EarlierBytes uint64 // total size of all earlier blocks in bytes
	Lines        []Line
	codec        blockCodec
}

// decode decodes a row of Blocks into b, and reuses its buffers. The hash and fingerprints alias value.
func (b *Block) decode(key, value []byte) error {
	if len(key) != 8 {
		return errs.Damaged("the audit log", "a key has %d bytes", len(key))
	}
	r := record.NewReader(value)
	b.First = binary.BigEndian.Uint64(key)
	b.PrevHash = r.Take(hashBytes)
	b.EarlierBytes = r.Uint()
	b.Lines = b.Lines[:0]
	b.codec.reset()

	for r.Len() > 0 {
		b.Lines = append(b.Lines, Line{})
		l := &b.Lines[len(b.Lines)-1]
		b.codec.readLine(&r, l)
		l.Number = b.First + uint64(len(b.Lines)) - 1
	}

	if len(b.Lines) == 0 {
		r.Fail("it is empty")
	}
	return r.Err("an audit log block")
}

func blockKey(first uint64) []byte { return binary.BigEndian.AppendUint64(nil, first) }

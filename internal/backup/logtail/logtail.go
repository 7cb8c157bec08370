// Package logtail describes the tail of an event log: what has happened to it since a full backup.
//
// The broker reads the tail as changes (Reader), the uploader stores them in the segments of the log, and a restore
// adds them to the log's snapshot (NewPlan, Rebuilder). The package does no I/O.
package logtail

import (
	"context"
	"time"

	"nekoq/services/record"
)

// Message is a message as JetStream stores it.
type Message struct {
	Sequence     uint64
	Time         int64 // Unix nanoseconds, by the clock of the stream's leader
	Subject      string
	Header, Data []byte
}

// Size returns about how many bytes the message takes, in memory or encoded.
func (m *Message) Size() int {
	const overhead = 96
	return overhead + len(m.Subject) + len(m.Header) + len(m.Data)
}

// Fields defines the stored encoding.
func (m *Message) Fields(c *record.Codec) {
	c.Uint(&m.Sequence)
	c.Int(&m.Time)
	c.String(&m.Subject)
	c.Bytes(&m.Header)
	c.Bytes(&m.Data)
}

// Identity distinguishes an event log from the others that have had its name.
type Identity struct {
	Topic   uint64 `json:"topic"`   // the number of its topic
	Created int64  `json:"created"` // of its stream, in Unix nanoseconds
}

// Position is how far an event log has been read.
type Position struct {
	Identity          // Created is 0 until the log has been read
	Name       string // of its topic
	First      uint64 // the log has no message before this sequence
	Last       uint64 // it has been read up to this sequence
	NumDeleted uint64 // how many sequences after First have no message
	ConfigHash uint64
}

// Fields defines the stored encoding.
func (p *Position) Fields(c *record.Codec) {
	c.Uint(&p.Topic)
	c.Int(&p.Created)
	c.String(&p.Name)
	c.Uint(&p.First)
	c.Uint(&p.Last)
	c.Uint(&p.NumDeleted)
	c.Uint(&p.ConfigHash)
}

// Change leads an event log to a position.
type Change struct {
	Position
	ReadAt time.Time // all of it happened before this time, by the clock of the cluster's leader

	// Messages has the messages after the sequence After, up to Last. Unless After is the Last of the previous
	// change, those between the two were never read.
	After    uint64
	Messages []Message
	End      uint64 // the log's last sequence; beyond Last while the reader is behind

	Config  []byte   // JetStream's configuration of the stream, if it has changed
	Deleted []uint64 // all that NumDeleted counts, if that has changed
}

// Size returns about how many bytes the change takes.
func (c *Change) Size() int {
	size := len(c.Config) + 8*len(c.Deleted)
	for i := range c.Messages {
		size += c.Messages[i].Size()
	}
	return size
}

// Fields defines the stored encoding.
func (c *Change) Fields(codec *record.Codec) {
	c.Position.Fields(codec)
	codec.Time(&c.ReadAt)
	codec.Uint(&c.After)
	record.List(codec, &c.Messages, record.Struct)
	codec.Uint(&c.End)
	codec.Bytes(&c.Config)
	record.List(codec, &c.Deleted, (*record.Codec).Uint)
}

// Start says where a Reader begins. A log without a position is new, and is read from its first message.
type Start struct {
	Positions []Position
	Moment    time.Time // the positions have every message that was acknowledged before it
	// Unknown says that the backup has no positions. Large logs are then read from their ends, and have a gap.
	Unknown bool
}

// Reader follows all event logs of a cluster. It is for one goroutine.
type Reader interface {
	// Pending reports whether Read may have something new. It does not wait for JetStream.
	Pending(now time.Time) bool
	// Read returns the changes up to now, with about maxBytes of messages. It leaves behind the logs that do not
	// respond quickly. The changes have no ReadAt yet.
	Read(ctx context.Context, now time.Time, maxBytes int) Batch
	// Positions returns the positions of all existing logs after the last Read, also of those that it has yet to read.
	Positions() []Position
	Close()
}

// Batch is the result of one Read.
type Batch struct {
	Changes []Change
	Moment  time.Time // all logs have every message that was acknowledged before it
	Behind  []string  // the logs that do not reach the time of the Read, sorted
	Err     error     // why one of them cannot be read
	More    bool      // maxBytes has left messages for the next Read
	Gaps    []string  // the logs of which something was missed, so that they need a full backup
	Missed  []Gap     // the periods whose messages may be lacking; they have no To yet
}

package api

import (
	"slices"
	"time"

	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/record"
)

// This file has the binary encodings that the client port uses for the most frequent requests and
// responses. Decoders ignore trailing bytes, so that newer versions can append fields.

var (
	maxMessages  = operation.ListLimit[PublishRequest]("Messages")
	maxHeaders   = operation.ListLimit[NewMessage]("Headers")
	maxReceipts  = operation.ListLimit[SettleRequest]("Receipts")
	maxUnstarted = operation.ListLimit[SettleRequest]("Unstarted")
)

// readError returns the error that stopped r, if any: an exceeded limit or malformed input.
func readError(r *record.Reader, messageName string) error {
	if err := r.Rejected(); err != nil {
		return err
	}
	if r.Failed() {
		return errs.New(errs.ProtocolViolation, "mq: malformed %s", messageName)
	}
	return nil
}

// Size estimates the length of the binary encoding of r, in bytes.
func (r *PublishRequest) Size() int {
	size := 24 + len(r.Topic) + len(r.Producer)
	for i := range r.Messages {
		m := &r.Messages[i]
		size += 16 + len(m.Key) + len(m.ID) + len(m.ReplyTo) + len(m.Data)
		if m.Text != nil {
			size += len(*m.Text)
		}
		for _, h := range m.Headers {
			size += 4 + len(h.Name) + len(h.Value)
		}
	}
	return size
}

// Append appends the binary encoding of r to b.
func (r *PublishRequest) Append(b []byte) []byte {
	b = slices.Grow(b, r.Size())
	b = record.AppendBytes(record.AppendBytes(b, r.Topic), r.Producer)
	b = record.AppendUints(b, uint64(r.Delay), toUnixNano(r.At), uint64(len(r.Messages)))
	for i := range r.Messages {
		m := &r.Messages[i]
		b = record.AppendBytes(record.AppendBytes(record.AppendBytes(b, m.Key), m.ID), m.ReplyTo)
		b = record.AppendUints(b, uint64(m.Priority), uint64(m.TTL))
		b = appendHeaders(b, m.Headers)
		b = record.AppendBytes(b, m.Bytes())
	}
	return b
}

// Decode parses the encoding written by Append. Message bodies are stored in Data and alias b.
func (r *PublishRequest) Decode(b []byte) error {
	d := record.NewReader(b)
	r.Topic, r.Producer = string(d.Bytes()), string(d.Bytes())
	r.Delay, r.At = operation.Duration(d.Uint()), fromUnixNano(d.Uint())
	d.Within(maxMessages)
	r.Messages = make([]NewMessage, d.CountOf(7))
	for i := range r.Messages {
		m := &r.Messages[i]
		m.Key, m.ID, m.ReplyTo = string(d.Bytes()), string(d.Bytes()), string(d.Bytes())
		m.Priority, m.TTL = int(d.Uint()), operation.Duration(d.Uint())
		d.Within(maxHeaders)
		m.Headers = readHeaders(&d)
		m.Data = d.Bytes()
	}
	return readError(&d, "publish")
}

// Append appends the binary encoding of p to b.
func (p *Published) Append(b []byte) []byte {
	b = record.AppendUints(b, p.Revision, p.Unrouted, uint64(p.Duplicates), uint64(len(p.IDs)))
	for _, id := range p.IDs {
		b = record.AppendBytes(b, id)
	}
	return appendIndexes(appendIndexes(b, p.UnroutedAt), p.DuplicatesAt)
}

// Decode parses the encoding written by Append.
func (p *Published) Decode(b []byte) error {
	d := record.NewReader(b)
	p.Revision, p.Unrouted, p.Duplicates = d.Uint(), d.Uint(), int(d.Uint())
	p.IDs = make([]string, d.CountOf(1))
	for i := range p.IDs {
		p.IDs[i] = string(d.Bytes())
	}
	p.UnroutedAt, p.DuplicatesAt = readIndexes(&d), readIndexes(&d)
	return readError(&d, "publish response")
}

func appendIndexes(b []byte, indexes []int) []byte {
	b = record.AppendUints(b, uint64(len(indexes)))
	for _, index := range indexes {
		b = record.AppendUints(b, uint64(index))
	}
	return b
}

func readIndexes(d *record.Reader) (indexes []int) {
	for range d.CountOf(1) {
		indexes = append(indexes, int(d.Uint()))
	}
	return indexes
}

// Append appends the binary encoding of t to b.
func (t *Taken) Append(b []byte) []byte {
	b = record.AppendUints(record.AppendBool(b, t.Paused), uint64(len(t.Messages)))
	for i := range t.Messages {
		m := &t.Messages[i]
		for _, text := range [...]string{m.ID, m.Receipt, m.Topic, m.Key, m.UniqueID, m.ReplyTo, m.Order} {
			b = record.AppendBytes(b, text)
		}
		expires := time.Time{}
		if m.Expires != nil {
			expires = *m.Expires
		}
		b = record.AppendUints(b, uint64(m.Priority), m.Attempt, uint64(m.AckWait), toUnixNano(m.Published), toUnixNano(expires))
		b = appendHeaders(b, m.Headers)
		b = record.AppendBytes(b, m.Bytes())
	}

	for i := range t.Messages {
		b = record.AppendBytes(b, t.Messages[i].AMQPProperties)
	}
	return record.AppendBool(b, t.NoPrefetch)
}

// Decode parses the encoding written by Append. Message bodies are stored in Data and alias b.
func (t *Taken) Decode(b []byte) error {
	d := record.NewReader(b)
	t.Paused = d.Bool()
	t.Messages = make([]Message, d.CountOf(14))
	for i := range t.Messages {
		m := &t.Messages[i]
		for _, text := range [...]*string{&m.ID, &m.Receipt, &m.Topic, &m.Key, &m.UniqueID, &m.ReplyTo, &m.Order} {
			*text = string(d.Bytes())
		}
		m.Priority, m.Attempt, m.AckWait, m.Published = int(d.Uint()), d.Uint(), operation.Duration(d.Uint()), fromUnixNano(d.Uint())
		if expires := fromUnixNano(d.Uint()); !expires.IsZero() {
			m.Expires = &expires
		}
		m.Headers = readHeaders(&d)
		m.Data = d.Bytes()
	}

	for i := 0; i < len(t.Messages) && d.Len() > 0; i++ { // a node of 0.7.0 ends the list with the last AMQP message
		if properties := d.Bytes(); len(properties) > 0 {
			t.Messages[i].AMQPProperties = properties
		}
	}

	// A node of 0.7.0 does not say whether prefetching is safe, so it must not be assumed.
	t.NoPrefetch = d.Len() == 0 || d.Bool()
	return readError(&d, "receive response")
}

// Append appends the binary encoding of r to b.
func (r *SettleRequest) Append(b []byte) []byte {
	b = record.AppendBytes(record.AppendBytes(record.AppendBytes(b, r.Queue), r.Action), r.Reason)
	b = appendReceipts(record.AppendUints(b, uint64(r.Delay)), r.Receipts)
	if r.Stack == "" && !r.Late && len(r.Unstarted) == 0 {
		return b
	}

	b = record.AppendBool(record.AppendBytes(b, r.Stack), r.Late)
	return appendReceipts(b, r.Unstarted)
}

// Decode parses the encoding written by Append.
func (r *SettleRequest) Decode(b []byte) error {
	d := record.NewReader(b)
	r.Queue, r.Action, r.Reason, r.Delay = string(d.Bytes()), string(d.Bytes()), string(d.Bytes()), operation.Duration(d.Uint())
	r.Receipts = readReceipts(&d, maxReceipts)
	if d.Len() > 0 {
		r.Stack, r.Late = string(d.Bytes()), d.Bool()
		r.Unstarted = readReceipts(&d, maxUnstarted)
	}
	return readError(&d, "acknowledgement request")
}

func appendReceipts(b []byte, receipts []string) []byte {
	b = record.AppendUints(b, uint64(len(receipts)))
	for _, receipt := range receipts {
		b = record.AppendBytes(b, receipt)
	}
	return b
}

func readReceipts(d *record.Reader, limit record.ListLimit) []string {
	d.Within(limit)
	receipts := make([]string, d.CountOf(1))
	for i := range receipts {
		receipts[i] = string(d.Bytes())
	}
	return receipts
}

func appendHeaders(b []byte, headers Headers) []byte {
	b = record.AppendUints(b, uint64(len(headers)))
	for _, h := range headers {
		b = record.AppendBytes(record.AppendBytes(b, h.Name), h.Value)
	}
	return b
}

func readHeaders(d *record.Reader) Headers {
	n := d.CountOf(2)
	if n == 0 {
		return nil
	}
	headers := make(Headers, n)
	for i := range headers {
		headers[i] = Header{string(d.Bytes()), string(d.Bytes())}
	}
	return headers
}

// toUnixNano returns t in Unix nanoseconds. 0 is reserved for the zero time, so any other time yields at least 1.
func toUnixNano(t time.Time) uint64 {
	if t.IsZero() {
		return 0
	}
	return uint64(max(record.UnixNano(t), 1))
}

func fromUnixNano(n uint64) time.Time {
	if n == 0 {
		return time.Time{}
	}
	return time.Unix(0, int64(n)).UTC()
}

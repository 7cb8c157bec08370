package mqtttable

import (
	"nekoq/mq/internal/table/stored"
	"nekoq/services/record"
	"nekoq/services/state"
)

// maxInlineBytes is the size up to which each row has its own copy of a message.
const maxInlineBytes = 256

// ref is a row of Refs. A body is deleted with its last reference.
type ref struct {
	entries  uint64 // rows of Entries and Fanouts
	retained bool
}

func (r *ref) Fields(c *record.Codec) {
	c.Uint(&r.entries)
	c.Bool(&r.retained)
}

// bodies caches the references that one command changes.
type bodies struct {
	tx      *state.Tx
	totals  *Totals
	byID    map[uint64]*body
	touched []*body
}

type body struct {
	ref
	number    uint64
	unwritten []byte
}

// newContent returns the Content of a publication, which is stored if a row refers to it.
func (u *update) newContent(p *Publication, number uint64) Content {
	content := Content{Size: uint64(len(p.Message)), Inline: p.Message}
	if p.Expiry > 0 {
		content.Since = u.now
		content.Expires = u.now + uint64(p.Expiry)*1000
	}
	if len(p.Message) <= maxInlineBytes {
		return content
	}

	content.Body = number
	content.Inline = nil
	if number == 0 {
		content.Body = u.nextNumber()
	}
	if b := u.bodies.get(&content); b.ref == (ref{}) {
		b.unwritten = p.Message
	}
	return content
}

func (all *bodies) get(c *Content) *body {
	b := all.byID[c.Body]
	if b == nil {
		if all.byID == nil {
			all.byID = map[uint64]*body{}
		}
		b = &body{ref: stored.MustRead[ref](all.tx, Refs, numberKey(c.Body)), number: c.Body}
		all.byID[c.Body] = b
		all.touched = append(all.touched, b)
	}
	return b
}

// entryOverhead is what an entry counts towards Totals.Bytes besides its message.
const entryOverhead = 64

// hold adds the reference of an entry.
func (all *bodies) hold(c *Content) {
	all.totals.Bytes += entryOverhead + uint64(len(c.Inline))
	if c.Body == 0 {
		return
	}

	b := all.get(c)
	b.entries++
	if b.entries == 1 {
		all.totals.Bytes += c.Size
	}
}

// release undoes hold.
func (all *bodies) release(c *Content) {
	all.totals.Bytes -= entryOverhead + uint64(len(c.Inline))
	if c.Body == 0 {
		return
	}

	b := all.get(c)
	b.entries--
	if b.entries == 0 {
		all.totals.Bytes -= c.Size
	}
}

func (all *bodies) setRetained(c *Content, retained bool) {
	if c.Body != 0 {
		all.get(c).retained = retained
	}
}

func (all *bodies) write() {
	for _, b := range all.touched {
		key := numberKey(b.number)
		switch {
		case b.ref == ref{}:
			all.tx.Delete(Refs, key)
			all.tx.Delete(Bodies, key)
			continue
		case b.unwritten != nil:
			all.tx.Put(Bodies, key, b.unwritten)
		}
		all.tx.Put(Refs, key, record.Encode(&b.ref))
	}
}

package mqtttable

import (
	"slices"

	"nekoq/internal/statetable"
	"nekoq/services/record"
)

// fanout is a row of Fanouts. A message for more backlogs than one command may write waits there in parts,
// and later messages wait behind it, to keep their order [MQTT-4.6.0-5].
type fanout struct {
	content    Content
	recipients []recipient
}

func (f *fanout) Fields(c *record.Codec) {
	f.content.Fields(c)
	record.List(c, &f.recipients, func(c *record.Codec, r *recipient) {
		c.Uint(&r.backlog)
		c.Bool(&r.isGroup)
		r.Options.Fields(c)
	})
	if c.More(f.content.Since != 0) {
		c.Uint(&f.content.Since)
	}
}

func (u *update) queueFanout(content Content, recipients []recipient) {
	for part := range slices.Chunk(recipients, maxRows) {
		u.tx.Put(Fanouts, numberKey(u.nextNumber()), record.Encode(&fanout{content, part}))
		u.bodies.hold(&content)
	}
	u.rows += min(len(recipients), maxRows) * 2 // so a batch adds less than the next one delivers
	u.isDue = true
}

// continueFanout delivers the oldest rows of Fanouts.
func (u *update) continueFanout() {
	start := u.rows
	must(statetable.Scan(u.tx, Fanouts, nil, nil, func(key []byte, f fanout) bool {
		u.deliver(&f)
		u.tx.DeleteFound(Fanouts, key)
		u.bodies.release(&f.content)
		u.rows++
		return u.rows-start < maxRows
	}))
}

func (u *update) deliver(f *fanout) {
	for _, r := range f.recipients {
		if b := u.backlog(r.backlog); b != nil {
			u.push(b, &Entry{Content: f.content, Options: r.Options})
			b.unserved = r.isGroup
		}
	}
}

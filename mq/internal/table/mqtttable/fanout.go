package mqtttable

import (
	"bytes"
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/record"
	"nekoq/services/state"
)

// fanout is a row of Fanouts. A message for more backlogs than one command may check or write waits there in
// parts, and later messages wait behind it, to keep their order [MQTT-4.6.0-5].
type fanout struct {
	content    Content
	topic      string // "" without a position
	recipients []recipient
	gap        *Gap // if set, the one recipient gets this instead of a message
}

func (f *fanout) Fields(c *record.Codec) {
	f.content.Fields(c)
	record.List(c, &f.recipients, func(c *record.Codec, r *recipient) {
		c.Uint(&r.backlog)
		c.Bool(&r.isGroup)
		r.Options.Fields(c)
	})

	hasPosition := f.content.Position != 0
	if c.More(f.content.Since != 0 || hasPosition) {
		c.Uint(&f.content.Since)
	}
	if c.More(hasPosition) {
		c.Uint(&f.content.Position)
		c.String(&f.topic)
		record.Optional(c, &f.gap, record.Struct[Gap])
		for i := range f.recipients {
			record.Uint(c, &f.recipients[i].admission)
			c.Uint(&f.recipients[i].checkedMember)
		}
	}
}

func (u *update) queueFanout(f *fanout) {
	for part := range slices.Chunk(f.recipients, maxRows) {
		row := fanout{content: f.content, topic: f.topic, recipients: part}
		u.tx.Put(Fanouts, numberKey(u.nextNumber()), record.Encode(&row))
		u.bodies.hold(&f.content)
	}
	if f.content.Position != 0 {
		u.tx.Put(Meta, lastFanoutKey(f.topic), numberKey(u.totals.Number))
	}

	u.rows += min(len(f.recipients), maxRows) * 2 // so a batch adds less than the next one delivers
	u.isDue = true
}

func (u *update) queueGap(b *backlog, g *Gap) {
	row := fanout{content: Content{Position: g.Position}, recipients: []recipient{{backlog: b.number}}, gap: g}
	u.tx.Put(Fanouts, numberKey(u.nextNumber()), record.Encode(&row))
	u.bodies.hold(&row.content)
	u.rows += 2
}

// lastFanoutKey is a row of Meta, whose value is the key of the last row of Fanouts with that topic. It exists
// while some backlogs have yet to get a message of the topic.
func lastFanoutKey(topic string) []byte { return []byte("fanout/" + topic) }

func isInFanout(tx *state.Tx, topic string) bool {
	if !tx.AtLeastVersion(clusterversion.MQTTOrder) {
		return false
	}
	_, exists := tx.Get(Meta, lastFanoutKey(topic))
	return exists
}

// continueFanout delivers the oldest rows of Fanouts.
func (u *update) continueFanout() {
	start := u.rows
	must(statetable.Scan(u.tx, Fanouts, nil, nil, func(key []byte, f fanout) bool {
		if !f.checkRecipients(u) {
			u.tx.Put(Fanouts, bytes.Clone(key), record.Encode(&f))
			return false
		}

		u.deliver(&f)
		if f.topic != "" {
			if last, _ := u.tx.Get(Meta, lastFanoutKey(f.topic)); bytes.Equal(last, key) {
				u.tx.DeleteFound(Meta, lastFanoutKey(f.topic))
			}
		}

		u.tx.DeleteFound(Fanouts, key)
		u.bodies.release(&f.content)
		u.rows++
		return u.rows-start < maxRows
	}))
}

func (u *update) deliver(f *fanout) {
	for _, r := range f.recipients {
		switch b := u.backlog(r.backlog); {
		case b == nil:
		case f.gap != nil:
			feeder{u, b}.appendGap(f.gap)
			u.fillWindow(b) // it may have replaced an earlier gap
		case r.admission == excluded && r.isGroup: // as if all members had declined it
			b.Dropped++
			b.changed = true
		case r.admission == excluded:
			u.rows++
		default:
			u.push(b, &Entry{Content: f.content, Options: r.Options})
			b.unserved = r.isGroup
		}
	}
}

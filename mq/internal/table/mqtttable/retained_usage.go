package mqtttable

import (
	"strings"

	"nekoq/internal/clusterversion"
	"nekoq/internal/share"
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Retained messages are counted by the first level of their topic. That level is what permissions name, and
// unlike the publisher it is known for every message, also for one from before the limit.

var retainedUsageKey = []byte("retained")

// The rows of Meta between these keys hold a byteCount for each prefix.
const prefixKeyStart, prefixKeyEnd = "retained/", "retained0"

// RetainedUsage is a row of Meta.
type RetainedUsage struct {
	Bytes uint64
	// Uncounted is the first topic that the count after the upgrade has yet to reach, or "" if that is complete.
	Uncounted string
}

// Fields defines the stored encoding.
func (r *RetainedUsage) Fields(c *record.Codec) {
	c.Uint(&r.Bytes)
	c.String(&r.Uncounted)
}

type byteCount struct{ bytes uint64 }

func (n *byteCount) Fields(c *record.Codec) { c.Uint(&n.bytes) }

// prefixOf returns the holder of a topic's retained message: the topic up to the end of its first level that is not empty.
func prefixOf(topic string) string {
	_, rest, isNested := strings.Cut(strings.TrimLeft(topic, "/"), "/")
	if !isNested {
		return topic
	}
	return topic[:len(topic)-len(rest)]
}

func prefixKey(topic string) []byte { return []byte(prefixKeyStart + prefixOf(topic)) }

// minRetainedBytes stands for the cost of a row. It also lets a short status replace another at the limit.
const minRetainedBytes = 256

// retainedBytes returns what a retained message counts, given the size of its encoded Message.
func retainedBytes(topic string, size uint64) int64 {
	return int64(max(size, uint64(len(topic))+minRetainedBytes))
}

// retainedCounter keeps the size of the retained messages, in all and for each prefix.
type retainedCounter struct{ tx *state.Tx }

// allows reports whether a message of that size may become the retained message of a topic. A limit of 0 is none.
func (c retainedCounter) allows(limit int64, topic string, size int) bool {
	if limit == 0 {
		return true
	}

	used := int64(stored.MustRead[RetainedUsage](c.tx, Meta, retainedUsageKey).Bytes)
	added := retainedBytes(topic, uint64(size))
	if share.Fits(limit, used, added) {
		return true
	}

	if old := stored.Intact(statetable.Get[RetainedMessage](c.tx, Retained, []byte(topic))); old != nil {
		added -= retainedBytes(topic, old.Size)
	}
	held := stored.MustRead[byteCount](c.tx, Meta, prefixKey(topic))

	// One client can invent any number of prefixes, so new ones get only half of the room beyond the limit.
	isHalfUsed := used > limit+(share.Ceiling(limit)-limit)/2
	if held.bytes == 0 && isHalfUsed && added > 0 {
		return false
	}
	return share.Allows(limit, used, int64(held.bytes), added)
}

// count records that the retained message of a topic has grown or shrunk.
func (c retainedCounter) count(topic string, change int64) {
	if change == 0 || !c.tx.AtLeastVersion(clusterversion.RetainedLimit) {
		return
	}

	usage := stored.MustRead[RetainedUsage](c.tx, Meta, retainedUsageKey)
	if usage.Uncounted != "" && topic >= usage.Uncounted {
		return
	}
	c.addTo(&usage, topic, change)
	c.tx.Put(Meta, retainedUsageKey, record.Encode(&usage))
}

func (c retainedCounter) addTo(usage *RetainedUsage, topic string, change int64) {
	usage.Bytes += uint64(change)

	key := prefixKey(topic)
	held := stored.MustRead[byteCount](c.tx, Meta, key)
	held.bytes += uint64(change)
	if held.bytes == 0 {
		c.tx.Delete(Meta, key)
	} else {
		c.tx.Put(Meta, key, record.Encode(&held))
	}
}

// onRetainedLimit starts the count of the messages that were retained before the upgrade.
func onRetainedLimit(tx *state.Tx) {
	if topics, _ := stored.FirstKeys(tx, Retained, nil, nil, 1); len(topics) > 0 {
		tx.Put(Meta, retainedUsageKey, record.Encode(&RetainedUsage{Uncounted: string(topics[0])}))
		tx.Put(Timers, timerKey(1, timerCountRetained, nil), nil)
	}
}

// continueCount counts some more of those messages. It returns their number, and whether none is left.
func (c retainedCounter) continueCount() (counted int, done bool) {
	usage := stored.MustRead[RetainedUsage](c.tx, Meta, retainedUsageKey)
	from := []byte(usage.Uncounted)
	usage.Uncounted = ""

	must(statetable.Scan(c.tx, Retained, from, nil, func(topic []byte, m RetainedMessage) bool {
		if counted == maxRows {
			usage.Uncounted = string(topic)
			return false
		}
		c.addTo(&usage, string(topic), retainedBytes(string(topic), m.Size))
		counted++
		return true
	}))

	c.tx.Put(Meta, retainedUsageKey, record.Encode(&usage))
	return counted, usage.Uncounted == ""
}

// ReadRetainedUsage returns the size of all retained messages.
func ReadRetainedUsage(r state.Reader) (RetainedUsage, error) {
	usage, _, err := statetable.Read[RetainedUsage](r, Meta, retainedUsageKey)
	return usage, err
}

// ScanRetainedPrefixes calls fn with the size of the retained messages below each first level.
func ScanRetainedPrefixes(r state.Reader, fn func(prefix string, bytes int64)) error {
	return statetable.Scan(r, Meta, []byte(prefixKeyStart), []byte(prefixKeyEnd), func(key []byte, held byteCount) bool {
		fn(string(key[len(prefixKeyStart):]), int64(held.bytes))
		return true
	})
}

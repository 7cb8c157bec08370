package queuetable

import (
	"bytes"
	"encoding/binary"

	"github.com/zeebo/xxh3"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/record"
	"nekoq/services/state"
)

// dedupeScope is the topic or the queue within which unique IDs are compared.
//
// The keys of a topic in Seen start with its number. A queue has none, so its keys start with defaultExchangeNumber,
// the revision that created it, its name and a NUL. The revision makes a new queue of that name forget the IDs.
type dedupeScope struct {
	topic   uint64
	queue   string
	window  uint64 // milliseconds; 0 disables deduplication
	created uint64 // store revision
	updated uint64 // Unix milliseconds of the last update, 0 for none
}

func newDedupeScope(topic uint64, queue string, window uint64, stamp *topology.Stamp) dedupeScope {
	s := dedupeScope{topic: topic, queue: queue, window: window, created: stamp.Created}
	if stamp.Revision != stamp.Created {
		s.updated = uint64(stamp.Updated.UnixMilli())
	}
	return s
}

func dedupeScopeOfTopic(topic *topology.Topic) dedupeScope {
	return newDedupeScope(topic.Number, "", topic.DedupeWindow, &topic.Stamp)
}

func dedupeScopeOfQueue(tx *state.Tx, name string) (dedupeScope, error) {
	queue, exists := topology.Of(tx).GetQueue(name)
	if !exists {
		return dedupeScope{}, topology.NotFound("queue", name)
	}
	return newDedupeScope(defaultExchangeNumber, name, queue.EffectiveDedupeWindow(), &queue.Stamp), nil
}

// windowOfBucket returns the current window of the scope that has a bucket, or 0 if its topic or queue was deleted.
func windowOfBucket(tx *state.Tx, bucket []byte) uint64 {
	if number := stored.ReadGroup(bucket); number != defaultExchangeNumber {
		topic, _ := topology.Of(tx).TopicByNumber(number)
		return topic.DedupeWindow
	}

	name, _, _ := bytes.Cut(bucket[stored.PrefixBytes+8:], []byte{0})
	scope, err := dedupeScopeOfQueue(tx, string(name))
	if err != nil || !bytes.HasPrefix(bucket, scope.prefix()) {
		return 0
	}
	return scope.window
}

func (s *dedupeScope) prefix() []byte {
	prefix := stored.TopicKey(s.topic)
	if s.queue == "" {
		return prefix
	}

	prefix = binary.BigEndian.AppendUint64(prefix, s.created)
	prefix = append(prefix, s.queue...)
	return append(prefix, 0)
}

func (s *dedupeScope) bucketPrefix(bucket uint64) []byte {
	return binary.BigEndian.AppendUint64(s.prefix(), bucket)
}

func (s *dedupeScope) key(bucket uint64, id string) []byte {
	hash := xxh3.HashString128(id).Bytes()
	return append(s.bucketPrefix(bucket), hash[:]...)
}

// liveBuckets returns the buckets of Seen that may hold a unique ID from the deduplication window. A bucket
// number is the publish time divided by the window, so these are normally the current and the previous bucket.
// An update may have changed the window, so all buckets are searched for one window after it.
func (s *dedupeScope) liveBuckets(tx *state.Tx, wall uint64) []uint64 {
	changed := s.updated != 0 && s.updated+s.window > wall
	if changed && tx.AtLeastVersion(clusterversion.DedupeWindowChanges) {
		return s.storedBuckets(tx)
	}
	return []uint64{wall / s.window, wall/s.window - 1}
}

// storedBuckets returns the non-empty buckets, of which there are few. The result is never nil.
func (s *dedupeScope) storedBuckets(tx *state.Tx) []uint64 {
	prefix := s.prefix()
	buckets := []uint64{}
	rows := tx.Cursor(Seen, prefix, stored.PrefixEnd(prefix))
	defer rows.Close()

	for key, _, ok := rows.Next(); ok; key, _, ok = rows.Next() {
		bucket := binary.BigEndian.Uint64(key[len(prefix):])
		buckets = append(buckets, bucket)
		rows.Seek(s.bucketPrefix(bucket + 1))
	}
	return buckets
}

// expireSeen deletes a batch of unique IDs from a bucket, and reports whether the timer is finished. If
// the window has grown and still covers an ID, it schedules a new timer for the bucket.
func (r *dueRunner) expireSeen(bucket []byte) (done bool) {
	var window uint64
	if r.tx.AtLeastVersion(clusterversion.DedupeWindowChanges) {
		window = windowOfBucket(r.tx, bucket)
	}

	deleted := 0
	done = true
	r.tx.Scan(Seen, bucket, stored.PrefixEnd(bucket), func(k, row []byte) bool {
		if until := binary.BigEndian.Uint64(row[stored.IdBytes:]) + window; window > 0 && until > r.now {
			r.tx.Put(Due, DueKey(until, dueSeen, bucket), nil)
			return false
		}
		if done = deleted < MaxRowsPerCommand; done {
			r.tx.DeleteFound(Seen, k)
			deleted++
		}
		return done
	})
	return done
}

// forgetUniqueID removes the unique ID of a cancelled or unrouted message, so that publishing it again is not a duplicate.
func (s *dedupeScope) forgetUniqueID(tx *state.Tx, id stored.ID, message []byte) error {
	m, err := stored.DecodeMessage(message)
	if err != nil || m.UniqueID == "" {
		return err
	}

	for _, bucket := range s.storedBuckets(tx) {
		key := s.key(bucket, m.UniqueID)
		if row, ok := tx.Get(Seen, key); ok && stored.ReadID(row) == id {
			tx.DeleteFound(Seen, key)
		}
	}
	tx.Delete(Aliases, stored.BodyKey(s.topic, id))
	return nil
}

func preparedIDKey(topic uint64, id string) []byte {
	hash := xxh3.HashString128(id).Bytes()
	return append(stored.TopicKey(topic), hash[:]...)
}

// Alias is a row of Aliases. Preparing a duplicate returns the ID of the original message, and the
// producer then commits that ID like any other. The alias lets this commit succeed when the original has
// already been published.
type Alias struct {
	Target   stored.ID // the published message; zero while the original is prepared, and after its rollback
	Producer string
	Expires  uint64 // Unix milliseconds
}

// Fields defines the stored encoding.
func (a *Alias) Fields(c *record.Codec) {
	a.Target.Fields(c)
	c.String(&a.Producer)
	c.Uint(&a.Expires)
}

// putAlias creates or renews the alias of id, and schedules its expiry.
func putAlias(tx *state.Tx, topic uint64, id stored.ID, producer string) error {
	key := stored.BodyKey(topic, id)
	prev, renewed, err := statetable.Read[Alias](tx, Aliases, key)
	if err != nil {
		return err
	}
	if renewed {
		tx.Delete(Due, DueKey(prev.Expires, dueAlias, key))
	}

	alias := Alias{Producer: producer, Expires: stored.WallOf(tx) + PreparedFor}
	if _, prepared := tx.Get(Prepared, id.Append(nil)); !prepared {
		alias.Target = id
	}
	tx.Put(Aliases, key, record.Encode(&alias))
	tx.Put(Due, DueKey(alias.Expires, dueAlias, key), nil)
	return nil
}

// resolveAliases points the aliases of committed messages to the IDs under which they were published.
func resolveAliases(tx *state.Tx, topic uint64, committed []stored.ID, result *Published) error {
	duplicates := result.Duplicates
	for i, id := range committed {
		publishedID := stored.ID{Revision: result.Revision, Place: uint32(i)}
		if len(duplicates) > 0 && duplicates[0].Index == uint64(i) {
			publishedID = duplicates[0].Original
			duplicates = duplicates[1:]
		}

		alias, present, err := statetable.Read[Alias](tx, Aliases, stored.BodyKey(topic, id))
		if err != nil {
			return err
		}
		if present && alias.Target != publishedID {
			alias.Target = publishedID
			tx.Put(Aliases, stored.BodyKey(topic, id), record.Encode(&alias))
		}
	}
	return nil
}

func (r *dueRunner) expireAlias(key []byte) error {
	alias, present, err := statetable.Read[Alias](r.tx, Aliases, key)
	if present && err == nil && alias.Expires <= r.now {
		r.tx.DeleteFound(Aliases, key)
	}
	return err
}

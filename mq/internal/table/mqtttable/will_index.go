package mqtttable

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/services/record"
	"nekoq/services/state"
)

// willIndex finds the retained wills on a topic. For as long as they exist, it remembers what a late one must not undo:
// that a client has cleared the topic, or that a successor has published there. All are rows of Meta:
//
//	"will/", topic, 0, hash of the will's message, its number → nothing
//	"will-hash/", number of the will                          → hash of its message, which can be large
//	"cleared/", topic                                         → a tombstone: RetainedMessage without a content
//	"successor/", hash of the will's message                  → successor
type willIndex struct{ *update }

// successor is the latest connection that has retained a message on the topic of its will, while an earlier one had
// the same will. It is taken for the same device, whose old socket can stay open long after it has lost its power.
type successor struct {
	will     uint64 // the number of its will
	position uint64 // of its message
}

func (s *successor) Fields(c *record.Codec) {
	c.Uint(&s.will)
	c.Uint(&s.position)
}

func willsOnKey(topic string) []byte   { return []byte("will/" + topic + "\x00") }
func willHashKey(number uint64) []byte { return append([]byte("will-hash/"), numberKey(number)...) }
func tombstoneKey(topic string) []byte { return []byte("cleared/" + topic) }

// sameWills stands for the wills that have the same message.
type sameWills struct {
	topic string
	hash  []byte
}

func (w sameWills) prefix() []byte       { return slices.Concat(willsOnKey(w.topic), w.hash) }
func (w sameWills) successorKey() []byte { return slices.Concat([]byte("successor/"), w.hash) }

func (w sameWills) key(number uint64) []byte {
	return binary.BigEndian.AppendUint64(w.prefix(), number)
}

// find returns the place of a will in the index.
func (x willIndex) find(will *Will) (_ sameWills, isIndexed bool) {
	if !will.Retain || !x.tx.AtLeastVersion(clusterversion.MQTTOrder) {
		return sameWills{}, false
	}

	m, err := record.Decode[Message](will.Message)
	hash := sha256.Sum256(will.Message)
	x.tx.Spend(len(will.Message))
	return sameWills{topic: m.Topic, hash: hash[:]}, err == nil
}

func numberOfWill(key []byte) uint64 { return numberIn(key[len(key)-8:]) }

func (x willIndex) add(willKey []byte, will *Will) {
	if same, isIndexed := x.find(will); isIndexed {
		x.tx.Put(Meta, same.key(numberOfWill(willKey)), nil)
		x.tx.Put(Meta, willHashKey(numberOfWill(willKey)), same.hash)
	}
}

func (x willIndex) remove(willKey []byte, will *Will) {
	same, isIndexed := x.find(will)
	if !isIndexed {
		return
	}

	x.tx.Delete(Meta, same.key(numberOfWill(willKey)))
	x.tx.Delete(Meta, willHashKey(numberOfWill(willKey)))
	if x.has(Meta, tombstoneKey(same.topic)) && !x.hasWill(willsOnKey(same.topic)) {
		x.tx.DeleteFound(Meta, tombstoneKey(same.topic))
	}
	if x.has(Meta, same.successorKey()) && !x.hasWill(same.prefix()) {
		x.tx.DeleteFound(Meta, same.successorKey())
	}
}

func (x willIndex) hasWill(prefix []byte) bool {
	return x.tx.AtLeastVersion(clusterversion.MQTTOrder) && statetable.Any(x.tx, Meta, prefix, stored.PrefixEnd(prefix))
}

func onWillIndex(tx *state.Tx) {
	if statetable.Any(tx, Wills, nil, nil) {
		tx.Put(Timers, timerKey(1, timerOldWills, nil), nil)
	}
}

// addOld adds some of the wills from before the upgrade, and sets a timer for the rest.
func (x willIndex) addOld(from []byte) {
	isFirst := true
	must(statetable.Scan(x.tx, Wills, from, nil, func(key []byte, will Will) bool {
		if x.isSpent() && !isFirst {
			x.setTimer(1, timerOldWills, key)
			return false
		}

		x.add(key, &will)
		x.rows++
		isFirst = false
		return true
	}))
}

// noteSuccessor records the publisher of a message with the retain flag, if it is a successor. from is its backlog.
func (x willIndex) noteSuccessor(topic string, position, from uint64) {
	if !x.hasWill(willsOnKey(topic)) {
		return
	}
	b := x.backlog(from)
	if b == nil { // the message is a will, or its session has ended
		return
	}

	publisher := x.session(b.Name)
	hash, isIndexed := x.tx.Get(Meta, willHashKey(publisher.Will))
	if !isIndexed {
		return
	}

	same := sameWills{topic: topic, hash: hash} // there are none if the will has another topic
	hasPredecessor := statetable.Any(x.tx, Meta, same.key(0), same.key(publisher.Will))
	if hasPredecessor && publisher.Will >= x.successorOf(same).will {
		x.tx.Put(Meta, same.successorKey(), record.Encode(&successor{will: publisher.Will, position: position}))
		x.changes.Succeeded = append(x.changes.Succeeded, topic)
	}
}

// successorOf returns the zero value if there is no successor.
func (x willIndex) successorOf(same sameWills) successor {
	return stored.MustRead[successor](x.tx, Meta, same.successorKey())
}

// clearTopic deletes the retained message of a topic for a publish. from is the publisher's backlog, or 0 for a will.
func (x willIndex) clearTopic(topic string, position, from uint64) {
	x.deleteRetained(topic)
	if !x.hasWill(willsOnKey(topic)) {
		return
	}

	tombstone := RetainedMessage{Content: Content{Position: position}, Time: x.now, From: from}
	x.tx.Put(Meta, tombstoneKey(topic), record.Encode(&tombstone))
	if from != 0 {
		x.changes.Retained = append(x.changes.Retained, topic)
	}
}

// latestOn returns the retained message of a topic, or else its tombstone, or else the zero value.
func latestOn(tx *state.Tx, topic string) RetainedMessage {
	if m := stored.Intact(statetable.Get[RetainedMessage](tx, Retained, []byte(topic))); m != nil {
		return *m
	}
	return stored.MustRead[RetainedMessage](tx, Meta, tombstoneKey(topic))
}

package topology

import (
	"iter"
	"math"
	"slices"
	"strings"

	"github.com/tidwall/btree"

	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/table/stored"
	"nekoq/services/record"
	"nekoq/services/state"
)

// A topic or queue may have more bindings than one command can delete. It then leaves a tombstone, which hides
// them at once, also from a new object of the same name. The leader's loop deletes their rows in batches.

// MaxUnbound is how many bindings one deletion removes, including those of the exchanges that it auto-deletes.
const MaxUnbound = 1_000

// The ends of a binding. The key of a tombstone is one of them and a name.
const (
	endSource = "s"
	endQueue  = "q"
	endTopic  = "t"
)

// tombstone is a row of Tombstones.
type tombstone struct {
	Revision uint64 // it hides older bindings; no command both binds and deletes
	Next     string // the row key at which the cleanup continues
	Cascade  bool   // auto-delete the sources that lose their last binding
}

// Fields defines the stored encoding.
func (s *tombstone) Fields(c *record.Codec) {
	c.Uint(&s.Revision)
	c.String(&s.Next)
	c.Bool(&s.Cascade)
}

// HasTombstones reports whether bindings, and so perhaps auto-delete exchanges, await their cleanup.
func (t *Topology) HasTombstones() bool { return treesOf(t).tombstones.Len() > 0 }

func (t *Topology) hides(end string, b *Binding) bool {
	stone, ok := treesOf(t).tombstones.Get(end)
	return ok && b.Revision < stone.Revision
}

func (t *Topology) isDeleted(b *Binding) bool {
	return t.HasTombstones() && (t.hides(endSource+b.Topic, b) || t.hides(endQueue+b.Queue, b) || t.hides(endTopic+b.ToTopic, b))
}

// live is withPrefix without the deleted bindings.
func live(t *Topology, tree *btree.Map[string, *Binding], prefix string) iter.Seq[*Binding] {
	return func(yield func(*Binding) bool) {
		tree.Ascend(prefix, func(key string, b *Binding) bool {
			return strings.HasPrefix(key, prefix) && (t.isDeleted(b) || yield(b))
		})
	}
}

func anyLive(t *Topology, tree *btree.Map[string, *Binding]) bool {
	for range live(t, tree, "") {
		return true
	}
	return false
}

// rowsAt returns the bindings of an end, deleted or not, starting at a row key. It stops after limit+1.
func (t *Topology) rowsAt(end, from string, limit int) (rows []*Binding) {
	collect := func(tree *btree.Map[string, *Binding], prefix string) {
		tree.Ascend(prefix+from, func(key string, b *Binding) bool {
			if len(rows) > limit || !strings.HasPrefix(key, prefix) {
				return false
			}
			rows = append(rows, b)
			return true
		})
	}

	kind := end[:1]
	name := end[1:]
	switch kind {
	case endQueue:
		collect(treesOf(t).byQueue, name+"\x00")
	case endTopic:
		collect(treesOf(t).byToTopic, name+"\x00")
	default:
		if source, ok := treesOf(t).topics.Get(name); ok {
			collect(source.toTopics, "")
			collect(source.bindings, "")
		}
	}
	return rows
}

// deletion removes an object, and as much of what depends on it as its budget allows.
type deletion struct {
	tx      *state.Tx
	left    int      // bindings
	sources []string // topics that have lost a binding
}

func beginDeletion(tx *state.Tx) *deletion {
	if !tx.AtLeastVersion(clusterversion.AMQPManagement) {
		return &deletion{tx: tx, left: math.MaxInt}
	}
	return &deletion{tx: tx, left: MaxUnbound}
}

// DeleteTopic deletes a topic with the bindings from and to it. With cascade, it also deletes the auto-delete
// exchanges that have no others.
func DeleteTopic(tx *state.Tx, name string, number uint64, cascade bool) {
	d := beginDeletion(tx)
	d.deleteTopic(name, number, cascade)
	d.autoDelete()
}

// UnbindQueue deletes the bindings of a queue, and the auto-delete exchanges that have no others.
func UnbindQueue(tx *state.Tx, name string) {
	d := beginDeletion(tx)
	d.unbind(endQueue+name, tombstone{Revision: tx.Next(), Cascade: true})
	d.autoDelete()
}

// SweepBindings deletes a batch of the bindings that tombstones hide.
func SweepBindings(tx *state.Tx) {
	for d := beginDeletion(tx); d.left > 0 && Of(tx).HasTombstones(); d.left-- {
		end, stone, _ := treesOf(Of(tx)).tombstones.Min()
		if queues := d.unbind(end, stone); len(queues) > 0 {
			tx.Emit(TopicTopology, []byte(end[1:]), Event{Kind: "binding", Name: end[1:], Deleted: true, Queues: queues})
		}
		d.autoDelete()
	}
}

// DeletionHook is called with the number of a topic that a command is about to delete.
type DeletionHook func(tx *state.Tx, topic uint64)

func (d *deletion) deleteTopic(name string, number uint64, cascade bool) {
	tx := d.tx
	tx.Index(Index).(*topologyIndex).beforeTopicDeletion(tx, number)

	queues := d.unbind(endSource+name, tombstone{Revision: tx.Next()})
	d.unbind(endTopic+name, tombstone{Revision: tx.Next(), Cascade: cascade})

	tx.Delete(Topics, []byte(name))
	tx.Delete(Unrouted, stored.TopicKey(number))
	tx.Delete(StreamStates, stored.TopicKey(number))
	tx.Put(Leaving, stored.TopicKey(number), nil) // the leader's loop deletes its retained messages
	Emit(tx, "topic", name, state.Deleted, queues...)
}

// unbind deletes the bindings that stone covers, and stores it if any may remain. It returns their queues.
func (d *deletion) unbind(end string, stone tombstone) (queues []string) {
	t := Of(d.tx)
	for _, b := range t.rowsAt(end, stone.Next, d.left) {
		if d.left == 0 {
			stone.Next = string(b.RowKey())
			d.tx.Put(Tombstones, []byte(end), record.Encode(&stone))
			return slices.Compact(queues)
		}
		d.left--
		if b.Revision >= stone.Revision {
			continue
		}

		d.tx.DeleteFound(Bindings, b.RowKey())
		if stone.Cascade && !t.hides(endSource+b.Topic, b) && (len(d.sources) == 0 || d.sources[len(d.sources)-1] != b.Topic) {
			d.sources = append(d.sources, b.Topic)
		}
		if b.Queue != "" {
			queues = append(queues, b.Queue)
		}
	}

	if _, ok := treesOf(t).tombstones.Get(end); ok {
		d.tx.DeleteFound(Tombstones, []byte(end))
	}
	return slices.Compact(queues)
}

package table

import (
	"maps"
	"slices"
	"strings"

	"github.com/tidwall/btree"

	"nekoq/services/record"
	"nekoq/services/state"
)

// IndexTopology is the whole topology in memory; a view's frozen copy of it is a *Topology.
const IndexTopology = "mq_topology"

// Topology is all topics, queues, groups and bindings at one revision. It is immutable once
// frozen and may outlive the view that it came from.
type Topology struct {
	topics *btree.Map[string, *boundTopic]
	queues *btree.Map[string, Queue]
	groups *btree.Map[string, NamedGroup] // queue, 0, name
	keys   *btree.Map[uint64, string]     // number → key of groups
}

// NamedGroup is a group with its names.
type NamedGroup struct {
	Queue, Name string
	Group
}

// boundTopic is a topic with its bindings. It is immutable: a change makes another one.
type boundTopic struct {
	Topic
	exists   bool // false while only its bindings are read
	exact    map[string][]string
	patterns []Binding    // with wildcards, or judged by headers
	bindings []boundQueue // in the order of their keys
}

type boundQueue struct {
	key string
	Binding
}

// GetTopic gives a topic.
func (t *Topology) GetTopic(name string) (Topic, bool) {
	topic, ok := t.topics.Get(name)
	if !ok || !topic.exists {
		return Topic{}, false
	}
	return topic.Topic, true
}

// GetQueue gives a queue.
func (t *Topology) GetQueue(name string) (Queue, bool) { return t.queues.Get(name) }

// GetGroup gives a group of a queue.
func (t *Topology) GetGroup(queue, name string) (Group, bool) {
	g, ok := t.groups.Get(string(GroupKey(queue, name)))
	return g.Group, ok
}

// GetGroupByNumber gives a group that has not been deleted.
func (t *Topology) GetGroupByNumber(number uint64) (NamedGroup, bool) {
	key, ok := t.keys.Get(number)
	if !ok {
		return NamedGroup{}, false
	}
	return t.groups.Get(key)
}

// AscendTopics calls fn with the topics from a name on until it returns false.
func (t *Topology) AscendTopics(from string, fn func(name string, topic Topic) bool) {
	t.topics.Ascend(from, func(name string, topic *boundTopic) bool { return !topic.exists || fn(name, topic.Topic) })
}

// AscendQueues calls fn with the queues from a name on until it returns false.
func (t *Topology) AscendQueues(from string, fn func(name string, queue Queue) bool) {
	t.queues.Ascend(from, fn)
}

// AscendGroups calls fn with all groups in the order of queues and names.
func (t *Topology) AscendGroups(fn func(g NamedGroup) bool) {
	t.groups.Scan(func(_ string, g NamedGroup) bool { return fn(g) })
}

// GroupsOf gives the groups of a queue in the order of their names.
func (t *Topology) GroupsOf(queue string) []NamedGroup { return t.groupsOf(queue) }

func (t *Topology) groupsOf(queue string) (groups []NamedGroup) {
	prefix := queue + "\x00"
	t.groups.Ascend(prefix, func(key string, g NamedGroup) bool {
		if !strings.HasPrefix(key, prefix) {
			return false
		}
		groups = append(groups, g)
		return true
	})
	return groups
}

// Bindings gives the bindings of a topic, of all topics for "".
func (t *Topology) Bindings(topic string) (all []Binding) {
	t.topics.Ascend(topic, func(name string, bound *boundTopic) bool {
		if topic != "" && name != topic {
			return false
		}
		for _, b := range bound.bindings {
			all = append(all, b.Binding)
		}
		return true
	})
	return all
}

// Route gives the queues that a message of a topic reaches, each once, in the order of their
// names.
func (t *Topology) Route(topic, key string, header func(name string) []string) []string {
	bound, ok := t.topics.Get(topic)
	if !ok {
		return nil
	}
	exact := bound.exact[key]
	if len(bound.patterns) == 0 {
		return exact
	}

	queues := slices.Clone(exact)
	for i := range bound.patterns {
		b := &bound.patterns[i]
		if !slices.Contains(queues, b.Queue) && matchesPattern(b.Pattern, key) && b.matchesHeaders(header) {
			queues = append(queues, b.Queue)
		}
	}
	slices.Sort(queues)
	return queues
}

// matchesPattern compares word by word: * is one word, > one or more at the end. "" and ">"
// match every key, one without words too.
func matchesPattern(pattern, key string) bool {
	if pattern == "" || pattern == ">" {
		return true
	}
	for {
		want, restOfPattern, morePattern := strings.Cut(pattern, ".")
		if want == ">" && !morePattern {
			return key != ""
		}
		word, restOfKey, moreKey := strings.Cut(key, ".")
		if want != "*" && want != word || word == "" && want == "*" || morePattern != moreKey {
			return false
		}
		if !morePattern {
			return true
		}
		pattern, key = restOfPattern, restOfKey
	}
}

func (b *Binding) matchesHeaders(header func(name string) []string) bool {
	if len(b.Headers) == 0 {
		return true
	}
	for _, name := range slices.Sorted(maps.Keys(b.Headers)) {
		if slices.Contains(header(name), b.Headers[name]) == b.AnyHeader {
			return b.AnyHeader // any: one that matches; all: one that does not
		}
	}
	return !b.AnyHeader
}

// isExact tells whether a binding is judged by the key alone, without wildcards.
func (b *Binding) isExact() bool {
	return len(b.Headers) == 0 && b.Pattern != "" && !strings.ContainsAny(b.Pattern, "*>")
}

// topologyIndex is the Topology that follows the tables.
type topologyIndex struct{ Topology }

func newTopology() state.Index {
	x := &topologyIndex{}
	x.clear()
	return x
}

func (x *topologyIndex) clear() {
	x.Topology = Topology{topics: btree.NewMap[string, *boundTopic](0), queues: btree.NewMap[string, Queue](0), groups: btree.NewMap[string, NamedGroup](0), keys: btree.NewMap[uint64, string](0)}
}

// Rebuild starts anew from the tables.
func (x *topologyIndex) Rebuild(r state.Reader) {
	x.clear()
	state.FeedIndex(x, r, Topics, Queues, Groups, Bindings)
}

// Change follows one row. A row that can't be read is a defect that the next command on it
// reports; the topology leaves it as it was.
func (x *topologyIndex) Change(t state.TableID, key, value []byte) {
	name := string(key)
	switch t {
	case Topics:
		x.changeTopic(name, value)
	case Queues:
		if queue, err := record.Decode[Queue](value); value != nil && err == nil {
			x.queues.Set(name, queue)
		} else if value == nil {
			x.queues.Delete(name)
		}
	case Groups:
		if group, err := record.Decode[Group](value); value != nil && err == nil {
			queue, groupName, _ := strings.Cut(name, "\x00")
			x.groups.Set(name, NamedGroup{Queue: queue, Name: groupName, Group: group})
			x.keys.Set(group.Number, name)
		} else if value == nil {
			old, _ := x.groups.Delete(name)
			x.keys.Delete(old.Number)
		}
	case Bindings:
		x.changeBinding(name, value)
	}
}

func (x *topologyIndex) changeTopic(name string, value []byte) {
	bound := x.copyTopic(name)
	if value == nil {
		bound.Topic, bound.exists = Topic{}, false
	} else if topic, err := record.Decode[Topic](value); err == nil {
		bound.Topic, bound.exists = topic, true
	}
	x.keepTopic(name, bound)
}

func (x *topologyIndex) changeBinding(key string, value []byte) {
	topic, _, _ := strings.Cut(key, "\x00")
	bound := x.copyTopic(topic)
	at, there := slices.BinarySearchFunc(bound.bindings, key, func(b boundQueue, key string) int { return strings.Compare(b.key, key) })
	if there {
		bound.bindings = slices.Delete(bound.bindings, at, at+1)
	}
	if b, err := record.Decode[Binding](value); value != nil && err == nil {
		bound.bindings = slices.Insert(bound.bindings, at, boundQueue{key, b})
	}

	// A key's queues are in the order of their names, as the bindings are.
	bound.exact, bound.patterns = map[string][]string{}, nil
	for _, b := range bound.bindings {
		if b.isExact() {
			bound.exact[b.Pattern] = append(bound.exact[b.Pattern], b.Queue)
		} else {
			bound.patterns = append(bound.patterns, b.Binding)
		}
	}
	x.keepTopic(topic, bound)
}

// copyTopic gives a copy that may be changed: views hold the old one.
func (x *topologyIndex) copyTopic(name string) *boundTopic {
	bound := &boundTopic{}
	if old, ok := x.topics.Get(name); ok {
		*bound = *old
		bound.bindings = slices.Clone(old.bindings)
	}
	return bound
}

func (x *topologyIndex) keepTopic(name string, bound *boundTopic) {
	if !bound.exists && len(bound.bindings) == 0 {
		x.topics.Delete(name)
		return
	}
	x.topics.Set(name, bound)
}

// Save is for commands of several steps.
func (x *topologyIndex) Save() func() {
	before := x.Freeze().(*Topology)
	return func() { x.Topology = *before }
}

// Freeze shares the nodes until one side writes.
func (x *topologyIndex) Freeze() any {
	return &Topology{topics: x.topics.Copy(), queues: x.queues.Copy(), groups: x.groups.Copy(), keys: x.keys.Copy()}
}

// topology gives the topology that a command sees, its own changes included.
func topology(tx *state.Tx) *Topology { return &tx.Index(IndexTopology).(*topologyIndex).Topology }

// ReadTopology gives that of a view.
func ReadTopology(v *state.View) *Topology { return v.Frozen(IndexTopology).(*Topology) }

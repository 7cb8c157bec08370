package watch

import (
	"bytes"
	"math/rand/v2"
	"sync"
)

// index finds the subscribers of a key. Subscribers with the same filter share a group, so that ten
// thousand on one prefix cost one lookup. Each topic has a map for exact keys and an interval tree for
// ranges.
type index struct {
	mu      sync.Mutex
	topics  map[Topic]*topicIndex
	touched []*group // reused by deliverChunk
}

type topicIndex struct {
	exact  map[string]*group
	ranges *node
}

// group holds all subscribers of one filter.
type group struct {
	subs []*Sub
	// pending collects the group's events in the current chunk. batchSeqs[i] is the sequence number of
	// the batch of pending[i].
	pending   []Event
	batchSeqs []uint64
}

func (g *group) add(s *Sub) {
	s.group, s.slot = g, len(g.subs)
	g.subs = append(g.subs, s)
}

func (g *group) remove(s *Sub) {
	last := len(g.subs) - 1
	g.subs[s.slot] = g.subs[last]
	g.subs[s.slot].slot = s.slot
	g.subs[last] = nil
	g.subs = g.subs[:last]
	s.group, s.slot = nil, -1
}

// span is a filter's range: start <= key, and key < end unless it is unbounded.
type span struct {
	start, end []byte
	unbounded  bool
}

func spanOf(f Filter) (sp span, exact bool) {
	switch {
	case len(f.End) == 1 && f.End[0] == 0, len(f.Start) == 0 && len(f.End) == 0:
		return span{start: f.Start, unbounded: true}, false
	case len(f.End) == 0:
		return span{}, true
	}
	return span{start: f.Start, end: f.End}, false
}

func (sp span) compare(o span) int {
	if c := bytes.Compare(sp.start, o.start); c != 0 {
		return c
	}
	return sp.compareEnd(o)
}

func (sp span) compareEnd(o span) int {
	switch {
	case sp.unbounded && o.unbounded:
		return 0
	case sp.unbounded:
		return 1
	case o.unbounded:
		return -1
	}
	return bytes.Compare(sp.end, o.end)
}

func (sp span) endsAfter(key []byte) bool { return sp.unbounded || bytes.Compare(key, sp.end) < 0 }

func (x *index) add(s *Sub) {
	t := x.topics[s.filter.Topic]
	if t == nil {
		t = &topicIndex{exact: make(map[string]*group)}
		x.topics[s.filter.Topic] = t
	}

	sp, exact := spanOf(s.filter)
	if exact {
		g := t.exact[string(s.filter.Start)]
		if g == nil {
			g = new(group)
			t.exact[string(s.filter.Start)] = g
		}
		g.add(s)
		return
	}

	n := t.ranges.find(sp)
	if n == nil {
		n = &node{span: sp, priority: rand.Uint64(), group: new(group)}
		t.ranges = insert(t.ranges, n)
	}
	n.group.add(s)
}

func (x *index) remove(s *Sub) {
	g := s.group
	if g == nil {
		return
	}
	g.remove(s)
	if len(g.subs) > 0 {
		return
	}
	t := x.topics[s.filter.Topic]
	if sp, exact := spanOf(s.filter); exact {
		delete(t.exact, string(s.filter.Start))
	} else {
		t.ranges = remove(t.ranges, sp)
	}
	if len(t.exact) == 0 && t.ranges == nil {
		delete(x.topics, s.filter.Topic)
	}
}

// match adds e to every group whose filter matches. It appends a group to touched when the group gets its
// first pending event.
func (t *topicIndex) match(e *Event, seq uint64, touched []*group) []*group {
	if g := t.exact[string(e.Key)]; g != nil {
		touched = g.collect(e, seq, touched)
	}
	return t.ranges.match(e, seq, touched)
}

func (g *group) collect(e *Event, seq uint64, touched []*group) []*group {
	if len(g.pending) == 0 {
		touched = append(touched, g)
	}
	g.pending = append(g.pending, *e)
	g.batchSeqs = append(g.batchSeqs, seq)
	return touched
}

// reset clears the pending events, and frees the buffers if a large batch has grown them.
func (g *group) reset() {
	if cap(g.pending) > chunkEvents {
		g.pending, g.batchSeqs = nil, nil
		return
	}
	clear(g.pending)
	g.pending, g.batchSeqs = g.pending[:0], g.batchSeqs[:0]
}

func (t *topicIndex) appendSubs(dst []*Sub) []*Sub {
	for _, g := range t.exact {
		dst = append(dst, g.subs...)
	}
	return t.ranges.appendSubs(dst)
}

// node is one range in a treap ordered by (start, end), augmented with the
// greatest end below it (the interval tree of Cormen et al., chapter 14.3).
type node struct {
	span        span
	maxEnd      span // the span with the greatest end in this subtree
	priority    uint64
	left, right *node
	group       *group
}

func (n *node) update() {
	n.maxEnd = n.span
	for _, c := range []*node{n.left, n.right} {
		if c != nil && c.maxEnd.compareEnd(n.maxEnd) > 0 {
			n.maxEnd = c.maxEnd
		}
	}
}

func (n *node) find(sp span) *node {
	for n != nil {
		switch c := sp.compare(n.span); {
		case c == 0:
			return n
		case c < 0:
			n = n.left
		default:
			n = n.right
		}
	}
	return nil
}

func (n *node) match(e *Event, seq uint64, touched []*group) []*group {
	for n != nil {
		if !n.maxEnd.endsAfter(e.Key) {
			return touched // everything below ends at or before the key
		}
		touched = n.left.match(e, seq, touched)
		if bytes.Compare(n.span.start, e.Key) > 0 {
			return touched // this span and the right subtree start after the key
		}
		if n.span.endsAfter(e.Key) {
			touched = n.group.collect(e, seq, touched)
		}
		n = n.right
	}
	return touched
}

func (n *node) appendSubs(dst []*Sub) []*Sub {
	if n == nil {
		return dst
	}
	dst = append(n.left.appendSubs(dst), n.group.subs...)
	return n.right.appendSubs(dst)
}

// insert adds n, which must not be in the tree, and returns the new root.
func insert(root, n *node) *node {
	if root == nil {
		n.update()
		return n
	}
	if n.span.compare(root.span) < 0 {
		root.left = insert(root.left, n)
		if root.left.priority > root.priority {
			return rotateRight(root)
		}
	} else {
		root.right = insert(root.right, n)
		if root.right.priority > root.priority {
			return rotateLeft(root)
		}
	}
	root.update()
	return root
}

func rotateRight(n *node) *node {
	l := n.left
	n.left, l.right = l.right, n
	n.update()
	l.update()
	return l
}

func rotateLeft(n *node) *node {
	r := n.right
	n.right, r.left = r.left, n
	n.update()
	r.update()
	return r
}

func remove(root *node, sp span) *node {
	if root == nil {
		return nil
	}
	switch c := sp.compare(root.span); {
	case c < 0:
		root.left = remove(root.left, sp)
	case c > 0:
		root.right = remove(root.right, sp)
	default:
		return merge(root.left, root.right)
	}
	root.update()
	return root
}

// merge joins two trees. Every span of a must sort before every span of b.
func merge(a, b *node) *node {
	switch {
	case a == nil:
		return b
	case b == nil:
		return a
	case a.priority > b.priority:
		a.right = merge(a.right, b)
		a.update()
		return a
	}
	b.left = merge(a, b.left)
	b.update()
	return b
}

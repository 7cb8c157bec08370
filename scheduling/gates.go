package scheduling

import (
	"encoding/binary"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"nekoq/scheduling/internal/backlog"
	"nekoq/scheduling/internal/table"
)

// limitSeparator ends each name in backlog.Needs.Limits.
const limitSeparator = "\x00"

// findClosed returns a closed gate of a queue. It prefers the one at which the queue was parked, since all
// other queues there then go back to sleep without being visited.
func (r *router) findClosed(needs backlog.Needs, parkedAt backlog.Gate) (gate backlog.Gate, found bool) {
	if r.isClosed(parkedAt) {
		return parkedAt, true
	}
	for name := range strings.SplitSeq(needs.Limits, limitSeparator) {
		if name != "" && r.isFull(name) {
			return backlog.Gate{Kind: backlog.Limit, Name: name}, true
		}
	}
	return needs.Route, r.isClosed(needs.Route)
}

// isClosed reports whether the runs at a gate must keep waiting.
func (r *router) isClosed(g backlog.Gate) bool {
	switch g.Kind {
	case backlog.Limit:
		return r.isFull(g.Name)
	case backlog.AnySlot:
		return r.findSlot(routeFailover, g.Name, g.Area, 0, "").Holder == nil
	case backlog.FirstSlot:
		return r.findSlot(routeFirst, g.Name, g.Area, 0, "").Holder == nil
	case backlog.HashedSlot:
		return r.fingerprint(g.Name) == g.Members && !r.hasSlot(r.pool.Next(table.Serving, g.Name, g.Holder), g.Area)
	case backlog.AnyHolder:
		return r.choose(routeFirst, g.Name, 0, "").Holder == nil
	case backlog.PinnedHolder:
		return r.findPinned(g.Name, g.Holder).Holder == nil
	case backlog.Parts:
		return r.hasTooManyParts(g.Job)
	}
	return false
}

// closedLimit returns the first full limit of a job, and adds it to the needs of its run.
func (r *router) closedLimit(rules *table.Rules, needs *backlog.Needs) (gate backlog.Gate, found bool) {
	full := slices.IndexFunc(rules.Limits, r.isFull)
	if full < 0 {
		return backlog.Gate{}, false
	}

	known := strings.Split(needs.Limits, limitSeparator)
	var limits strings.Builder
	for i, name := range rules.Limits {
		if i == full || slices.Contains(known, name) {
			limits.WriteString(name + limitSeparator)
		}
	}
	needs.Limits = limits.String()
	return backlog.Gate{Kind: backlog.Limit, Name: rules.Limits[full]}, true
}

// routeGate returns the gate of a run for which pickRun has found no holder, although its limits have room.
func (r *router) routeGate(head *table.Head, k table.RunKey, run *table.Run, key string) backlog.Gate {
	rules := &head.Rules
	gate := backlog.Gate{Kind: backlog.AnySlot, Name: rules.Lane}
	isUnsplit := rules.Split && run.Shards == 0

	switch {
	case isUnsplit && r.parts[k.Job] >= maxOpenParts:
		return backlog.Gate{Kind: backlog.Parts, Job: k.Job}
	case isUnsplit:
		return backlog.Gate{Kind: backlog.AnyHolder, Name: rules.Lane}
	case run.Pin != 0:
		return backlog.Gate{Kind: backlog.PinnedHolder, Name: rules.Lane, Holder: run.Pin}
	case r.isClosed(gate):
		return gate
	case rules.Mode == routeFirst:
		gate.Kind = backlog.FirstSlot
	case rules.Mode == routeHash:
		gate.Kind = backlog.HashedSlot
		gate.Holder = r.choose(routeHash, rules.Lane, 0, key).ID
		gate.Members = r.fingerprint(rules.Lane)
	}

	// If a small area would get the slot, the run waits only because of its own area.
	if isNodeLane(rules.Lane) && !r.isClosed(gate) {
		gate.Area = r.topArea(head.Area)
	}
	return gate
}

// fingerprint identifies the holders among which hash routing chooses in a lane.
func (r *router) fingerprint(lane string) uint64 {
	if sum, known := r.fingerprints[lane]; known {
		return sum
	}

	var ids []byte
	for c := range r.pool.All(table.Serving, lane) {
		if r.mayWork(c.Holder) {
			ids = binary.BigEndian.AppendUint64(ids, c.ID)
		}
	}
	r.fingerprints[lane] = xxh3.Hash(ids)
	return r.fingerprints[lane]
}

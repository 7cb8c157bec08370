package scheduling

import (
	"context"
	"fmt"
	"sync"

	"nekoq/internal/share"
	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// The slots of a node serve all areas, and are shared by top area. A worker belongs to one area, and needs no share.

// maxCachedAreas is the number of jobs above which topAreas forgets all.
const maxCachedAreas = 200_000

// topAreas finds the top area that a job's runs count for. The zero value takes every area for a top area.
type topAreas struct {
	levels func(area string) []string

	mu    sync.Mutex
	byJob map[uint32]string // a job never changes its area, but an area can move
}

func (t *topAreas) of(area string) string {
	if t.levels == nil {
		return area
	}
	return share.TopArea(area, t.levels(area))
}

// areaOfJob returns the job's own area, or "" if the job cannot be read.
func (t *topAreas) areaOfJob(v *state.View, job uint32) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if area, known := t.byJob[job]; known {
		return area
	}

	head, exists, err := table.ReadHead(v, job)
	if err != nil || !exists {
		return ""
	}
	if t.byJob == nil || len(t.byJob) >= maxCachedAreas {
		t.byJob = map[uint32]string{}
	}
	t.byJob[job] = head.Area
	return head.Area
}

// countHeld adds the runs that a node executes to the holdings of their top areas.
func (t *topAreas) countHeld(v *state.View, node uint64, holdings map[string]int64) {
	byArea := map[string]int64{}
	for job, runs := range table.CountHeld(v, node) {
		byArea[t.areaOfJob(v, job)] += runs
	}
	for area, runs := range byArea {
		holdings[t.of(area)] += runs
	}
}

// nodeSlots is what each top area has of a node's slots, during one command.
type nodeSlots struct {
	holdings  map[string]int64 // only the command's own picks, until isCounted
	isCounted bool
	largest   int64
}

func (n *nodeSlots) add(area string) {
	n.holdings[area]++
	n.largest = max(n.largest, n.holdings[area])
}

// topArea is topAreas.of with a cache.
func (r *router) topArea(area string) string {
	top, known := r.tops[area]
	if !known {
		top = r.areas.of(area)
		r.tops[area] = top
	}
	return top
}

func (r *router) slotsOf(node uint64) *nodeSlots {
	if r.nodes[node] == nil {
		r.nodes[node] = &nodeSlots{holdings: map[string]int64{}}
	}
	return r.nodes[node]
}

// hasSlot reports whether a candidate takes another run of a top area. The area "" stands for one without runs.
func (r *router) hasSlot(c table.Candidate, area string) bool {
	switch {
	case c.Holder == nil:
		return false
	case c.Busy < c.Slots:
		return true
	case c.Node == "":
		return false
	}

	slots := r.slotsOf(c.ID)
	if !slots.isCounted {
		r.areas.countHeld(r.view, c.ID, slots.holdings)
		slots.largest = largestHolding(slots.holdings)
		slots.isCounted = true
	}

	// A broadcast does not wait for slots. What it takes beyond them must not use up the room of the small areas.
	limit := int64(c.Slots)
	used := int64(c.Busy) - max(slots.largest-limit, 0)
	return share.Allows(limit, used, slots.holdings[area], 1)
}

func largestHolding(holdings map[string]int64) (largest int64) {
	for _, held := range holdings {
		largest = max(largest, held)
	}
	return largest
}

// findSlot is choose for a run that needs a slot. If all nodes are full, a small area gets the least busy one
// that has room for it. The result has no holder if the run must wait.
func (r *router) findSlot(mode uint8, lane, area string, seq uint64, key string) (best table.Candidate) {
	if c := r.choose(mode, lane, seq, key); r.hasSlot(c, area) {
		return c
	}
	if mode == routeFirst || mode == routeHash || !isNodeLane(lane) {
		return table.Candidate{}
	}

	for c := range r.pool.All(table.Serving, lane) {
		isLessBusy := best.Holder == nil || c.Busy < best.Busy
		if isLessBusy && r.hasSlot(c, area) {
			best = c
		}
	}
	return best
}

// measureSlots returns the usage of the slots of some nodes together.
func (t *topAreas) measureSlots(v *state.View, nodes ...table.Candidate) share.Usage {
	limit := share.Limit{Holders: share.Area}
	holdings := map[string]int64{}
	for _, c := range nodes {
		limit.Max += int64(c.Slots)
		t.countHeld(v, c.ID, holdings)
	}
	return share.Measure(limit, holdings)
}

// slotUsage returns the usage of this node's slots, for the console.
func (s *Service) slotUsage(ctx context.Context) share.Usage {
	usage, _ := replica.Read(ctx, s.replica, replica.Stale, func(v *state.View) share.Usage {
		for c := range table.PoolOf(v).All(table.Serving, laneNode) {
			if c.Node == s.replica.NodeID() && share.NearlyReached(int64(c.Slots), int64(c.Busy)) {
				return s.areas.measureSlots(v, c)
			}
		}
		return share.Usage{}
	})
	return usage
}

// reasonUndispatched is the reason of a ready run, unless more is known.
const reasonUndispatched = "waiting to be dispatched"

// waitExplainer names the limit, or the area that holds the slots, in the runs of one response.
type waitExplainer struct {
	view    *state.View
	areas   *topAreas
	reasons map[string]string // by lane
}

func (s *Service) newWaitExplainer(v *state.View) *waitExplainer {
	return &waitExplainer{view: v, areas: &s.areas, reasons: map[string]string{}}
}

// explain replaces the reason of a run that waits while a concurrency limit is reached or all nodes are full.
func (e *waitExplainer) explain(run *api.Run) {
	if run.Reason != reasonUndispatched {
		return
	}
	job, _ := table.FindJob(e.view, run.Area, run.Job)
	head, exists, err := table.ReadHead(e.view, job)
	if err != nil || !exists {
		return
	}

	for _, name := range head.Rules.Limits {
		limit, exists, err := table.ReadNamed[table.Limit](e.view, table.Limits, name)
		if err == nil && exists && limit.Running >= limit.Max {
			run.Reason = fmt.Sprintf("waiting for the concurrency limit %q", name)
			return
		}
	}

	lane := head.Rules.Lane
	if !isNodeLane(lane) {
		return
	}
	if _, known := e.reasons[lane]; !known {
		e.reasons[lane] = e.describeLane(lane)
	}
	run.Reason = e.reasons[lane]
}

func (e *waitExplainer) describeLane(lane string) string {
	var nodes []table.Candidate
	for c := range table.PoolOf(e.view).All(table.Serving, lane) {
		if c.Busy < c.Slots {
			return reasonUndispatched
		}
		nodes = append(nodes, c)
	}

	if len(nodes) == 0 {
		return reasonUndispatched
	}
	return fmt.Sprintf("waiting for a slot: %s (scheduling.slots)", e.areas.measureSlots(e.view, nodes...))
}

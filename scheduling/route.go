package scheduling

import (
	"cmp"
	"math/rand/v2"

	"github.com/zeebo/xxh3"

	"nekoq/scheduling/internal/table"
	"nekoq/services/state"
)

// The routing modes, which select the holder of a run: the node or worker that executes it. The values are
// stored, and index routeNames.
const (
	routeAny uint8 = iota
	routeRoundRobin
	routeRandom
	routeWeighted
	routeHash
	routeLeastBusy
	routeFirst
	routeFailover
	routeAll
	routeShard
)

var routeNames = []string{"any", "round_robin", "random", "weighted", "hash", "least_busy", "first", "failover", "all", "shard"}

// The lanes that nodes serve. A lane is a queue of runs that the same holders can execute; the lanes of
// workers are named worker/AREA/QUEUE.
const (
	laneNode    = "node"
	laneCommand = "command"
)

func workerLane(area, queue string) string { return "worker/" + area + "/" + queue }

// router picks holders for the runs of one command. It subtracts its picks from the free slots and
// concurrency limits.
type router struct {
	lanes      map[string][]*candidate
	limits     map[string]int64 // remaining capacity of each concurrency limit
	holders    []uint64         // IDs of the picked holders, for the command's payload
	parts      map[uint32]int   // open parts of the jobs that have a run to split
	splitBytes int              // bytes of the parts that were picked
}

// candidate is a holder that accepts new runs.
type candidate struct {
	id     uint64
	free   int64
	slots  int64
	weight uint64
	index  uint64 // 1-based index in router.holders; 0 until picked
}

func newRouter(v *state.View, mayWork func(*table.Holder) bool) (*router, error) {
	r := &router{lanes: map[string][]*candidate{}, limits: map[string]int64{}, parts: map[uint32]int{}}
	table.EachHolder(v, 0, func(id uint64, h *table.Holder) bool {
		if !h.Gone && h.Slots > 0 && mayWork(h) { // a retired holder has no slots
			c := &candidate{id: id, free: int64(h.Slots) - int64(h.Busy), slots: int64(h.Slots), weight: max(h.Weight, 1)}
			for _, lane := range h.Lanes {
				r.lanes[lane] = append(r.lanes[lane], c)
			}
		}
		return true
	})
	err := table.EachNamed(v, table.Limits, func(l *table.Limit) { r.limits[l.Name] = int64(l.Max) - int64(l.Running) })
	return r, err
}

// hasFreeSlot reports whether any holder of a lane has a free slot.
func (r *router) hasFreeSlot(lane string) bool { return nextFree(r.lanes[lane], 0) != nil }

// Splitting a run writes a row for each part. Above these limits a run waits without being split.
const (
	maxOpenParts  = 20_000  // per job
	maxSplitBytes = 2 << 20 // per command
	partBytes     = 256     // size of a part's row without its parameters
)

// pickRun calls pick for a run or part, unless splitting the run is over the limits above.
func (r *router) pickRun(v *state.View, rules *table.Rules, k table.RunKey, run *table.Run, key string) []uint64 {
	unsplit, seq := run.Shards == 0, k.Run+run.Attempt
	if !rules.Split || !unsplit {
		return r.pick(rules, unsplit, seq, key, run.Pin)
	}

	if r.splitBytes >= maxSplitBytes || len(r.lanes[rules.Lane]) == 0 {
		return nil
	}
	if _, counted := r.parts[k.Job]; !counted {
		r.parts[k.Job] = table.CountParts(v, k.Job, maxOpenParts)
	}
	if r.parts[k.Job] >= maxOpenParts {
		return nil
	}

	picks := r.pick(rules, unsplit, seq, key, run.Pin)
	r.parts[k.Job] += len(picks)
	r.splitBytes += len(picks) * (partBytes + len(run.Params))
	return picks
}

// pick returns the holders for a run as 1-based indexes into r.holders, or nil if the run must wait. seq
// rotates the choice among a job's runs, key is for hash routing, and a non-zero pin is the only eligible
// holder.
func (r *router) pick(rules *table.Rules, unsplit bool, seq uint64, key string, pin uint64) []uint64 {
	for _, name := range rules.Limits {
		if remaining, ok := r.limits[name]; ok && remaining <= 0 {
			return nil
		}
	}
	candidates := r.lanes[rules.Lane]
	if len(candidates) == 0 {
		return nil
	}
	if rules.Split && unsplit {
		return r.pickParts(rules, candidates, seq)
	}

	var chosen *candidate
	if pin != 0 {
		for _, c := range candidates {
			if c.id == pin {
				chosen = c
			}
		}
	} else {
		chosen = choose(rules.Mode, candidates, seq, key)
	}
	if chosen == nil || chosen.free <= 0 && pin == 0 {
		return nil
	}
	return []uint64{r.reserve(rules, chosen)}
}

// reserve counts a run toward a candidate's slots and the job's limits, and returns the candidate's index.
func (r *router) reserve(rules *table.Rules, c *candidate) uint64 {
	c.free--
	for _, name := range rules.Limits {
		if _, ok := r.limits[name]; ok {
			r.limits[name]--
		}
	}
	if c.index == 0 {
		r.holders = append(r.holders, c.id)
		c.index = uint64(len(r.holders))
	}
	return c.index
}

// pickParts returns one pick per part. A broadcast has a part for every candidate. Shards go to the least
// busy candidates; a shard without a free slot gets the pick 0 and waits.
func (r *router) pickParts(rules *table.Rules, candidates []*candidate, seq uint64) (picks []uint64) {
	if rules.Pinned {
		for _, c := range candidates[:min(len(candidates), table.MaxShards)] {
			picks = append(picks, r.reserve(rules, c))
		}
		return picks
	}

	shards := cmp.Or(int(rules.Shards), min(len(candidates), table.MaxShards))
	for i := range shards {
		pick := uint64(0)
		if c := choose(routeLeastBusy, candidates, seq+uint64(i), ""); c != nil && c.free > 0 {
			pick = r.reserve(rules, c)
		}
		picks = append(picks, pick)
	}
	return picks
}

// choose selects a candidate by routing mode. The result may be nil or have no free slot.
func choose(mode uint8, candidates []*candidate, seq uint64, key string) *candidate {
	switch mode {
	case routeHash:
		return byHash(candidates, key)
	case routeFirst:
		return candidates[0]
	case routeFailover:
		return nextFree(candidates, 0)
	case routeRoundRobin:
		return nextFree(candidates, seq)
	case routeRandom:
		return nextFree(candidates, rand.Uint64())
	case routeWeighted:
		return byWeight(candidates)
	}

	// Select the largest share of free slots. seq breaks ties in rotation.
	var best *candidate
	for i := range candidates {
		if c := candidates[(uint64(i)+seq)%uint64(len(candidates))]; best == nil || c.free*best.slots > best.free*c.slots {
			best = c
		}
	}
	return best
}

// nextFree returns the first candidate with a free slot, starting at from and wrapping around.
func nextFree(candidates []*candidate, from uint64) *candidate {
	for i := range candidates {
		if c := candidates[(from%uint64(len(candidates))+uint64(i))%uint64(len(candidates))]; c.free > 0 {
			return c
		}
	}
	return nil
}

func byWeight(candidates []*candidate) *candidate {
	total := uint64(0)
	for _, c := range candidates {
		if c.free > 0 {
			total += c.weight
		}
	}
	if total == 0 {
		return nil
	}

	at := rand.Uint64N(total)
	for _, c := range candidates {
		if c.free <= 0 {
			continue
		}
		if at < c.weight {
			return c
		}
		at -= c.weight
	}
	return nil
}

// byHash uses rendezvous hashing: when a holder leaves, only its own keys move.
func byHash(candidates []*candidate, key string) (best *candidate) {
	bestHash := uint64(0)
	for _, c := range candidates {
		if h := xxh3.HashStringSeed(key, c.id); best == nil || h > bestHash {
			best, bestHash = c, h
		}
	}
	return best
}

package scheduling

import (
	"cmp"
	"iter"
	"math"
	"math/rand/v2"
	"slices"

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

func isNodeLane(lane string) bool { return lane == laneNode || lane == laneCommand }

// router picks holders for the runs of one command. It subtracts its picks from the free slots and
// concurrency limits.
type router struct {
	view    *state.View
	pool    table.Pool
	mayWork func(*table.Holder) bool
	areas   *topAreas

	// What has been read from the view, and adjusted for the picks.
	limits       map[string]int64      // remaining capacity of concurrency limits
	parts        map[uint32]int        // open parts of the jobs that have a run to split
	nodes        map[uint64]*nodeSlots // by holder ID
	tops         map[string]string     // top areas, by area
	fingerprints map[string]uint64     // by lane

	holders        []uint64          // IDs of the picked holders, for the command's payload
	picked         map[uint64]uint64 // 1-based index in holders, by ID
	reservedLimits map[string]bool   // limits that the picks have filled
	splitBytes     int               // bytes of the parts that were picked
}

func newRouter(v *state.View, mayWork func(*table.Holder) bool, areas *topAreas) *router {
	return &router{
		view: v, pool: table.PoolOf(v), mayWork: mayWork, areas: areas,
		limits: map[string]int64{}, parts: map[uint32]int{}, nodes: map[uint64]*nodeSlots{},
		tops: map[string]string{}, fingerprints: map[string]uint64{},
		picked: map[uint64]uint64{}, reservedLimits: map[string]bool{},
	}
}

// isFull reports whether a concurrency limit admits no further run.
func (r *router) isFull(limit string) bool {
	if _, read := r.limits[limit]; !read {
		r.limits[limit] = math.MaxInt64
		if l, ok, err := table.ReadNamed[table.Limit](r.view, table.Limits, limit); ok && err == nil { // as in the applier
			r.limits[limit] = int64(l.Max) - int64(l.Running)
		}
	}
	return r.limits[limit] <= 0
}

// Splitting a run writes a row for each part. Above these limits a run waits without being split.
const (
	maxOpenParts  = 20_000  // per job
	maxSplitBytes = 2 << 20 // per command
	partBytes     = 256     // size of a part's row without its parameters
)

// pickRun returns the holders for a run or part as 1-based indexes into r.holders, or nil if it must wait.
// key is for hash routing.
func (r *router) pickRun(head *table.Head, k table.RunKey, run *table.Run, key string) []uint64 {
	rules := &head.Rules
	if slices.ContainsFunc(rules.Limits, r.isFull) {
		return nil
	}

	area := r.topArea(head.Area)
	seq := k.Run + run.Attempt // rotates the choice among a job's runs
	if rules.Split && run.Shards == 0 {
		return r.split(rules, area, k.Job, run, seq)
	}

	var c table.Candidate
	if run.Pin != 0 {
		c = r.findPinned(rules.Lane, run.Pin)
	} else {
		c = r.findSlot(rules.Mode, rules.Lane, area, seq, key)
	}
	if c.Holder == nil {
		return nil
	}
	return []uint64{r.reserve(rules, area, c)}
}

// split calls pickParts, unless splitting the run is over the limits above.
func (r *router) split(rules *table.Rules, area string, job uint32, run *table.Run, seq uint64) []uint64 {
	if r.splitBytes >= maxSplitBytes || r.choose(routeFirst, rules.Lane, 0, "").Holder == nil || r.hasTooManyParts(job) {
		return nil
	}

	picks := r.pickParts(rules, area, seq)
	r.parts[job] += len(picks)
	r.splitBytes += len(picks) * (partBytes + len(run.Params))
	return picks
}

func (r *router) hasTooManyParts(job uint32) bool {
	if _, counted := r.parts[job]; !counted {
		r.parts[job] = table.CountRows(r.view, table.Runs, job, maxOpenParts)
	}
	return r.parts[job] >= maxOpenParts
}

// findPinned returns the holder of a pinned part, if it serves the lane. It need not have a free slot.
func (r *router) findPinned(lane string, pin uint64) table.Candidate {
	if c := r.pool.Next(table.Serving, lane, pin); c.ID == pin && r.mayWork(c.Holder) {
		return c
	}
	return table.Candidate{}
}

// reserve counts a run of a top area toward a candidate's slots and the job's limits, and returns the
// candidate's index.
func (r *router) reserve(rules *table.Rules, area string, c table.Candidate) uint64 {
	busier := *c.Holder
	busier.Busy++
	r.pool.Replace(c.ID, c.Holder, &busier)
	if c.Node != "" {
		r.slotsOf(c.ID).add(area)
	}

	for _, name := range rules.Limits {
		r.limits[name]--
		if r.limits[name] == 0 {
			r.reservedLimits[name] = true
		}
	}

	if r.picked[c.ID] == 0 {
		r.holders = append(r.holders, c.ID)
		r.picked[c.ID] = uint64(len(r.holders))
	}
	return r.picked[c.ID]
}

// pickParts returns one pick per part. A broadcast has a part for every candidate. Shards go to the least
// busy candidates; a shard without a free slot gets the pick 0 and waits.
func (r *router) pickParts(rules *table.Rules, area string, seq uint64) []uint64 {
	var all []table.Candidate
	if rules.Pinned || rules.Shards == 0 {
		all = slices.DeleteFunc(slices.Collect(r.pool.All(table.Serving, rules.Lane)), func(c table.Candidate) bool { return !r.mayWork(c.Holder) })
	}

	picks := make([]uint64, cmp.Or(min(len(all), table.MaxShards), int(rules.Shards)))
	for i := range picks {
		if rules.Pinned && i < len(all) {
			picks[i] = r.reserve(rules, area, all[i])
		} else if c := r.findSlot(routeLeastBusy, rules.Lane, area, seq+uint64(i), ""); c.Holder != nil {
			picks[i] = r.reserve(rules, area, c)
		}
	}
	return picks
}

// choose selects a candidate by routing mode. The result may have no holder, or no free slot. Only the
// chosen holder's access is checked; one without leaves the pool.
func (r *router) choose(mode uint8, lane string, seq uint64, key string) (c table.Candidate) {
	for {
		switch mode {
		case routeHash:
			c = byHash(r.pool.All(table.Serving, lane), key)
		case routeFirst:
			c = r.pool.Next(table.Serving, lane, 0)
		case routeFailover:
			c = r.pool.Next(table.Free, lane, 0)
		case routeRoundRobin:
			c = r.pool.Next(table.Free, lane, r.pool.Nth(table.Serving, lane, seq))
		case routeRandom:
			c = r.pool.Next(table.Free, lane, r.pool.Nth(table.Serving, lane, rand.Uint64()))
		case routeWeighted:
			c = r.drawByWeight(lane)
		default: // seq breaks ties in rotation
			c = r.pool.Next(table.ByLoad, lane, r.pool.Nth(table.Serving, lane, seq))
		}
		if c.Holder == nil || r.picked[c.ID] != 0 || r.mayWork(c.Holder) {
			return c
		}
		r.pool.Replace(c.ID, c.Holder, nil)
	}
}

// drawByWeight uses rejection sampling. If a few holders far outweigh the rest, it falls back to a scan.
func (r *router) drawByWeight(lane string) table.Candidate {
	const maxDraws = 32
	heaviest := r.pool.MaxWeight(lane)
	for range maxDraws {
		c := r.pool.Next(table.Free, lane, r.pool.Nth(table.Free, lane, rand.Uint64()))
		if c.Holder == nil || rand.Uint64N(heaviest) < max(c.Weight, 1) {
			return c
		}
	}
	return byWeight(r.pool.All(table.Free, lane))
}

// byWeight uses weighted reservoir sampling.
func byWeight(candidates iter.Seq[table.Candidate]) (chosen table.Candidate) {
	total := uint64(0)
	for c := range candidates {
		weight := max(c.Weight, 1)
		total += weight
		if rand.Uint64N(total) < weight {
			chosen = c
		}
	}
	return chosen
}

// byHash uses rendezvous hashing: when a holder leaves, only its own keys move.
func byHash(candidates iter.Seq[table.Candidate], key string) (best table.Candidate) {
	bestHash := uint64(0)
	for c := range candidates {
		if h := xxh3.HashStringSeed(key, c.ID); best.Holder == nil || h > bestHash {
			best, bestHash = c, h
		}
	}
	return best
}

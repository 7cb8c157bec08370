package system

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/peer/api"
)

// The history has one point per historyStep, and covers one hour.
const (
	historyStep   = 10 * time.Second
	historyPoints = int(time.Hour / historyStep)
)

// History keeps the last hour of this node's rates, latencies and sizes in memory. It samples them from
// the Prometheus metrics, at about 2 ms of CPU time per point.
type History struct {
	clock   clock.Clock
	metrics prometheus.Gatherer

	mu     sync.Mutex
	times  []time.Time // the time of each point, oldest first
	values [][]float32 // indexed like allSeries, then like times

	// The previous sample and its time. Only the sampling goroutine uses them, so mu does not guard them.
	last     []reading
	lastTime time.Time
}

// NewHistory returns an empty history. Service.Start begins to fill it.
func NewHistory(metrics prometheus.Gatherer, c clock.Clock) *History {
	return &History{clock: c, metrics: metrics, values: make([][]float32, len(allSeries)), last: make([]reading, len(allSeries))}
}

// sample reads the metrics and adds a point. The first call only records the baseline for the second.
func (h *History) sample() {
	list, _ := h.metrics.Gather() // on error, the list has the metrics that could be gathered
	families := make(map[string]*dto.MetricFamily, len(list))
	for _, f := range list {
		families[f.GetName()] = f
	}

	now := h.clock.Now()
	seconds, first := now.Sub(h.lastTime).Seconds(), h.lastTime.IsZero()
	point := make([]float32, len(allSeries))
	for i := range allSeries {
		s := &allSeries[i]
		r := s.collect(families)
		point[i] = float32(s.compute(r, h.last[i], seconds))
		h.last[i] = r
	}
	h.lastTime = now
	if !first && seconds > 0 {
		h.add(now, point)
	}
}

// add appends a point, and evicts the oldest point if the history is full.
func (h *History) add(at time.Time, point []float32) {
	h.mu.Lock()
	defer h.mu.Unlock()
	excess := max(0, len(h.times)+1-historyPoints)
	h.times = append(slices.Delete(h.times, 0, excess), at)
	for i, v := range point {
		h.values[i] = append(slices.Delete(h.values[i], 0, excess), v)
	}
}

// latest returns the values of the last n points of a series, omitting points without a value.
func (h *History) latest(name string, n int) []float64 {
	i := slices.IndexFunc(allSeries, func(s series) bool { return s.name == name })
	h.mu.Lock()
	defer h.mu.Unlock()
	return knownValues(h.values[i][max(0, len(h.values[i])-n):])
}

// History returns this node's history or, with req.Cluster, the merged history of all nodes that respond.
func (s *Service) History(ctx context.Context, req *api.HistoryRequest) (*api.History, error) {
	selected, err := selectSeries(req.Series)
	if err != nil {
		return nil, err
	}
	since := cmp.Or(time.Duration(req.Since), time.Hour)
	step := cmp.Or(time.Duration(req.Step), historyStep)
	switch {
	case since < 0:
		return nil, errs.Invalid("since", req.Since.String(), "a duration above 0, such as 10m")
	case step < historyStep || step%historyStep != 0:
		return nil, errs.Invalid("step", req.Step.String(), "a multiple of 10s, such as 1m")
	}

	local := s.Past.read(selected, since, step)
	if !req.Cluster {
		return local, nil
	}
	all := []*api.History{local}
	callPeers(ctx, s, &api.GetHistory, func(id string) *api.HistoryRequest {
		return &api.HistoryRequest{OnNode: operation.OnNode{Node: id}, Series: req.Series, Since: req.Since, Step: req.Step}
	}, func(h *api.History) { all = append(all, h) })
	return mergeNodes(all, selected, int64(step/time.Second)), nil
}

// mergeNodes merges the histories of several nodes. Nodes sample at different moments within a step, so
// each merged point has the start time of its step. step is in seconds.
func mergeNodes(all []*api.History, selected []int, step int64) *api.History {
	type pointRef struct{ node, row int }
	pointsByStep := map[int64][]pointRef{}
	for node, h := range all {
		for row, at := range h.Series["time"] {
			stepStart := int64(*at) / step * step
			pointsByStep[stepStart] = append(pointsByStep[stepStart], pointRef{node, row})
		}
	}
	times := slices.Sorted(maps.Keys(pointsByStep))
	if n := len(times); n > 0 && len(pointsByStep[times[n-1]]) < len(all) {
		times = times[:n-1] // some nodes have not sampled the last step yet
	}

	out := &api.History{StepSeconds: int(step), Series: map[string][]*float64{"time": {}}}
	for _, stepStart := range times {
		out.Series["time"] = append(out.Series["time"], new(float64(stepStart)))
	}
	for _, i := range selected {
		s, column := &allSeries[i], []*float64{}
		for _, stepStart := range times {
			var known []float64
			for _, p := range pointsByStep[stepStart] {
				if v := all[p.node].Series[s.name][p.row]; v != nil {
					known = append(known, *v)
				}
			}
			column = append(column, aggregateRounded(known, s.overNodes))
		}
		out.Series[s.name] = column
	}
	return out
}

// selectSeries returns the indexes in allSeries of a comma-separated list of names. An empty list selects all series.
func selectSeries(list string) (selected []int, err error) {
	var names []string
	for i := range allSeries {
		names = append(names, allSeries[i].name)
		if list == "" {
			selected = append(selected, i)
		}
	}
	if list == "" {
		return selected, nil
	}
	for name := range strings.SplitSeq(list, ",") {
		i := slices.Index(names, strings.TrimSpace(name))
		if i < 0 {
			return nil, errs.Invalid("series", name, "one or more of "+strings.Join(names, ", "))
		}
		selected = append(selected, i)
	}
	return selected, nil
}

// read returns the points of the selected series that are no older than since. Points within the same
// step are merged, and get the time of the last of them.
func (h *History) read(selected []int, since, step time.Duration) *api.History {
	h.mu.Lock()
	defer h.mu.Unlock()
	out := &api.History{StepSeconds: int(step / time.Second), Series: map[string][]*float64{"time": {}}}
	for _, i := range selected {
		out.Series[allSeries[i].name] = []*float64{}
	}

	from, oldest := 0, h.clock.Now().Add(-since)
	for from < len(h.times) && h.times[from].Before(oldest) {
		from++
	}
	for from < len(h.times) {
		to := from + 1
		for stepStart := h.times[from].Truncate(step); to < len(h.times) && h.times[to].Truncate(step).Equal(stepStart); {
			to++
		}
		at := float64(h.times[to-1].Unix())
		out.Series["time"] = append(out.Series["time"], &at)
		for _, i := range selected {
			s := &allSeries[i]
			out.Series[s.name] = append(out.Series[s.name], aggregateRounded(knownValues(h.values[i][from:to]), s.overTime))
		}
		from = to
	}
	return out
}

// knownValues returns the values of the points that have one.
func knownValues(points []float32) []float64 {
	known := make([]float64, 0, len(points))
	for _, v := range points {
		if !math.IsNaN(float64(v)) {
			known = append(known, float64(v))
		}
	}
	return known
}

// aggregateRounded aggregates values and rounds the result to four significant digits. It returns nil if
// there are no values.
func aggregateRounded(values []float64, aggregate func([]float64) float64) *float64 {
	if len(values) == 0 {
		return nil
	}
	v := aggregate(values)
	if v != 0 {
		digits := math.Pow10(3 - int(math.Floor(math.Log10(math.Abs(v)))))
		v = math.Round(v*digits) / digits
	}
	return &v
}

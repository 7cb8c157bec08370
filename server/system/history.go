package system

import (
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

// The history has a point each historyStep, and as many of them as an hour has.
const (
	historyStep   = 10 * time.Second
	historyPoints = int(time.Hour / historyStep)
)

// History keeps an hour of rates, latencies and sizes of this node in memory. It takes them
// from the metrics, some 2 ms of processor time for each point.
type History struct {
	clock   clock.Clock
	metrics prometheus.Gatherer

	mu     sync.Mutex
	times  []time.Time // of the points, oldest first
	values [][]float32 // of each of allSeries

	// Of the goroutine that looks: what it saw last, and when.
	last []reading
	at   time.Time
}

// NewHistory makes an empty history. Service.Run fills it.
func NewHistory(metrics prometheus.Gatherer, c clock.Clock) *History {
	return &History{clock: c, metrics: metrics, values: make([][]float32, len(allSeries)), last: make([]reading, len(allSeries))}
}

// look reads the metrics. The first look only gives what the second is compared with.
func (h *History) look() {
	list, _ := h.metrics.Gather() // what can't be read is missing in the list
	families := make(map[string]*dto.MetricFamily, len(list))
	for _, f := range list {
		families[f.GetName()] = f
	}

	now := h.clock.Now()
	seconds, first := now.Sub(h.at).Seconds(), h.at.IsZero()
	point := make([]float32, len(allSeries))
	for i := range allSeries {
		s := &allSeries[i]
		r := s.take(families)
		point[i] = float32(s.read(r, h.last[i], seconds))
		h.last[i] = r
	}
	h.at = now
	if !first && seconds > 0 {
		h.add(now, point)
	}
}

func (h *History) add(at time.Time, point []float32) {
	h.mu.Lock()
	defer h.mu.Unlock()
	old := max(0, len(h.times)+1-historyPoints)
	h.times = append(slices.Delete(h.times, 0, old), at)
	for i, v := range point {
		h.values[i] = append(slices.Delete(h.values[i], 0, old), v)
	}
}

// latest gives the last values of a series, at most n.
func (h *History) latest(name string, n int) (out []float64) {
	i := slices.IndexFunc(allSeries, func(s series) bool { return s.name == name })
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, v := range h.values[i][max(0, len(h.values[i])-n):] {
		if !math.IsNaN(float64(v)) {
			out = append(out, float64(v))
		}
	}
	return out
}

// History answers for this node, or puts the whole cluster together.
func (s *Service) History(ctx context.Context, q *api.HistoryRequest) (*api.History, error) {
	chosen, err := chooseSeries(q.Series)
	if err != nil {
		return nil, err
	}
	since, step := time.Duration(q.Since), time.Duration(q.Step)
	if since == 0 {
		since = time.Hour
	}
	if step == 0 {
		step = historyStep
	}
	switch {
	case since < 0:
		return nil, errs.Invalid("since", q.Since.String(), "a duration above 0, such as 10m")
	case step < historyStep || step%historyStep != 0:
		return nil, errs.Invalid("step", q.Step.String(), "a multiple of 10s, such as 1m")
	}

	own := s.Past.read(chosen, since, step)
	if !q.Cluster {
		return own, nil
	}
	all := []*api.History{own}
	askOthers(ctx, s, &api.GetHistory, func(id string) *api.HistoryRequest {
		return &api.HistoryRequest{OnNode: operation.OnNode{Node: id}, Series: q.Series, Since: q.Since, Step: q.Step}
	}, func(h *api.History) { all = append(all, h) })
	return mergeNodes(all, chosen, int64(step/time.Second)), nil
}

// mergeNodes puts the histories of several nodes together. They look at other moments of a
// step, so the times are those of its beginning.
func mergeNodes(all []*api.History, chosen []int, step int64) *api.History {
	type place struct{ node, row int }
	places := map[int64][]place{}
	for node, h := range all {
		for row, at := range h.Series["time"] {
			begin := int64(*at) / step * step
			places[begin] = append(places[begin], place{node, row})
		}
	}
	times := slices.Sorted(maps.Keys(places))
	if n := len(times); n > 0 && len(places[times[n-1]]) < len(all) {
		times = times[:n-1] // some have not looked yet
	}

	out := &api.History{StepSeconds: int(step), Series: map[string][]*float64{"time": {}}}
	for _, begin := range times {
		at := float64(begin)
		out.Series["time"] = append(out.Series["time"], &at)
	}
	for _, i := range chosen {
		s, column := &allSeries[i], []*float64{}
		for _, begin := range times {
			var known []float64
			for _, p := range places[begin] {
				if v := all[p.node].Series[s.name][p.row]; v != nil {
					known = append(known, *v)
				}
			}
			column = append(column, fourDigits(known, s.across))
		}
		out.Series[s.name] = column
	}
	return out
}

// chooseSeries gives the places of the series that a list with commas names; all for "".
func chooseSeries(list string) (chosen []int, err error) {
	var names []string
	for i := range allSeries {
		names = append(names, allSeries[i].name)
		if list == "" {
			chosen = append(chosen, i)
		}
	}
	if list == "" {
		return chosen, nil
	}
	for name := range strings.SplitSeq(list, ",") {
		i := slices.Index(names, strings.TrimSpace(name))
		if i < 0 {
			return nil, errs.Invalid("series", name, "one or more of "+strings.Join(names, ", "))
		}
		chosen = append(chosen, i)
	}
	return chosen, nil
}

// read gives the points since then. Those of one step become one, at the time of the last.
func (h *History) read(chosen []int, since, step time.Duration) *api.History {
	h.mu.Lock()
	defer h.mu.Unlock()
	out := &api.History{StepSeconds: int(step / time.Second), Series: map[string][]*float64{"time": {}}}
	for _, i := range chosen {
		out.Series[allSeries[i].name] = []*float64{}
	}

	from, oldest := 0, h.clock.Now().Add(-since)
	for from < len(h.times) && h.times[from].Before(oldest) {
		from++
	}
	for from < len(h.times) {
		to := from + 1
		for end := h.times[from].Truncate(step); to < len(h.times) && h.times[to].Truncate(step).Equal(end); {
			to++
		}
		at := float64(h.times[to-1].Unix())
		out.Series["time"] = append(out.Series["time"], &at)
		for _, i := range chosen {
			s := &allSeries[i]
			out.Series[s.name] = append(out.Series[s.name], s.mergeKnown(h.values[i][from:to]))
		}
		from = to
	}
	return out
}

// mergeKnown makes one value of those that are there; nil is none.
func (s *series) mergeKnown(points []float32) *float64 {
	known := make([]float64, 0, len(points))
	for _, v := range points {
		if !math.IsNaN(float64(v)) {
			known = append(known, float64(v))
		}
	}
	return fourDigits(known, s.merge)
}

// fourDigits rounds what is made of the values; of none, nothing is made.
func fourDigits(values []float64, of func([]float64) float64) *float64 {
	if len(values) == 0 {
		return nil
	}
	v := of(values)
	if v != 0 {
		digits := math.Pow10(3 - int(math.Floor(math.Log10(math.Abs(v)))))
		v = math.Round(v*digits) / digits
	}
	return &v
}

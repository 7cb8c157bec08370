package scheduling

import (
	"context"
	"slices"
	"strings"
	"time"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/clock"
	"nekoq/services/state"
)

var onWords = []string{table.OnSuccess: "success", table.OnFailure: "failure", table.OnEnd: "end"}

// Graph gives the jobs that run after each other.
func (s *Service) Graph(ctx context.Context, r *api.GraphRequest) (*api.Graph, error) {
	view, err := s.view(ctx, r.Stale)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	view.Until(ctx)

	// Those that are asked for, and what hangs together with them.
	var left []uint32
	if r.Job != "" {
		job, _, _, err := findJob(view, api.AreaOf(r.Area), r.Job)
		if err != nil {
			return nil, err
		}
		left = append(left, job)
	} else {
		err := eachShownJob(ctx, view, &r.Choice, nil, func(_ []byte, job uint32, head *table.Head, _ *table.Plan) bool {
			if len(head.Rules.After) > 0 {
				left = append(left, job)
			}
			return true
		})
		if err != nil {
			return nil, err
		}
	}
	// Ties lead into other areas than the one that the gate has asked for.
	shows := func(area, name string) bool { return s.mayReadJob(ctx, area, name) }
	g := grapher{view: view, shows: shows, seen: map[uint32]bool{}, graph: &api.Graph{Jobs: []api.GraphJob{}, Edges: []api.GraphEdge{}}}
	for _, job := range g.connected(left) {
		if err := g.add(job); err != nil {
			return nil, err
		}
	}
	return g.graph, view.Cut()
}

type grapher struct {
	view  *state.View
	shows func(area, name string) bool
	seen  map[uint32]bool
	graph *api.Graph
}

// connected gives jobs and all that are tied to them.
func (g *grapher) connected(jobs []uint32) []uint32 {
	found := map[uint32]bool{}
	for len(jobs) > 0 {
		job := jobs[len(jobs)-1]
		jobs = jobs[:len(jobs)-1]
		head, ok, err := table.ReadHead(g.view, job)
		if found[job] || ok && !g.shows(head.Area, head.Name) {
			continue
		}

		found[job] = true
		table.EachDependent(g.view, job, func(after uint32) { jobs = append(jobs, after) })
		if err == nil && ok {
			for _, n := range head.Rules.After {
				jobs = append(jobs, n.Job)
			}
		}
	}

	all := make([]uint32, 0, len(found))
	for job := range found {
		all = append(all, job)
	}
	slices.Sort(all)
	return all
}

// add adds a job after those that it runs after. There are no circles.
func (g *grapher) add(job uint32) error {
	if g.seen[job] {
		return nil
	}
	g.seen[job] = true

	head, plan, ok, err := table.ReadJob(g.view, job)
	if err != nil || !ok || !g.shows(head.Area, head.Name) {
		return err
	}

	name := api.JobName{Area: head.Area, Name: head.Name}
	for _, n := range head.Rules.After {
		if !g.shows(n.Area, n.Name) {
			continue
		}
		if err := g.add(n.Job); err != nil {
			return err
		}
		g.graph.Edges = append(g.graph.Edges, api.GraphEdge{
			From: api.JobName{Area: n.Area, Name: n.Name}, To: name, On: onWords[n.On], Met: slices.Contains(plan.Met, n.Job),
		})
	}

	g.graph.Jobs = append(g.graph.Jobs, api.GraphJob{JobName: name, State: shownState(g.view, job, head, plan)})
	return nil
}

// overview keeps the last answers: they look at all jobs, and pages ask often.
type overview struct {
	mu   clock.Mutex
	last map[api.JobName]overviewAnswer // by area and prefix, and only without labels
}

type overviewAnswer struct {
	at     time.Time
	state  uint64 // when the tables were written last
	answer api.Overview
}

const overviewAge = 2 * time.Second

// Overview tells how jobs are as a whole.
func (s *Service) Overview(ctx context.Context, r *api.Choice) (*api.Overview, error) {
	if len(r.Labels) > 0 || sightOf(ctx) != nil {
		return s.countAll(ctx, r)
	}
	return s.overviewOf(ctx, r, overviewAge)
}

// overviewOf gives an answer that is right, or that old at most.
func (s *Service) overviewOf(ctx context.Context, r *api.Choice, age time.Duration) (*api.Overview, error) {
	key := api.JobName{Area: r.Area, Name: r.Prefix}
	s.overview.mu.Lock()
	defer s.overview.mu.Unlock()
	written, _ := s.replica.Written(table.Plans, table.Holders, table.Waiting)
	if last, ok := s.overview.last[key]; ok && (last.state == written || s.clock.Now().Sub(last.at).Abs() < age) {
		return &last.answer, nil
	}

	answer, err := s.countAll(ctx, r)
	if err != nil {
		return nil, err
	}
	if len(s.overview.last) > 100 || s.overview.last == nil {
		s.overview.last = map[api.JobName]overviewAnswer{}
	}
	s.overview.last[key] = overviewAnswer{s.clock.Now(), written, *answer}
	return answer, nil
}

func (s *Service) countAll(ctx context.Context, r *api.Choice) (*api.Overview, error) {
	view, err := s.view(ctx, true)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	view.Until(ctx)

	answer := &api.Overview{}
	err = eachShownJob(ctx, view, r, nil, func(_ []byte, _ uint32, _ *table.Head, plan *table.Plan) bool {
		answer.Jobs++
		if plan.Paused {
			answer.Paused++
		}
		if plan.Failures > 0 {
			answer.Failing++
		}
		answer.Waiting += int(plan.Active + plan.Blocked)
		return true
	})
	if err != nil || sightOf(ctx) != nil {
		return answer, err // workers belong to all jobs
	}

	servers := map[string]int{}
	table.EachHolder(view, 0, func(_ uint64, h *table.Holder) bool {
		if h.Gone || h.Node == "" && r.Area != "" && h.Area != r.Area {
			return true
		}
		answer.Running += int(h.Busy)
		if h.Node == "" {
			answer.Workers++
		}
		for _, lane := range h.Lanes {
			servers[lane]++
		}
		return true
	})
	answer.Waiting = max(answer.Waiting-answer.Running, 0)
	for lane, n := range table.CountWaiting(view, 10_000) {
		area, queue, worker := cutLane(lane)
		if worker && (r.Area == "" || r.Area == area) {
			answer.Queues = append(answer.Queues, api.QueueWaiting{Area: area, Queue: queue, Waiting: n, Workers: servers[lane]})
		}
	}
	slices.SortFunc(answer.Queues, func(a, b api.QueueWaiting) int { return strings.Compare(a.Area+"/"+a.Queue, b.Area+"/"+b.Queue) })
	return answer, view.Cut()
}

// cutLane takes the lane of a queue of workers apart.
func cutLane(lane string) (area, queue string, worker bool) {
	rest, worker := strings.CutPrefix(lane, "worker/")
	area, queue, _ = strings.Cut(rest, "/")
	return area, queue, worker
}

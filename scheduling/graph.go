package scheduling

import (
	"context"
	"maps"
	"slices"
	"strings"

	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/table"
	"nekoq/services/state"
)

var conditionNames = []string{table.OnSuccess: "success", table.OnFailure: "failure", table.OnEnd: "end"}

// Graph returns the dependency graph around the selected jobs.
func (s *Service) Graph(ctx context.Context, req *api.GraphRequest) (*api.Graph, error) {
	view, err := s.view(ctx, req.Stale)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	view.Until(ctx)

	// Start from the named job, or from all selected jobs that have dependencies.
	var roots []uint32
	if req.Job != "" {
		job, _, _, err := findJob(view, api.AreaOf(req.Area), req.Job)
		if err != nil {
			return nil, err
		}
		roots = append(roots, job)
	} else {
		err := eachVisibleJob(ctx, view, &req.Choice, nil, func(_ []byte, job uint32, head *table.Head, _ *table.Plan) bool {
			if len(head.Rules.After) > 0 {
				roots = append(roots, job)
			}
			return true
		})
		if err != nil {
			return nil, err
		}
	}
	// Dependencies can lead to jobs that the gate has not authorized, so check each job.
	mayRead := func(area, name string) bool { return s.mayReadJob(ctx, area, name) }
	g := graphBuilder{
		view:    view,
		runs:    &runCounter{view: view},
		mayRead: mayRead,
		seen:    map[uint32]bool{},
		graph:   &api.Graph{Jobs: []api.GraphJob{}, Edges: []api.GraphEdge{}},
	}
	for _, job := range g.connected(roots) {
		if err := g.add(job); err != nil {
			return nil, err
		}
	}
	return g.graph, view.Cut()
}

type graphBuilder struct {
	view    *state.View
	runs    *runCounter
	mayRead func(area, name string) bool
	seen    map[uint32]bool
	graph   *api.Graph
}

// connected returns the sorted IDs of jobs and of all jobs that dependencies connect to them in either
// direction. The search stops at jobs that the caller may not read.
func (g *graphBuilder) connected(jobs []uint32) []uint32 {
	found := map[uint32]bool{}
	for len(jobs) > 0 {
		job := jobs[len(jobs)-1]
		jobs = jobs[:len(jobs)-1]
		head, ok, err := table.ReadHead(g.view, job)
		if found[job] || (ok && !g.mayRead(head.Area, head.Name)) {
			continue
		}

		found[job] = true
		jobs = append(jobs, table.Dependents(g.view, job)...)
		if err == nil && ok {
			for _, n := range head.Rules.After {
				jobs = append(jobs, n.Job)
			}
		}
	}

	return slices.Sorted(maps.Keys(found))
}

// add appends a job after its dependencies. The graph has no cycles, so this yields a topological order.
func (g *graphBuilder) add(job uint32) error {
	if g.seen[job] {
		return nil
	}
	g.seen[job] = true

	head, plan, ok, err := table.ReadJob(g.view, job)
	if err != nil || !ok || !g.mayRead(head.Area, head.Name) {
		return err
	}

	name := api.JobName{Area: head.Area, Name: head.Name}
	for _, n := range head.Rules.After {
		if !g.mayRead(n.Area, n.Name) {
			continue
		}
		if err := g.add(n.Job); err != nil {
			return err
		}
		g.graph.Edges = append(g.graph.Edges, api.GraphEdge{
			From: api.JobName{Area: n.Area, Name: n.Name}, To: name, On: conditionNames[n.On], Met: slices.Contains(plan.Met, n.Job),
		})
	}

	g.graph.Jobs = append(g.graph.Jobs, api.GraphJob{JobName: name, State: jobStateToAPI(g.runs, job, head, plan)})
	return nil
}

// parseWorkerLane is the inverse of workerLane. isWorker is false for the lanes of nodes.
func parseWorkerLane(lane string) (area, queue string, isWorker bool) {
	rest, isWorker := strings.CutPrefix(lane, "worker/")
	area, queue, _ = strings.Cut(rest, "/")
	return area, queue, isWorker
}

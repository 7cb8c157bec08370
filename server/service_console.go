package server

import (
	"context"
	"slices"
	"time"

	"nekoq/server/system"
	"nekoq/services/auth"
	"nekoq/services/console"
	"nekoq/services/console/api"
	"nekoq/services/console/live"
	"nekoq/services/operation"
	peerapi "nekoq/services/peer/api"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// consoleService is what spans services and is shown to people: the one stream of changes, the
// search, and tasks.
var consoleService = service{
	name:     "console",
	register: func(*state.Registry, parts) {},
	start: func(_ context.Context, a *App) (running, error) {
		stream := live.New(live.Deps{
			Events: a.hub, Auth: a.auth, Logger: a.log, Revision: a.revision,
			Subjects: func() []console.Subject {
				a.mu.Lock()
				defer a.mu.Unlock()
				return slices.Clone(a.subjects)
			},
		})
		watch := api.Watch.Open(func(ctx context.Context, q *api.WatchRequest) (operation.Source[api.Message], error) {
			r, err := stream.Open(ctx, q)
			if err != nil {
				return nil, err
			}
			return r, nil
		})
		search := console.NewSearch(func() []console.Finder {
			a.mu.Lock()
			defer a.mu.Unlock()
			return slices.Clone(a.finders)
		}, a.auth)
		tasks := console.Subject{
			Kind:     "tasks",
			Needs:    func(string) []auth.Demand { return api.ListTasks.Needs(&console.TasksRequest{}) },
			State:    func(ctx context.Context) (any, error) { return a.tasks.List(ctx, nil) },
			Interval: 500 * time.Millisecond,
		}
		return running{
			operations: []*operation.Operation{
				watch, api.Search.Do(search.Find), api.ListTasks.Do(a.tasks.List),
				api.GetTask.Do(console.GuardResult(a.auth, a.tasks.Get)), api.CancelTask.Do(console.GuardResult(a.auth, a.tasks.Cancel)),
			},
			subjects: []console.Subject{tasks},
			drain: func(ctx context.Context) error {
				stream.Close()
				return a.tasks.Close(ctx)
			},
		}, nil
	},
}

// revision gives the store revision of this node's state, or with fresh one that is not
// older than anything that was acknowledged.
func (a *App) revision(ctx context.Context, fresh bool) (uint64, error) {
	v, _, err := a.replica.View(ctx, replica.ConsistencyOf(!fresh))
	if err != nil {
		return 0, err
	}
	defer v.Release()
	return v.Revision(), nil
}

// clusterSubject gives the members and their health to the stream of changes.
func clusterSubject(c system.Cluster) console.Subject {
	return console.Subject{
		Kind:  "cluster",
		Needs: func(string) []auth.Demand { return peerapi.GetCluster.Needs(&operation.Empty{}) },
		State: func(ctx context.Context) (any, error) {
			status, err := c.Status(ctx)
			for i := range status.Nodes {
				if n := &status.Nodes[i]; n.Alive {
					n.LastSeen = nil // it is now, and would make every look a change
				}
			}
			return status, err
		},
	}
}

// attentionSubject gives what needs attention to the stream of changes.
func attentionSubject(s *system.Service) console.Subject {
	return console.Subject{
		Kind:     "attention",
		Needs:    func(string) []auth.Demand { return peerapi.GetAttention.Needs(&peerapi.NodeRequest{}) },
		State:    func(ctx context.Context) (any, error) { return s.Attention(ctx, &peerapi.NodeRequest{}) },
		Interval: 5 * time.Second,
	}
}

package server

import (
	"context"
	"time"

	"nekoq/services/auth"
	"nekoq/services/console"
	"nekoq/services/console/api"
	"nekoq/services/console/live"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// consoleService serves the change stream, the search and background tasks, which span all services.
var consoleService = service{name: "console", start: startConsole}

func startConsole(_ context.Context, n *node) (running, error) {
	stream := live.New(live.Deps{
		Events: n.hub, Auth: n.auth, Logger: n.log, Revision: consoleWiring{n}.revision, Subjects: n.catalog.watchSubjects,
	})
	watch := api.Watch.Open(func(ctx context.Context, q *api.WatchRequest) (operation.Source[api.Message], error) {
		r, err := stream.Open(ctx, q)
		if err != nil {
			return nil, err
		}
		return r, nil
	})

	search := console.NewSearch(n.catalog.searchFinders, n.auth)
	tasks := console.GuardedTasks{Tasks: n.tasks, Auth: n.auth}
	tasksSubject := console.Subject{
		Kind:     "tasks",
		Needs:    func(string) []auth.Demand { return api.ListTasks.Needs(&console.TasksRequest{}) },
		State:    func(ctx context.Context) (any, error) { return tasks.List(ctx, nil) },
		Filtered: true,
		Interval: 500 * time.Millisecond,
	}

	return running{
		operations: []*operation.Operation{
			watch, api.Search.Do(search.Find),
			api.ListTasks.Do(tasks.List), api.GetTask.Do(tasks.Get), api.CancelTask.Do(tasks.Cancel),
		},
		watchSubjects:  []console.Subject{tasksSubject},
		attentionRules: n.tasks.Rules(),
		drain: func(ctx context.Context) error {
			stream.Close()
			return n.tasks.Close(ctx)
		},
	}, nil
}

type consoleWiring struct{ *node }

// revision returns the store revision on this node. With fresh, it covers every acknowledged write.
func (w consoleWiring) revision(ctx context.Context, fresh bool) (uint64, error) {
	return replica.Read(ctx, w.replica, replica.ConsistencyOf(!fresh), (*state.View).Revision)
}

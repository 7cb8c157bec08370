package console

import (
	"context"
	"slices"

	"nekoq/services/auth"
	"nekoq/services/operation"
)

// GuardedTasks serves a node's tasks to callers. Everybody can follow and cancel their own tasks, or they would
// never learn the outcome of a request that they were allowed to make. Those of others need system/tasks.
type GuardedTasks struct {
	Tasks *Tasks
	Auth  auth.Authorizer
}

func onAllTasks(action auth.Action) []auth.Demand {
	return operation.OnSystem[TaskRequest](action, "tasks")(nil)
}

// List returns the tasks that the caller may read.
func (g GuardedTasks) List(ctx context.Context, req *TasksRequest) (*TaskList, error) {
	list, _ := g.Tasks.List(ctx, req) // it cannot fail
	ctx = auth.Unconfirmed(ctx)

	if !auth.May(ctx, g.Auth, onAllTasks(auth.Read)) {
		list.Tasks = slices.DeleteFunc(list.Tasks, func(t Task) bool { return !g.isOwn(ctx, &t) })
		list.Filtered = true
	}
	for i := range list.Tasks {
		g.redact(ctx, &list.Tasks[i])
	}
	return list, nil
}

// Get returns a task with its result.
func (g GuardedTasks) Get(ctx context.Context, req *TaskRequest) (*Task, error) {
	found, err := g.authorize(ctx, req, auth.Read)
	if err != nil {
		return nil, err
	}
	g.redact(ctx, found)
	return found, nil
}

// Cancel cancels a task, as Tasks.Cancel does.
func (g GuardedTasks) Cancel(ctx context.Context, req *TaskRequest) (*Task, error) {
	if _, err := g.authorize(ctx, req, auth.Write); err != nil {
		return nil, err
	}

	cancelled, err := g.Tasks.Cancel(ctx, req)
	if err != nil {
		return nil, err
	}
	g.redact(ctx, cancelled)
	return cancelled, nil
}

// authorize returns a task if it is the caller's own, or if the caller may perform the action on all tasks.
func (g GuardedTasks) authorize(ctx context.Context, req *TaskRequest, action auth.Action) (*Task, error) {
	found, err := g.Tasks.Get(ctx, req)
	if err != nil || g.isOwn(ctx, found) {
		return found, err
	}
	return found, auth.Ask(ctx, g.Auth, onAllTasks(action))
}

// isOwn reports whether the caller has started the task. A token with rules owns only what it has started
// itself: a script's narrow token must not stop the other work of its user.
func (g GuardedTasks) isOwn(ctx context.Context, t *Task) bool {
	caller := auth.FromContext(ctx)
	if caller.Name != t.starter.Name {
		return false
	}

	tokens, ok := g.Auth.(auth.Restricter)
	return !ok || tokens.Restriction(caller) == "" || caller.Shown.Token == t.starter.Shown.Token
}

// redact removes all that can name a resource, unless the caller has the permissions of the task's request.
func (g GuardedTasks) redact(ctx context.Context, t *Task) {
	if auth.May(ctx, g.Auth, t.needs) {
		return
	}
	t.Subject, t.Result = "", nil
	if t.Error != nil {
		t.Error = &TaskError{Code: t.Error.Code, Detail: "the details require the permissions of the task's request"}
	}
}

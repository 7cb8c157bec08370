package console

import (
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"nekoq/internal/share"
	"nekoq/internal/wake"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

const (
	// maxRunning limits the concurrent tasks on a node. Users share it by the rule of package share.
	maxRunning = 32
	// maxEnded limits the finished tasks that a node keeps, and maxResultBytes the total size of their results.
	maxEnded       = 100
	maxResultBytes = 16 << 20
)

var runningLimit = share.Limit{Max: maxRunning, Holders: share.User}

// The states of a task.
const (
	Running   = "running"
	Done      = "done"
	Failed    = "failed"
	Cancelled = "cancelled"
)

// Task describes a long operation that runs in the background.
type Task struct {
	ID        string     `json:"id" doc:"Task ID, which begins with the ID of its node."`
	Operation string     `json:"operation" doc:"Name of the operation, such as warehouse.delete_range."`
	Summary   string     `json:"summary" doc:"Human-readable description of the operation."`
	Subject   string     `json:"subject" doc:"Request that started the task. Empty for a user who may not make it."`
	Actor     string     `json:"actor" doc:"User who started the task, as listener:name."`
	State     string     `json:"state" enum:"running,done,failed,cancelled"`
	Done      int64      `json:"done" doc:"Units of work completed, such as keys."`
	Total     int64      `json:"total,omitempty" doc:"Total units of work. Absent while unknown."`
	Started   time.Time  `json:"started"`
	Ended     *time.Time `json:"ended,omitempty"`
	Result    any        `json:"result,omitempty" doc:"Response of the operation. Omitted in task lists."`
	Error     *TaskError `json:"error,omitempty" doc:"Error, if the task failed."`

	starter auth.Principal
	needs   []auth.Demand // the permissions that the task's request required
}

// TaskError is the error of a failed task, with the fields of an HTTP problem document.
type TaskError struct {
	Code   errs.Code `json:"code" doc:"Error code."`
	Detail string    `json:"detail" doc:"Error message."`
}

// TaskList lists the tasks of a node.
type TaskList struct {
	Tasks []Task `json:"tasks" doc:"Tasks of one node, newest first. A node keeps its last 100 finished tasks until it restarts."`
	operation.Part
}

// TasksRequest asks for the tasks of a node.
type TasksRequest struct{ operation.OnNode }

// TaskRequest names a task.
type TaskRequest struct {
	ID string `json:"id" maxBytes:"256" doc:"Task ID."`
}

// AnsweringNode returns the node that runs the task. Other nodes forward the request to it.
func (req *TaskRequest) AnsweringNode() string {
	return req.ID[:max(0, strings.LastIndexByte(req.ID, '-'))]
}

// Tasks runs a node's background tasks and keeps their results. It is safe for concurrent use.
type Tasks struct {
	node   string
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu         sync.Mutex
	lastNumber int64         // the number in the newest task ID
	all        []*task       // oldest first
	running    share.Counter // by user
}

type task struct {
	info      Task // without progress and result
	progress  Progress
	cancel    context.CancelFunc
	begun     chan struct{}
	cancelled bool // Cancel was called
	result    json.RawMessage
}

// NewTasks returns a task runner for the node with the given ID.
func NewTasks(node string) *Tasks {
	t := &Tasks{node: node}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	return t
}

// Start runs work in a goroutine on behalf of caller. When work calls begin, it becomes a task and Start
// returns its ID. If work ends before that, Start returns "" and work's error. subject describes the
// request.
func (t *Tasks) Start(
	caller auth.Principal, subject string, work func(ctx context.Context, begin operation.Begin) (json.RawMessage, error),
) (id string, err error) {
	if err := t.addWork(); err != nil {
		return "", err
	}
	entry := &task{info: Task{Subject: subject, Actor: caller.Actor(), starter: caller}, begun: make(chan struct{})}
	ctx, cancel := context.WithCancel(WithProgress(auth.NewContext(t.ctx, caller), &entry.progress))
	entry.cancel = cancel

	ended := make(chan error, 1)
	go func() {
		defer t.wg.Done()
		defer cancel()
		result, err := work(ctx, func(op *operation.Operation, needs []auth.Demand) error { return t.begin(entry, op, needs) })
		t.end(entry, result, err)
		ended <- err
	}()

	select {
	case <-entry.begun:
	case err = <-ended:
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if entry.info.ID != "" {
		return entry.info.ID, nil // even if the task has already finished
	}
	return "", err
}

// addWork registers a goroutine that Close waits for. It fails after Close.
func (t *Tasks) addWork() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() != nil {
		return errs.New(errs.ShuttingDown, "this node is stopping and accepts no new tasks")
	}
	t.wg.Add(1)
	return nil
}

// begin assigns the task its ID, lists it and unblocks Start. Repeated calls do nothing.
func (t *Tasks) begin(entry *task, op *operation.Operation, needs []auth.Demand) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if entry.info.ID != "" {
		return nil
	}
	if !t.running.Acquire(maxRunning, entry.info.starter.Name, 1) {
		return errs.New(errs.TooManyRequests, "the maximum of %d tasks is running on node %s: %s; wait for one to finish, or cancel one",
			maxRunning, t.node, t.running.Usage(runningLimit))
	}

	// The number is a timestamp, so that a restarted node does not reuse IDs.
	t.lastNumber = max(t.lastNumber+1, time.Now().UnixMicro())
	entry.info.ID = t.node + "-" + strconv.FormatInt(t.lastNumber, 36)
	entry.info.Operation, entry.info.Summary, entry.info.State, entry.info.Started = op.Name, op.Summary, Running, time.Now().UTC()
	entry.info.needs = needs
	t.all = append(t.all, entry)
	close(entry.begun)
	return nil
}

// Rules returns the warning that names who runs the most tasks.
func (t *Tasks) Rules() []Rule {
	limit := SharedLimit{
		Name:   "tasks",
		Items:  "running tasks",
		Node:   t.node,
		Remedy: "Wait for tasks to finish, or cancel some.",
		Link:   Link("cluster", ""),
		Usage:  func(context.Context) share.Usage { return t.running.Usage(runningLimit) },
	}
	return []Rule{limit.Rule()}
}

// end records a task's outcome, and evicts the oldest finished tasks beyond the limits.
func (t *Tasks) end(entry *task, result json.RawMessage, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if entry.info.ID == "" {
		return // the work never became a task
	}
	t.running.Release(entry.info.starter.Name, 1)

	if err == nil {
		entry.progress.finish()
	}
	entry.info.Ended, entry.info.State, entry.result = new(time.Now().UTC()), Done, result
	if err != nil {
		e := errs.From(err)
		entry.info.State, entry.info.Error = Failed, &TaskError{Code: e.Code, Detail: e.Message}
		if entry.cancelled {
			entry.info.State = Cancelled
		}
	}

	ended, bytes := 0, 0
	for i, old := range slices.Backward(t.all) {
		if old.info.State == Running {
			continue
		}
		ended++
		bytes += len(old.result)
		if old != entry && (ended > maxEnded || bytes > maxResultBytes) {
			t.all = slices.Delete(t.all, i, i+1)
		}
	}
}

// snapshot returns the task with its current progress. The caller holds Tasks.mu.
func (entry *task) snapshot() Task {
	out := entry.info
	out.Done, out.Total = entry.progress.Get()
	return out
}

// List returns this node's tasks, newest first, without their results.
func (t *Tasks) List(context.Context, *TasksRequest) (*TaskList, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	out := &TaskList{Tasks: []Task{}}
	for _, entry := range slices.Backward(t.all) {
		out.Tasks = append(out.Tasks, entry.snapshot())
	}
	return out, nil
}

// Get returns a task with its result.
func (t *Tasks) Get(_ context.Context, req *TaskRequest) (*Task, error) {
	return t.find(req.ID, func(*task) {})
}

// Cancel cancels a task and returns its current state without waiting. The task may still succeed.
// Completed work is not undone.
func (t *Tasks) Cancel(_ context.Context, req *TaskRequest) (*Task, error) {
	return t.find(req.ID, func(entry *task) {
		entry.cancelled = true
		entry.cancel()
	})
}

// find calls fn for a task while it holds the mutex, and returns the task with its result.
func (t *Tasks) find(id string, fn func(entry *task)) (*Task, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	i := slices.IndexFunc(t.all, func(entry *task) bool { return entry.info.ID == id })
	if i < 0 {
		return nil, errs.New(errs.NotFound,
			"id: node %s has no task %q; tasks are discarded on restart and when there are many newer ones", t.node, id).
			With(errs.Detail{Field: "id", Value: id})
	}

	fn(t.all[i])
	out := t.all[i].snapshot()
	if len(t.all[i].result) > 0 {
		out.Result = t.all[i].result
	}
	return &out, nil
}

// Close cancels all running tasks, and waits until they finish or ctx ends.
func (t *Tasks) Close(ctx context.Context) error {
	t.mu.Lock()
	t.cancel()
	t.mu.Unlock()

	return wake.WaitGroup(ctx, &t.wg)
}

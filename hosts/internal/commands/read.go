package commands

import (
	"context"
	"encoding/json"
	"io"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/table"
	"nekoq/internal/longpoll"
	"nekoq/services/auth"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/watch"
)

func timeOf(nanos int64) time.Time {
	if nanos == 0 {
		return time.Time{}
	}
	return time.Unix(0, nanos).UTC()
}

func commandToAPI(c *table.Command, spec *table.Spec) *api.Command {
	out := &api.Command{
		Selector: spec.Selector, Message: spec.Message, Actor: spec.Actor,
		Pacing: api.Pacing{Timeout: operation.Duration(spec.Timeout), Expire: operation.Duration(spec.Expire), Batch: spec.Batch},
	}
	out.Input = slices.Clone(out.Input)
	if spec.MaxFailed >= 0 {
		out.MaxFailed = &spec.MaxFailed
	}
	setProgress(out, c)
	return out
}

func setProgress(out *api.Command, c *table.Command) {
	out.ID, out.Created, out.Finished, out.Total, out.Outcomes = c.ID, timeOf(c.Created), timeOf(c.Finished), c.Total, map[string]int{}
	maps.Copy(out.Outcomes, c.Outcomes)
	out.Assumed = c.Assumed
}

func loadCommand(r state.Reader, id uint64) (*api.Command, error) {
	c, err := table.GetCommand(r, id)
	if err != nil {
		return nil, err
	}
	spec, err := table.GetSpec(r, id)
	if err != nil {
		return nil, err
	}
	return commandToAPI(c, spec), nil
}

func resultToAPI(res *table.Result) api.Result {
	out := api.Result{
		Host: res.Host.Name, State: res.State, Code: res.Code, Error: res.Error, ExitStatus: res.ExitStatus,
		Stdout: strings.ToValidUTF8(string(res.Stdout), "\uFFFD"), Stderr: strings.ToValidUTF8(string(res.Stderr), "\uFFFD"),
		More:    res.Partial || !utf8.Valid(res.Stdout) || !utf8.Valid(res.Stderr),
		Started: timeOf(res.Started), Finished: timeOf(res.Finished), Late: res.Late,
	}
	if len(res.Children) > 0 {
		_ = json.Unmarshal(res.Children, &out.Children) // the receiving node encoded them
	}
	return out
}

// Whoever may run a command may see its results.
func (s *Service) requireToSee(ctx context.Context, r auth.Resource) error {
	return s.Require(ctx, r, auth.Read, auth.Write)
}

func (s *Service) maySee(ctx context.Context, res *table.Result) bool {
	return s.May(ctx, api.HostResource(res.Host.Area, res.Host.Name), auth.Read, auth.Write)
}

// Get returns a command and its progress.
func (s *Service) Get(ctx context.Context, r *api.CommandRequest) (c *api.Command, err error) {
	err = s.Read(ctx, replica.Linearizable, func(view *state.View) error {
		c, err = loadCommand(view, r.Command)
		return err
	})
	if err != nil {
		return nil, err
	}
	if err := s.requireToSee(ctx, api.CommandResource(c.Name())); err != nil {
		return nil, err
	}
	return c, nil
}

func (s *Service) list(ctx context.Context, r *api.ListCommandsRequest) (*api.CommandList, error) {
	page, sight := &api.CommandList{Commands: []api.Command{}}, auth.SightOf(ctx, "hosts", "command")
	var specErr error
	err := s.Read(ctx, replica.Linearizable, func(view *state.View) error {
		return table.ScanCommands(view, r.Cursor(), func(c *table.Command) bool {
			if !sight.Shows(c.Name) || (r.Host != "" && !table.HasResult(view, c.ID, r.Host)) {
				return true
			}
			if operation.IsPageFull(&r.Page, page.Commands) {
				page.GoOnAt(table.CommandKey(c.ID + 1))
				return false
			}

			var spec *table.Spec
			if spec, specErr = table.GetSpec(view, c.ID); specErr != nil {
				return false
			}
			spec.Message.Input = nil
			page.Commands = append(page.Commands, *commandToAPI(c, spec))
			return true
		})
	})
	if err != nil {
		return nil, err
	}
	return page, specErr
}

func (s *Service) listResults(ctx context.Context, r *api.ListResultsRequest) (*api.ResultList, error) {
	if _, err := s.Get(ctx, &r.CommandRequest); err != nil {
		return nil, err
	}

	page := &api.ResultList{Results: []api.Result{}}
	return page, s.Read(ctx, replica.Stale, func(view *state.View) error {
		return table.ScanResults(view, r.Command, string(r.Cursor()), func(res *table.Result) bool {
			switch {
			case !s.maySee(ctx, res):
				page.Filtered = true
			case operation.IsPageFull(&r.Page, page.Results):
				page.GoOnAt([]byte(res.Host.Name))
				return false
			default:
				page.Results = append(page.Results, resultToAPI(res))
			}
			return true
		})
	})
}

// Follow streams the final results of a command. The first message comes at once.
func (s *Service) Follow(ctx context.Context, r *api.CommandRequest) (operation.Source[api.Progress], error) {
	c, err := s.Get(ctx, r)
	if err != nil {
		return nil, err
	}
	changes := watch.Follow(s.Events, watch.Filter{Topic: table.TopicResults, Start: table.CommandKey(c.ID)}, 1)

	reader := auth.FromContext(ctx)
	reader.Granted = nil // the loss of a host hides its result, and does not end the stream
	return &progress{service: s, opened: auth.NewContext(ctx, reader), id: c.ID, resource: api.CommandResource(c.Name()), changes: changes}, nil
}

// maxProgressBytes is the size after which a message takes no further result.
const maxProgressBytes = 1 << 20

type progress struct {
	service  *Service
	opened   context.Context // has the reader's principal
	id       uint64
	resource auth.Resource
	changes  *watch.Follower
	seen     int // final results so far
	started  bool
	done     bool
}

// Next waits for further results.
func (p *progress) Next(ctx context.Context) (*api.Progress, error) {
	if p.done {
		return nil, io.EOF
	}

	return longpoll.Until(ctx, func(context.Context) (*api.Progress, longpoll.Wait, error) {
		next, err := p.read()
		if err != nil {
			return nil, nil, err
		}
		if len(next.Results) == 0 && !next.Done && p.started {
			return nil, longpoll.Event(p.changes), nil
		}
		p.started, p.done = true, next.Done
		return next, nil, nil
	})
}

func (p *progress) read() (*api.Progress, error) {
	s, next := p.service, &api.Progress{Results: []api.Result{}}
	if err := s.requireToSee(p.opened, p.resource); err != nil {
		return nil, err
	}

	return next, s.Read(p.opened, replica.Stale, func(view *state.View) error {
		c, err := table.GetCommand(view, p.id)
		if err != nil {
			return err
		}
		for size := 0; p.seen < c.Done && size < maxProgressBytes; p.seen++ {
			res, err := table.GetOutcome(view, p.id, p.seen)
			if err != nil {
				return err
			}
			if s.maySee(p.opened, res) {
				next.Results = append(next.Results, resultToAPI(res))
				size += len(res.Stdout) + len(res.Stderr) + len(res.Error) + len(res.Children)
			}
		}
		next.Total, next.Done = c.Total, p.seen == c.Total
		return nil
	})
}

// Close ends the subscription.
func (p *progress) Close() { p.changes.Close() }

package commands

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/agents"
	"nekoq/hosts/internal/table"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// maxTasksPerMessage keeps a message to an agent far below the frame limit.
const maxTasksPerMessage = 8

// taskFeed sends each running command once on a stream, and again if it gets a new deadline.
func (s *Service) taskFeed() agents.Feed {
	var sent map[table.Deadline]bool
	return func(_ context.Context, view *state.View, host *table.Host, next *api.Assignment) error {
		var unsent []table.Deadline
		stillOpen := map[table.Deadline]bool{}
		err := table.ScanOpen(view, host.Name, func(d *table.Deadline) {
			if sent[*d] {
				stillOpen[*d] = true
			} else if d.Running {
				unsent = append(unsent, *d)
			}
		})
		if err != nil {
			return err
		}

		if sent == nil {
			if next.Open, err = taskKeys(view, unsent); err != nil {
				return err
			}
		}

		sent = stillOpen
		for _, d := range unsent {
			if len(next.Tasks) == maxTasksPerMessage {
				break
			}
			task, err := s.taskOf(view, host, d)
			if err != nil {
				return err
			}
			sent[d] = true
			if task != nil && task.TimeLeft > 0 {
				next.Tasks = append(next.Tasks, *task)
			}
		}
		return nil
	}
}

// taskKeys returns the task keys of the commands that await a host's result.
func taskKeys(view *state.View, running []table.Deadline) (keys []string, err error) {
	for _, d := range running {
		c, err := table.GetCommand(view, d.Command)
		if err != nil {
			return nil, err
		}
		keys = append(keys, c.TaskKey())
	}
	return keys, nil
}

// taskOf returns nil for a command that its owner may no longer run on the host. Its result then times out.
// That of a paced cluster would not, so such a cluster gets the task, and the refusal when it asks to begin.
func (s *Service) taskOf(view *state.View, host *table.Host, d table.Deadline) (*api.Task, error) {
	c, err := table.GetCommand(view, d.Command)
	if err != nil {
		return nil, err
	}
	spec, err := table.GetSpec(view, d.Command)
	if err != nil {
		return nil, err
	}
	if !s.ownerMay(spec, host.Ref()) && !spec.Paces(host) {
		return nil, nil
	}

	now := s.LeaderTime(view).UnixNano()
	task := &api.Task{ID: c.ID, Key: c.TaskKey(), Message: spec.Message, TimeLeft: operation.Duration(time.Duration(d.At - now))}
	task.Input = slices.Clone(task.Input)
	if host.Cluster {
		task.Labels, task.Path = spec.Selector.Labels, spec.Path
		task.RepeatsSuccesses = spec.RepeatsSuccesses
		task.RetryOf, err = originKey(view, spec)
	}
	if spec.Paces(host) {
		task.Pacing = table.PacingLeft(c, spec, now)
	}
	return task, err
}

// confirm tells the calling host whether it may begin a task now.
func (s *Service) confirm(ctx context.Context, r *api.TaskRef) (*api.Permit, error) {
	permit := &api.Permit{Refusal: "the cluster has no such command for this host"}
	return permit, agents.ReadAsCaller(ctx, &s.Deps, replica.Linearizable, func(view *state.View, host *table.Host) error {
		if !table.HasResult(view, r.ID, host.Name) {
			return nil
		}
		c, err := table.GetCommand(view, r.ID)
		if err != nil || c.TaskKey() != r.Key {
			return err
		}
		spec, err := table.GetSpec(view, r.ID)
		if err != nil {
			return err
		}
		res, err := table.GetResult(view, r.ID, host.Name)
		if err != nil {
			return err
		}
		earlier, err := table.EarlierAttemptsOn(view, host.Name, spec)
		if err != nil {
			return err
		}
		mustWait, err := table.FollowsRunning(view, r.ID, spec, host.Name)
		if err != nil {
			return err
		}

		if !s.ownerMay(spec, host.Ref()) {
			permit.Refusal = spec.Owner.User + " may no longer run the command on this host"
			return nil
		}
		if spec.Paces(host) && spec.Batch != "" && !r.Paced && !api.IsFinal(res.State) {
			permit.Refusal = tooOldForBatch
			return nil
		}
		*permit = earlier.Restrict(table.DecideBegin(c, spec, res, host, s.LeaderTime(view).UnixNano()))
		if mustWait && permit.Refusal == "" {
			*permit = api.Permit{Wait: true}
		}
		return nil
	})
}

// wasHalted reports whether a host has not begun a command because it was cancelled or too many hosts had failed.
func wasHalted(view *state.View, c *table.Command, r *api.ResultReport) bool {
	if r.Outcome != api.Refused || r.Error == "" {
		return false
	}
	spec, err := table.GetSpec(view, c.ID)
	return err == nil && r.Error == table.HaltReason(c, spec)
}

var reportable = []string{api.OK, api.Failed, api.Refused, api.TimedOut, api.Lost}

func (s *Service) report(ctx context.Context, r *api.ResultReport) (*operation.Empty, error) {
	var host *table.Host
	var wanted, halted bool
	var extraFailures int
	find := func(view *state.View) (err error) {
		if host, err = agents.Caller(ctx, view); err != nil {
			return err
		}
		if !table.HasResult(view, r.ID, host.Name) {
			return nil
		}
		c, err := table.GetCommand(view, r.ID)
		if err != nil || c.TaskKey() != r.Key {
			return err
		}
		res, err := table.GetResult(view, r.ID, host.Name)
		if err != nil {
			return err
		}

		wanted = table.Accepts(res) || table.AcceptsLate(view, r.ID, res, host, r.Outcome)
		halted = wasHalted(view, c, r)
		extraFailures, err = extraFailuresOf(view, r)
		return err
	}
	// The task may have come from a node that is ahead of this one.
	err := s.Read(ctx, replica.Stale, find)
	if err != nil || !wanted {
		err = s.Read(ctx, replica.Linearizable, find)
	}
	if err != nil || !wanted {
		return &operation.Empty{}, err
	}

	outcome, err := outcomeOf(r)
	if err != nil {
		return nil, err
	}
	if halted {
		outcome.State, outcome.Code = api.Skipped, ""
	}
	if len(r.Children) > 0 && !host.Cluster {
		return nil, errs.Invalid("children", len(r.Children), "none, because the host is not a cluster")
	}

	if outcome.Partial {
		if err := s.outputs.put(r.Key, host.Name, &r.Output, s.Clock.Now()); err != nil {
			s.Logger.Warn("cannot store the output of a command; only its last 1 KiB is kept", "command", r.ID, "host", host.Name, "error", err)
		} else {
			outcome.Node = s.Replica.NodeID()
		}
	}
	res, err := replica.Submit(ctx, s.Replica, table.KindResult,
		record.Encode(&table.Report{Command: r.ID, Host: host.Name, Outcome: outcome, ExtraFailures: extraFailures}))
	if res.Changed {
		s.reported.WithLabelValues(outcome.State).Inc()
	}
	return &operation.Empty{}, err
}

func outcomeOf(r *api.ResultReport) (table.Outcome, error) {
	if !slices.Contains(reportable, r.Outcome) {
		return table.Outcome{}, errs.Invalid("outcome", r.Outcome, "one of "+strings.Join(reportable, ", "))
	}
	outcome := table.Outcome{
		State: r.Outcome, Code: r.Code, Error: r.Error, ExitStatus: r.ExitStatus, Stdout: tail(r.Stdout), Stderr: tail(r.Stderr),
		Partial: len(r.Stdout) > api.MaxTailBytes || len(r.Stderr) > api.MaxTailBytes,
	}
	if r.Outcome == api.Refused && r.Error == table.MissedStart {
		outcome.State, outcome.Code = api.Skipped, api.CodeMissedStart
	}
	if len(r.Children) == 0 {
		return outcome, nil
	}

	children, err := json.Marshal(r.Children)
	if err != nil || len(children) > api.MaxChildrenBytes {
		return outcome, errs.Invalid("children", len(children), "at most 512 KiB as JSON")
	}
	outcome.Children = children
	return outcome, nil
}

func tail(output []byte) []byte { return output[max(len(output)-api.MaxTailBytes, 0):] }

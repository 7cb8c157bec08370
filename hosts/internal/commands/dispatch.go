// Package commands sends commands and processor messages to hosts, and collects their results.
//
// The log fixes the list of hosts and gives each an outcome. Delivery repeats until the host has
// reported one; the agent's journal prevents a second execution. A Service is safe for concurrent
// use. Only package hosts imports it.
package commands

import (
	"bytes"
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/agents"
	"nekoq/hosts/internal/platform"
	"nekoq/hosts/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// Config holds the settings of commands.
type Config struct {
	// OutputBytes bounds the output files of this node.
	OutputBytes int64
	// ReconnectTime is how long agents may need to report after the cluster was unavailable.
	ReconnectTime time.Duration
}

// Service is commands on one node.
type Service struct {
	platform.Deps
	cfg      Config
	outputs  *outputFiles
	reported *prometheus.CounterVec
}

// New returns the service, and adds its tasks to the streams of agents.
func New(d platform.Deps, registry *agents.Registry, cfg Config) *Service {
	s := &Service{Deps: d, cfg: cfg, outputs: newOutputFiles(filepath.Join(d.Dir, "output"), cfg.OutputBytes, d.Disk)}
	s.reported = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "nekoq_host_results_total", Help: "Command results that hosts reported to this node, by outcome.",
	}, []string{"outcome"})
	d.Metrics.MustRegister(s.reported)
	for _, outcome := range reportable {
		s.reported.WithLabelValues(outcome) // starts at 0, so that increase() sees the first one
	}

	registry.AddFeed(s.taskFeed)
	registry.AddFeed(inquiryFeed)
	d.Replica.OnLeader("hosts.deadlines", s.enforceDeadlines)
	d.Replica.OnLeader("hosts.owners", s.enforceOwners)
	return s
}

// Operations returns the operations of this part.
func (s *Service) Operations() []*operation.Operation {
	return []*operation.Operation{
		api.Dispatch.Do(s.Dispatch), api.RetryCommand.Do(s.retry), api.CancelCommand.Do(s.Cancel),
		api.ListCommands.Do(s.list), api.GetCommand.Do(s.Get), api.ListResults.Do(s.listResults), api.FollowCommand.Open(s.Follow),
		api.GetOutput.Do(s.output), api.ConfirmTask.Do(s.confirm), api.ReportResult.Do(s.report),
	}
}

// Dispatch starts a command. It checks all permissions itself, so other services can call it for a user.
func (s *Service) Dispatch(ctx context.Context, r *api.DispatchRequest) (*api.Command, error) {
	if err := r.Validate(); err != nil {
		return nil, err
	}
	return s.dispatch(ctx, r, nil)
}

// dispatch selects among the hosts named in only, or among all if that is nil.
func (s *Service) dispatch(ctx context.Context, r *api.DispatchRequest, only map[string]bool) (*api.Command, error) {
	if err := s.Require(ctx, api.CommandResource(r.Name()), auth.Write); err != nil {
		return nil, err
	}
	p := &table.Dispatch{Spec: specOf(r, auth.FromContext(ctx))}

	var earlier *table.Command
	err := s.Read(ctx, replica.Linearizable, func(view *state.View) (err error) {
		if earlier, err = table.FindCommand(view, p.Spec.DedupeKey); err != nil || earlier != nil {
			return err
		}
		if err := linkAttempt(view, r, &p.Spec); err != nil {
			return err
		}
		if p.Hosts, err = s.selectHosts(view, &r.Selector, only); err != nil {
			return err
		}
		return setPacing(view, &p.Spec, p.Hosts)
	})
	if err != nil {
		return nil, err
	}
	if earlier != nil {
		return s.repeated(ctx, earlier.ID, r)
	}
	if err := s.requireHosts(ctx, p.Hosts); err != nil {
		return nil, err
	}
	if p.Spec.Owner, err = s.Owners.Caller(ctx); err != nil {
		return nil, err
	}

	if only != nil {
		p.Spec.Selector.All, p.Spec.Selector.Hosts = false, nil
		for _, h := range p.Hosts {
			p.Spec.Selector.Hosts = append(p.Spec.Selector.Hosts, h.Name)
		}
	}
	c, _, err := replica.SubmitFor[table.Command](ctx, s.Replica, table.KindDispatch, p)
	return commandToAPI(&c, &p.Spec), err
}

// repeated returns the earlier command with the key of a request, if it has the same message.
func (s *Service) repeated(ctx context.Context, id uint64, r *api.DispatchRequest) (*api.Command, error) {
	c, err := s.Get(ctx, &api.CommandRequest{Command: id})
	if err != nil {
		return nil, err
	}

	// The templates of a job may render differently when another node takes its run over.
	same := c.IsCommand() == r.IsCommand() && c.Name() == r.Name() && slices.Equal(c.Args, r.Args) && bytes.Equal(c.Input, r.Input)
	if !same && auth.FromContext(ctx).Door != "internal" {
		return nil, errs.New(errs.IdempotencyKeyReused,
			"key: %q belongs to command %d, which has other arguments or input; choose another key", r.Key, id).
			With(errs.Detail{Field: "key", Value: r.Key})
	}
	return c, nil
}

func specOf(r *api.DispatchRequest, caller auth.Principal) table.Spec {
	spec := table.Spec{
		Selector: r.Selector, Message: r.Message, Batch: r.Batch, MaxFailed: -1, Actor: caller.Name, Path: r.Path,
		Timeout: int64(cmp.Or(time.Duration(r.Timeout), api.DefaultTimeout)), Expire: int64(r.Expire),
	}
	spec.Message.Type = cmp.Or(r.Type, api.TypeCommand)
	if r.MaxFailed != nil {
		spec.MaxFailed = *r.MaxFailed
	}
	if r.Key != "" {
		spec.DedupeKey = table.DedupeKey(caller.Name, r.Key)
	}
	return spec
}

// selectHosts returns at least one host, in the order of their names.
func (s *Service) selectHosts(view *state.View, sel *api.Selector, only map[string]bool) (hosts []table.HostRef, err error) {
	if err := s.CheckArea(sel.Area); err != nil {
		return nil, err
	}
	isSelected := func(h *table.Host) bool {
		switch {
		case h.Cluster && !sel.Deep:
			return false
		case !h.Cluster && !api.HasLabels(h.Labels, sel.Labels): // an attached cluster applies the labels to its own hosts
			return false
		case sel.Area != "" && !s.Within(h.Area, sel.Area):
			return false
		}
		return only == nil || only[h.Name]
	}
	consider := func(h *table.Host) bool {
		if isSelected(h) {
			hosts = append(hosts, h.Ref())
		}
		return true
	}

	if len(sel.Hosts) == 0 {
		if err := table.ScanHosts(view, "", consider); err != nil {
			return nil, err
		}
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(sel.Hosts))) {
		h, err := table.GetHost(view, name)
		if only != nil && errs.Has(err, errs.NotFound) {
			continue // removed since the first attempt
		}
		if err != nil {
			return nil, err
		}
		if h.Cluster && !sel.Deep {
			return nil, errs.Invalid("hosts", name, "a machine, not an attached cluster; set deep to reach the hosts of that cluster")
		}
		consider(h)
	}

	if len(hosts) == 0 {
		return nil, errs.New(errs.NotFound, "no host matches %s; `nekoq host ls` lists the hosts and their labels", describe(sel)).
			With(errs.Detail{Field: "hosts"})
	}
	return hosts, nil
}

func describe(sel *api.Selector) string {
	var parts []string
	for name, value := range sel.Labels {
		parts = append(parts, name+"="+value)
	}
	slices.Sort(parts)
	if sel.Area != "" {
		parts = append(parts, "area "+sel.Area)
	}
	return cmp.Or(strings.Join(parts, ", "), "the selector")
}

func (s *Service) requireHosts(ctx context.Context, hosts []table.HostRef) error {
	for _, h := range hosts {
		if err := s.Require(ctx, api.HostResource(h.Area, h.Name), auth.Write); err != nil {
			return err
		}
	}
	return nil
}

// stored is a command with its results, copied out of a view.
type stored struct {
	command   *api.Command
	hosts     []table.HostRef
	failed    map[string]bool
	partlyRan string // an attached cluster that failed, but has hosts that did not
}

func anySucceeded(results []api.Result) bool {
	return slices.ContainsFunc(results, func(r api.Result) bool {
		return (r.State == api.OK && r.Code != api.CodeNoHosts) || anySucceeded(r.Children)
	})
}

// loadForWriter returns a command that the caller may dispatch.
func (s *Service) loadForWriter(ctx context.Context, id uint64) (*stored, error) {
	out := &stored{failed: map[string]bool{}}
	err := s.Read(ctx, replica.Linearizable, func(view *state.View) (err error) {
		if out.command, err = loadCommand(view, id); err != nil {
			return err
		}
		return table.ScanResults(view, id, "", func(res *table.Result) bool {
			out.hosts = append(out.hosts, res.Host)
			if res.State != api.OK {
				out.failed[res.Host.Name] = true
				if anySucceeded(resultToAPI(res).Children) {
					out.partlyRan = res.Host.Name
				}
			}
			return true
		})
	})
	if err != nil {
		return nil, err
	}
	return out, s.Require(ctx, api.CommandResource(out.command.Name()), auth.Write)
}

func (s *Service) retry(ctx context.Context, r *api.CommandRequest) (*api.Command, error) {
	old, err := s.loadForWriter(ctx, r.Command)
	switch {
	case err != nil:
		return nil, err
	case old.command.Finished.IsZero():
		return nil, errs.New(errs.FailedPrecond, "command %d has not finished; wait for it, or cancel it", r.Command)
	case len(old.failed) == 0:
		return nil, errs.New(errs.FailedPrecond, "command %d succeeded on all hosts, so there is nothing to retry", r.Command)
	case old.partlyRan != "":
		// An attached cluster can only repeat a command on all of its hosts.
		return nil, errs.New(errs.FailedPrecond,
			"command %d succeeded on some hosts of the attached cluster %q, and a retry from here would repeat it there; retry it in that cluster",
			r.Command, old.partlyRan)
	}

	return s.dispatch(ctx, &api.DispatchRequest{
		Selector: old.command.Selector,
		Message:  old.command.Message,
		Pacing:   old.command.Pacing,
		RetryOf:  r.Command,
	}, old.failed)
}

// Cancel skips the hosts that have not started a command.
func (s *Service) Cancel(ctx context.Context, r *api.CommandRequest) (*api.Command, error) {
	old, err := s.loadForWriter(ctx, r.Command)
	if err != nil {
		return nil, err
	}
	if err := s.requireHosts(ctx, old.hosts); err != nil {
		return nil, err
	}

	c, _, err := replica.SubmitFor[table.Command](ctx, s.Replica, table.KindCancel, &table.Cancel{ID: r.Command})
	if err != nil {
		return nil, err
	}
	setProgress(old.command, &c)
	return old.command, nil
}

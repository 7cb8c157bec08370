package mq

import (
	"cmp"
	"context"
	"encoding/json"
	"time"

	"nekoq/internal/longpoll"
	"nekoq/internal/vhost"
	"nekoq/mq/api"
	"nekoq/mq/internal/declaration"
	"nekoq/mq/internal/permission"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/memory"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/watch"
)

// policyWait is how long the response to a change of policies waits for it to reach the existing objects.
const policyWait = 2 * time.Second

// SetPolicy creates or replaces a policy.
func (s *Service) SetPolicy(ctx context.Context, req *api.SetPolicyRequest) (*api.Policy, error) {
	definition, err := declaration.WithMilliseconds("definition", req.Definition)
	if err != nil {
		return nil, err
	}
	converted := *req
	converted.Definition = definition

	set, err := declaration.ParsePolicy(&converted)
	if err != nil {
		return nil, err
	}
	if err := memory.CheckHeap(); err != nil {
		return nil, err
	}

	policy, _, err := replica.SubmitFor[topology.Policy](ctx, s.replica, amqptable.KindSetPolicy, set)
	if err != nil {
		return nil, err
	}
	s.awaitPolicyScan(ctx, set.Host)
	return toAPIPolicy(&topology.Policy{PolicyID: set.PolicyID, PolicySpec: set.Spec, Stamp: policy.Stamp}), nil
}

// DeletePolicy deletes a policy.
func (s *Service) DeletePolicy(ctx context.Context, req *api.DeletePolicyRequest) (*api.Deleted, error) {
	deletion := &amqptable.SetPolicy{PolicyID: declaration.PolicyID(req.PolicyID), IfRevision: req.IfRevision}
	res, err := replica.Submit(ctx, s.replica, amqptable.KindDeletePolicy, record.Encode(deletion))
	if err != nil {
		return nil, err
	}
	s.awaitPolicyScan(ctx, deletion.Host)
	return &api.Deleted{Revision: res.Revision}, nil
}

// awaitPolicyScan reports no error, because the change is stored and the scan goes on.
func (n *node) awaitPolicyScan(ctx context.Context, host string) {
	if replica.DraftOf(ctx) != nil {
		_ = replica.AfterCommit(ctx, func(ctx context.Context) error { n.awaitPolicyScan(ctx, host); return nil })
		return
	}

	changes := watch.Follow(n.events, watch.Filter{Topic: topology.TopicPolicyScans}, 0)
	defer changes.Close()

	_, _ = longpoll.For(ctx, n.clock, policyWait, func(context.Context) (_ struct{}, wait longpoll.Wait, _ error) {
		if n.topology().PolicyScan(host).Running() {
			wait = longpoll.Event(changes)
		}
		return struct{}{}, wait, nil
	})
}

// ListPolicies returns the policies and operator policies of a virtual host.
func (s *Service) ListPolicies(ctx context.Context, req *api.ListPoliciesRequest) (*api.PolicyList, error) {
	topo, err := s.linearizableTopology(ctx)
	if err != nil {
		return nil, err
	}
	host := cmp.Or(req.VirtualHost, vhost.Default)
	list := &api.PolicyList{Policies: []api.Policy{}, Applying: topo.PolicyScan(host).Running()}
	for policy := range topo.PoliciesIn(host) {
		list.Policies = append(list.Policies, *toAPIPolicy(policy))
	}
	return list, topo.CheckVirtualHost(host)
}

func toAPIPolicy(p *topology.Policy) *api.Policy {
	return &api.Policy{
		PolicyID:   api.PolicyID{VirtualHost: p.Host, Name: p.Name, Operator: p.Operator},
		PolicySpec: api.PolicySpec{Pattern: p.Pattern, ApplyTo: p.ApplyTo, Priority: p.Priority, Definition: json.RawMessage(p.Definition)},
		Changed:    toAPIChanged(&p.Stamp),
	}
}

// ConfigureQueue replaces the settings of a queue.
func (s *Service) ConfigureQueue(ctx context.Context, req *api.ConfigureQueueRequest) (*api.Queue, error) {
	keys, err := declaration.WithMilliseconds("settings", req.Settings)
	if err != nil {
		return nil, err
	}
	settings, err := declaration.ParseSettings(req.Queue, keys)
	if err != nil {
		return nil, err
	}
	if err := auth.Ask(ctx, s.auth, permission.ToDeclareQueue(req.Queue, settings)); err != nil {
		return nil, err
	}

	topo, err := s.linearizableTopology(ctx)
	if err != nil {
		return nil, err
	}
	queue, _ := topo.GetQueue(req.Queue) // the applier reports a missing one
	if queue.AMQP == nil && len(settings.Arguments) == 0 {
		return s.GetQueue(ctx, &api.GetQueueRequest{Queue: req.Queue})
	}
	queue.AMQP = cmp.Or(queue.AMQP, &topology.AMQPQueue{Durable: true, MaxPriority: stored.MaxPriority})

	change := &amqptable.ConfigureQueue{
		Name: req.Queue, Revision: *cmp.Or(req.IfRevision, &queue.Revision), PolicyRevision: topo.PolicyScan(vhost.Of(req.Queue)).Revision,
	}
	if replica.DraftOf(ctx) != nil {
		change.Revision = amqptable.AnyRevision
	}
	if change.Config, err = declaration.Configure(topo, req.Queue, &queue, settings.Arguments); err != nil {
		return nil, err
	}

	if _, err := replica.Submit(ctx, s.replica, amqptable.KindConfigureQueue, record.Encode(change)); err != nil {
		return nil, err
	}
	return s.GetQueue(ctx, &api.GetQueueRequest{Queue: req.Queue, Stale: true})
}

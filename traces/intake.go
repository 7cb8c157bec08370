package traces

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/traces/api"
	"nekoq/traces/otlp"
)

// maxHops limits how often a request may have been forwarded.
const maxHops = 8

// Admit rejects a sender that may write no service, or that is over the rate limit, and all senders during
// maintenance. A transport calls it before it reads the request, and then calls Receive.
func (s *Service) Admit(ctx context.Context) error {
	if s.deps.Admit != nil {
		if err := s.deps.Admit(); err != nil {
			return err
		}
	}
	if err := s.Authorize(ctx); err != nil {
		return err
	}
	return s.counters.rejectedRequest(s.throttle.checkRate(auth.FromContext(ctx).Name))
}

// Authorize rejects a sender that may write no service.
func (s *Service) Authorize(ctx context.Context) error {
	if auth.AllowsAll(s.deps.Auth) {
		return nil
	}

	all := writeDemand("")
	policy, _ := s.deps.Auth.(auth.Policy)
	mayWriteSome := func() bool { return policy != nil && len(policy.See(auth.FromContext(ctx), all[0])) > 0 }
	if auth.May(auth.Unconfirmed(ctx), s.deps.Auth, all) || mayWriteSome() {
		return nil
	}

	// Ask brings this node's rules up to date before it rejects.
	if err := auth.Ask(ctx, s.deps.Auth, all); err != nil && !mayWriteSome() {
		return err
	}
	return nil
}

func writeDemand(service string) []auth.Demand {
	return []auth.Demand{{Action: auth.Write, Resource: api.ServiceResource(service)}}
}

// Receive handles an OTLP request. It calls read once there is capacity to decode it. via is the
// header otlp.ViaHeader. The rate in the response is that of the first service in the request.
func (s *Service) Receive(ctx context.Context, via string, read func() ([]otlp.Request, error)) (*api.Exported, error) {
	return s.receive(ctx, via, &otlp.Filter{Allow: s.authorizer(ctx)}, read)
}

// Export handles OTLP requests of one service, whose permission has been checked.
func (s *Service) Export(ctx context.Context, r *api.ExportRequest) (*api.Exported, error) {
	if err := api.CheckService("service", r.Service); err != nil {
		return nil, err
	}
	if len(r.Traces)+len(r.Logs) == 0 {
		rate, err := s.Rate(ctx, r.Service)
		return &api.Exported{Rate: rate}, err
	}
	if err := s.counters.rejectedRequest(s.throttle.checkRate(auth.FromContext(ctx).Name)); err != nil {
		return nil, err
	}

	filter := &otlp.Filter{Service: r.Service, Host: s.deps.HostName(auth.FromContext(ctx)), Allow: func(string) error { return nil }}
	return s.receive(ctx, "", filter, func() ([]otlp.Request, error) {
		return []otlp.Request{
			{Signal: otlp.Logs, Format: otlp.Protobuf, Body: r.Logs},
			{Signal: otlp.Traces, Format: otlp.Protobuf, Body: r.Traces},
		}, nil
	})
}

// authorizer returns the permission check for the services of one request. Only its first rejection
// is confirmed with the leader and audited, since a request can name thousands of services.
func (s *Service) authorizer(ctx context.Context) func(service string) error {
	if auth.AllowsAll(s.deps.Auth) {
		return func(string) error { return nil }
	}

	var rejection error
	return func(service string) error {
		if rejection == nil {
			rejection = auth.Ask(ctx, s.deps.Auth, writeDemand(service))
			return rejection
		}
		if auth.May(auth.Unconfirmed(ctx), s.deps.Auth, writeDemand(service)) {
			return nil
		}
		return rejection
	}
}

func (s *Service) receive(
	ctx context.Context, via string, filter *otlp.Filter, read func() ([]otlp.Request, error),
) (_ *api.Exported, err error) {
	defer func() { _ = s.counters.rejectedRequest(err) }()

	if via, err = s.nextVia(via); err != nil {
		return nil, err
	}

	user := auth.FromContext(ctx).Name
	if err := s.throttle.enter(ctx, user); err != nil {
		return nil, err
	}
	defer s.throttle.leave(user)

	batches, err := s.decode(ctx, filter, read)
	if err != nil {
		return nil, err
	}
	if len(batches) == 0 && filter.Invalid == 0 && filter.Forbidden > 0 {
		return nil, filter.Reason
	}

	// Nothing may fail once the data is kept, since the sender would repeat it.
	exported := &api.Exported{Rejected: int64(filter.Invalid + filter.Forbidden)}
	if exported.Rate, err = s.Rate(ctx, cmp.Or(filter.Service, filter.First)); err != nil {
		return nil, err
	}
	if e, ok := filter.Reason.(*errs.Error); ok {
		exported.Reason = e.Message
	} else if filter.Reason != nil {
		exported.Reason = filter.Reason.Error()
	}

	for _, b := range batches {
		if err := s.keep(user, b, via); err != nil {
			return nil, err
		}
	}
	return exported, nil
}

// nextVia detects a forwarding loop, and returns the header with which the request is forwarded.
func (s *Service) nextVia(via string) (string, error) {
	if via == "" {
		return s.origin(), nil
	}

	hops := strings.SplitN(via, ",", maxHops+1)
	if len(hops) > maxHops || slices.Contains(hops, s.origin()) {
		return "", errs.New(errs.Conflict,
			"the request has been forwarded in a loop, or more than %d times; correct traces.forward_endpoint", maxHops)
	}
	return via + "," + s.origin(), nil
}

// decode returns the batches that have records left after cleaning.
func (s *Service) decode(ctx context.Context, filter *otlp.Filter, read func() ([]otlp.Request, error)) (batches []otlp.Batch, err error) {
	requests, err := read()
	if err != nil {
		return nil, err
	}

	filter.Now = s.deps.Clock.Now()
	for _, r := range requests {
		b, err := r.Decode(ctx)
		if err != nil {
			return nil, err
		}
		s.throttle.charge(auth.FromContext(ctx).Name, b.Len())

		invalid, forbidden := filter.Invalid, filter.Forbidden
		b.Clean(filter)
		s.counters.add(r.Signal, outcomeInvalid, filter.Invalid-invalid)
		s.counters.add(r.Signal, outcomeForbidden, filter.Forbidden-forbidden)
		if b.Len() > 0 {
			batches = append(batches, b)
		}
	}
	return batches, nil
}

// keep stores, forwards and counts a user's batch. With an error it has done none of these.
func (s *Service) keep(user string, b otlp.Batch, via string) (err error) {
	if s.cfg.ForwardOnly {
		err = s.forwarder.Add(user, b, via)
	} else if err = s.addToStore(b); err == nil && s.forwarder != nil && s.forwarder.Add(user, b, via) != nil {
		s.forwarder.Drop(b)
	}
	if err != nil {
		return err
	}

	if spans, ok := b.(otlp.SpanBatch); ok {
		s.weights.add(s.stats.Add(user, spans.Traces()))
	}
	s.counters.add(b.Signal(), outcomeAccepted, b.Len())
	return nil
}

func (s *Service) addToStore(b otlp.Batch) error {
	if logs, ok := b.(otlp.LogBatch); ok {
		return s.store.AddLogs(logs.Logs())
	}
	return s.store.AddSpans(b.(otlp.SpanBatch).Traces())
}

package jsapi

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/sleep"
	"nekoq/mq/api"
	"nekoq/mq/internal/streams"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/streamtable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/record"
	"nekoq/services/replica"
)

func (a *API) setConsumer(ctx context.Context, r *request) (any, error) {
	req, err := parseConsumerRequest(r)
	if err != nil {
		return nil, err
	}
	var c *change
	err = a.readStream(ctx, r.stream, demandsOn("topic", r.stream, auth.Read), func(s *stream) (err error) {
		c, err = a.planConsumer(ctx, s, req)
		return err
	})
	if err == nil && c != nil {
		err = a.write(ctx, c)
	}
	if err != nil {
		return nil, err
	}

	a.Changed(ctx, r.stream)
	return a.awaitBackfill(ctx, r.stream, req.config.Durable)
}

// planConsumer validates a request and returns the change to apply, or nil if the consumer already matches.
func (a *API) planConsumer(ctx context.Context, s *stream, req *consumerRequest) (*change, error) {
	c := &req.config
	queue := s.topology.QueueFor(s.name, c.Durable)
	if queue == "" {
		return nil, errs.New(errs.Conflict, "durable_name: all possible queue names for %q are in use; choose another name", c.Durable)
	}
	needs := api.Bind.Needs(&api.Binding{Topic: s.name, Queue: queue})
	if err := auth.Ask(ctx, a.Auth, needs); err != nil {
		return nil, err
	}
	if err := s.checkAgainstStream(c); err != nil {
		return nil, err
	}

	g, exists := s.topology.FindConsumer(s.name, c.Durable)
	if !exists && req.action == server.ActionUpdate {
		return nil, server.NewJSConsumerDoesNotExistError()
	}
	if !exists && s.Stream != nil && s.Stream.Retention == topology.RetainWorkQueue && c.DeliverPolicy != server.DeliverAll {
		return nil, server.NewJSConsumerWQConsumerNotDeliverAllError()
	}
	if exists {
		if unchanged, err := s.checkChange(&g, req); unchanged || err != nil {
			return nil, err
		}
	}

	cmd, err := a.consumerCommand(s, req, queue)
	if err != nil {
		return nil, err
	}
	if def := definitionOf(s.name, &g); def != nil {
		cmd.Consumer.Start = def.Start
	} else if !exists {
		err = s.chooseStart(cmd, c)
	}
	return &change{needs, func(ctx context.Context) error {
		if err := memory.CheckHeap(); err != nil {
			return err
		}
		_, err := replica.Submit(ctx, a.store, streamtable.KindSetConsumer, record.Encode(cmd))
		return s.mapWorkQueueConflict(err, cmd, exists)
	}}, err
}

// mapWorkQueueConflict gives JetStream's specific error code to the conflict that a new unfiltered
// consumer causes on a workqueue stream.
func (s *stream) mapWorkQueueConflict(err error, cmd *streamtable.SetConsumer, exists bool) error {
	if errs.Has(err, errs.Conflict) && !exists && slices.Equal(cmd.Consumer.Filters, []string{">"}) {
		return apiError(server.JSConsumerWQMultipleUnfilteredErr, "%s", errs.From(err).Message)
	}
	return err
}

// checkChange validates a request for an existing consumer, and reports whether it changes nothing.
func (s *stream) checkChange(g *topology.NamedGroup, req *consumerRequest) (unchanged bool, err error) {
	def, old := definitionOf(s.name, g), s.consumerConfig(g)
	create := req.action == server.ActionCreate
	switch config := encode(&req.config); {
	case def != nil && (config == encode(&old) || (create && config == def.Config)):
		return true, nil
	case create && (def != nil || !s.consumerAgreesWith(g, &req.requested)):
		return false, server.NewJSConsumerAlreadyExistsError()
	case def != nil:
		return false, checkConsumerUpdate(&old, &req.config)
	}
	return false, nil
}

// chooseStart applies the deliver policy of a new consumer.
func (s *stream) chooseStart(cmd *streamtable.SetConsumer, c *server.ConsumerConfig) (err error) {
	def, start := &cmd.Consumer, stored.ID{Revision: s.view.Revision() + 1}
	switch c.DeliverPolicy {
	case server.DeliverNew:
		def.Start = start
	case server.DeliverByStartSequence:
		def.Start, err = idOf("opt_start_seq", c.OptStartSeq)
	case server.DeliverByStartTime:
		cmd.StartTime = uint64(max(c.OptStartTime.UnixMilli(), 0))
	case server.DeliverLast:
		filters := def.Filters
		if len(filters) == 0 {
			filters = s.topology.FiltersOf(s.name, &topology.NamedGroup{Queue: cmd.Queue})
		}
		def.Start, err = s.lastOf(filters, start)
	}
	return err
}

// lastOf returns where the deliver policy last starts, or end if no message matches. Without a filter,
// JetStream starts at the last publish even if that message is gone, and so delivers no older one.
func (s *stream) lastOf(filters []string, end stored.ID) (stored.ID, error) {
	if s.Stream != nil && slices.Equal(filters, []string{">"}) {
		state, err := streamtable.ReadStreamState(s.view, s.Number)
		if err != nil || state.LastTime != 0 {
			return state.Last, err
		}
	}

	last, err := s.find(stored.ID{}, true /* newest */, s.matching(filters...))
	if last == nil {
		return end, err
	}
	return last.ID, err
}

// A new consumer's long backlog is filled in the background. The response to its creation waits for that,
// but not so long that the client times out.
const (
	backfillTimeout = 2 * time.Second
	backfillPoll    = 20 * time.Millisecond
)

func (a *API) awaitBackfill(ctx context.Context, name, consumer string) (info *server.ConsumerInfo, err error) {
	for waited, filling := time.Duration(0), false; ; waited += backfillPoll {
		err = a.visitStream(context.Background(), replica.Stale, name, func(s *stream) (err error) {
			g, exists := s.topology.FindConsumer(name, consumer)
			if !exists {
				return server.NewJSConsumerNotFoundError()
			}
			info, filling, err = s.consumerInfo(&g)
			return err
		})
		if err != nil {
			return nil, err
		}
		if !filling || waited >= backfillTimeout || !sleep.For(ctx, backfillPoll) {
			return info, nil
		}
	}
}

// readConsumer calls fn with a consumer in a linearizable view, if the caller has the permissions on its
// queue. A caller without them does not learn whether it exists.
func (a *API) readConsumer(ctx context.Context, r *request, actions []auth.Action, fn func(*stream, *topology.NamedGroup) error) error {
	view, _, err := a.store.View(ctx, replica.Linearizable)
	if err != nil {
		return err
	}
	defer view.Release()

	s, streamExists := streamIn(view, r.stream)
	g, exists := s.topology.FindConsumer(r.stream, r.consumer)
	base, _, _ := strings.Cut(r.consumer, ":")
	switch err := auth.Ask(ctx, a.Auth, demandsOn("queue", cmp.Or(g.Queue, base), actions...)); {
	case err != nil:
		return err
	case !streamExists:
		return server.NewJSStreamNotFoundError()
	case !exists:
		return server.NewJSConsumerNotFoundError()
	}
	return fn(s, &g)
}

func (a *API) consumerInfo(ctx context.Context, r *request) (any, error) {
	var info *server.ConsumerInfo
	err := a.readConsumer(ctx, r, []auth.Action{auth.Read}, func(s *stream, g *topology.NamedGroup) (err error) {
		info, _, err = s.consumerInfo(g)
		return err
	})
	if err == nil {
		info.NumWaiting = a.Waiting(r.stream)[r.consumer]
	}
	return info, err
}

func (s *stream) consumerInfo(g *topology.NamedGroup) (info *server.ConsumerInfo, filling bool, err error) {
	p, err := streamtable.ReadProgress(s.view, g.Number)
	info = &server.ConsumerInfo{
		Stream: s.name, Name: g.ConsumerName(s.name), Config: new(s.consumerConfig(g)),
		Created: g.Updated, TimeStamp: time.Now().UTC(), Paused: s.topology.IsPaused(g.Queue, g.Name),
		NumPending: p.Pending, NumAckPending: int(p.AckPending), NumRedelivered: int(p.Redelivered),
		Delivered: server.SequenceInfo{Consumer: p.Deliveries, Stream: max(streams.Sequence(p.Next), 1) - 1},
	}
	if def := definitionOf(s.name, g); def != nil {
		info.Created = def.Created
	}

	switch {
	case p.AckPending == 0 && p.Deliveries > 0:
		info.AckFloor = info.Delivered
	case p.OldestDelivery > 1:
		info.AckFloor = server.SequenceInfo{Consumer: p.OldestDelivery - 1, Stream: streams.Sequence(p.Oldest) - 1}
	}
	return info, p.Filling, err
}

// deleteConsumer deletes a consumer's group, or its whole queue if the group is the last one and owns the
// queue. A queue that is also bound to other topics only loses its bindings to this one.
func (a *API) deleteConsumer(ctx context.Context, r *request) (any, error) {
	actions := []auth.Action{auth.Admin, auth.Delete}
	var c change
	var byInterest bool
	err := a.readConsumer(ctx, r, actions, func(s *stream, g *topology.NamedGroup) error {
		c.needs, c.do = demandsOn("queue", g.Queue, actions...), a.planDeletion(s, g)
		byInterest = s.Stream != nil && s.Stream.Retention == topology.RetainInterest
		return nil
	})
	if err == nil {
		err = a.write(ctx, &c)
	}
	if err == nil && byInterest {
		// Trim the consumer's rows now, which also removes the messages that only it needed. The leader's
		// background loop removes whatever is left.
		_, _ = replica.Submit(replica.AsNode(ctx, "mq"), a.store, queuetable.KindTrim, record.Encode(&topology.Named{}))
	}
	return success{true}, err
}

func (a *API) planDeletion(s *stream, g *topology.NamedGroup) func(context.Context) error {
	ownsQueue := g.Name == topology.DefaultGroup || (g.Consumer != nil && g.Consumer.OwnsQueue)
	switch {
	case len(s.topology.GroupsOf(g.Queue)) > 1 || !ownsQueue:
		return replica.Step(a.store, topology.KindDeleteGroup, &topology.Named{Name: g.Queue, Group: g.Name})
	case !s.topology.IsBoundElsewhere(g.Queue, s.name):
		return replica.Step(a.store, topology.KindDeleteQueue, &topology.Named{Name: g.Queue})
	}

	var steps []func(context.Context) error
	for _, b := range s.topology.BindingsOf(s.name, g.Queue) {
		steps = append(steps, replica.Step(a.store, topology.KindUnbind, &b))
	}
	return a.deleteAll(steps)
}

func (a *API) consumerNames(ctx context.Context, r *request) (any, error) {
	return listConsumers(ctx, a, r, server.JSApiNamesLimit, func(s *stream, g *topology.NamedGroup) (string, error) {
		return g.ConsumerName(s.name), nil
	})
}

func (a *API) consumerList(ctx context.Context, r *request) (any, error) {
	page, err := listConsumers(ctx, a, r, server.JSApiListLimit, func(s *stream, g *topology.NamedGroup) (*server.ConsumerInfo, error) {
		info, _, err := s.consumerInfo(g)
		return info, err
	})
	if err != nil {
		return nil, err
	}

	waiting := a.Waiting(r.stream)
	for _, info := range page.Consumers {
		info.NumWaiting = waiting[info.Name]
	}
	return page, nil
}

type consumerPage[T any] struct {
	server.ApiPaged
	Consumers []T `json:"consumers"`
}

// listConsumers describes the consumers on the requested page. It omits those that the caller may not read.
func listConsumers[T any](
	ctx context.Context, a *API, r *request, limit int, describe func(*stream, *topology.NamedGroup) (T, error),
) (page consumerPage[T], err error) {
	var params server.JSApiConsumersRequest
	if err := decode(r.body, &params, "offset"); err != nil {
		return page, err
	}

	err = a.readStream(ctx, r.stream, demandsOn("topic", r.stream, auth.Read), func(s *stream) (err error) {
		groups := slices.DeleteFunc(s.topology.ConsumersOf(s.name), func(g topology.NamedGroup) bool { return !a.mayRead(ctx, "queue", g.Queue) })
		slices.SortFunc(groups, func(g, h topology.NamedGroup) int { return cmp.Compare(g.ConsumerName(s.name), h.ConsumerName(s.name)) })

		page.Consumers, page.ApiPaged, err = pageOf(groups, params.Offset, limit, func(g topology.NamedGroup) (T, error) { return describe(s, &g) })
		return err
	})
	return page, err
}

package jsapi

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/sleep"
	"nekoq/mq/api"
	"nekoq/mq/internal/streams"
	"nekoq/mq/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/record"
	"nekoq/services/replica"
)

func (a *API) setConsumer(ctx context.Context, r *request) (any, error) {
	q, err := parseConsumerRequest(r)
	if err != nil {
		return nil, err
	}
	var c *change
	err = a.read(ctx, r.stream, on("topic", r.stream, auth.Read), func(s *stream) (err error) {
		c, err = a.planConsumer(ctx, s, q)
		return err
	})
	if err == nil && c != nil {
		err = a.write(ctx, c)
	}
	if err != nil {
		return nil, err
	}

	a.Changed(ctx, r.stream)
	return a.awaitFilled(ctx, r.stream, q.config.Durable)
}

// planConsumer returns nil if the consumer is as the request wants it.
func (a *API) planConsumer(ctx context.Context, s *stream, q *consumerRequest) (*change, error) {
	c := &q.config
	queue := s.all.QueueFor(s.name, c.Durable)
	if queue == "" {
		return nil, errs.New(errs.Conflict, "durable_name: all possible queue names for %q are in use; choose another name", c.Durable)
	}
	needs := api.Bind.Needs(&api.Binding{Topic: s.name, Queue: queue})
	if err := cmp.Or(auth.Ask(ctx, a.Auth, needs), s.checkAgainstStream(c)); err != nil {
		return nil, err
	}

	g, exists := s.all.FindConsumer(s.name, c.Durable)
	if !exists && q.action == server.ActionUpdate {
		return nil, server.NewJSConsumerDoesNotExistError()
	}
	if !exists && s.Stream != nil && s.Stream.Retention == table.RetainWorkQueue && c.DeliverPolicy != server.DeliverAll {
		return nil, server.NewJSConsumerWQConsumerNotDeliverAllError()
	}
	if exists {
		if unchanged, err := s.checkChange(&g, q); unchanged || err != nil {
			return nil, err
		}
	}

	set, err := a.consumerCommand(s, q, queue)
	if err != nil {
		return nil, err
	}
	if k := definitionOf(s.name, &g); k != nil {
		set.Consumer.Start = k.Start
	} else if !exists {
		err = s.chooseStart(set, c)
	}
	return &change{needs, func(ctx context.Context) error {
		if err := memory.CheckHeap(); err != nil {
			return err
		}
		_, err := replica.Submit(ctx, a.store, table.KindSetConsumer, record.Encode(set))
		return s.renumber(err, set, exists)
	}}, err
}

// renumber gives the rejection of a second consumer without filters on a workqueue stream its own number.
func (s *stream) renumber(err error, set *table.SetConsumer, exists bool) error {
	if errs.Has(err, errs.Conflict) && !exists && slices.Equal(set.Consumer.Filters, []string{">"}) {
		return numbered(server.JSConsumerWQMultipleUnfilteredErr, "%s", errs.From(err).Message)
	}
	return err
}

// checkChange checks a request for a consumer that exists.
func (s *stream) checkChange(g *table.NamedGroup, q *consumerRequest) (unchanged bool, err error) {
	k, old := definitionOf(s.name, g), s.consumerConfig(g)
	create := q.action == server.ActionCreate
	switch config := encode(&q.config); {
	case k != nil && (config == encode(&old) || create && config == k.Config):
		return true, nil
	case create && (k != nil || !s.consumerAgreesWith(g, &q.stated)):
		return false, server.NewJSConsumerAlreadyExistsError()
	case k != nil:
		return false, checkConsumerUpdate(&old, &q.config)
	}

	// Programs go on starting during an upgrade.
	c := &q.stated
	needsVersion2 := c.MaxAckPending > 0 && c.MaxAckPending != server.JsDefaultMaxAckPending || c.HeadersOnly || max(c.MaxRequestBatch, c.MaxRequestMaxBytes) > 0 || c.MaxRequestExpires > 0
	return s.view.ClusterVersion() < 2 && !needsVersion2 && s.consumerAgreesWith(g, c), nil
}

// chooseStart applies the deliver policy of a new consumer.
func (s *stream) chooseStart(set *table.SetConsumer, c *server.ConsumerConfig) (err error) {
	k, now := &set.Consumer, table.ID{Revision: s.view.Revision() + 1}
	switch c.DeliverPolicy {
	case server.DeliverNew:
		k.Start = now
	case server.DeliverByStartSequence:
		k.Start, err = idOf("opt_start_seq", c.OptStartSeq)
	case server.DeliverByStartTime:
		set.StartTime = uint64(max(c.OptStartTime.UnixMilli(), 0))
	case server.DeliverLast:
		filters := k.Filters
		if len(filters) == 0 {
			filters = s.all.FiltersOf(s.name, &table.NamedGroup{Queue: set.Queue})
		}
		var last *table.KeptMessage
		if last, err = s.find(table.ID{}, true, s.matching(filters...)); last != nil {
			now = last.ID
		}
		k.Start = now
	}
	return err
}

// A new consumer gets a long backlog in the background. The response to its creation waits for that,
// but not so long that the client gives up.
const (
	fillWait = 2 * time.Second
	fillPoll = 20 * time.Millisecond
)

func (a *API) awaitFilled(ctx context.Context, name, consumer string) (info *server.ConsumerInfo, err error) {
	for waited, filling := time.Duration(0), false; ; waited += fillPoll {
		err = a.readOwn(name, func(s *stream) (err error) {
			g, exists := s.all.FindConsumer(name, consumer)
			if !exists {
				return server.NewJSConsumerNotFoundError()
			}
			info, filling, err = s.consumerInfo(&g)
			return err
		})
		if err != nil {
			return nil, err
		}
		if !filling || waited >= fillWait || !sleep.For(ctx, fillPoll) {
			return info, nil
		}
	}
}

// readConsumer calls fn with a consumer in a linearizable view, if the caller has the permissions on its
// queue. A caller without them does not learn whether it exists.
func (a *API) readConsumer(ctx context.Context, r *request, actions []auth.Action, fn func(*stream, *table.NamedGroup) error) error {
	view, err := a.view(ctx)
	if err != nil {
		return err
	}
	defer view.Release()

	s, streamExists := streamIn(view, r.stream)
	g, exists := s.all.FindConsumer(r.stream, r.consumer)
	base, _, _ := strings.Cut(r.consumer, ":")
	switch err := auth.Ask(ctx, a.Auth, on("queue", cmp.Or(g.Queue, base), actions...)); {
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
	err := a.readConsumer(ctx, r, []auth.Action{auth.Read}, func(s *stream, g *table.NamedGroup) (err error) {
		info, _, err = s.consumerInfo(g)
		return err
	})
	if err == nil {
		info.NumWaiting = a.Waiting(ctx, r.stream)[r.consumer]
	}
	return info, err
}

func (s *stream) consumerInfo(g *table.NamedGroup) (info *server.ConsumerInfo, filling bool, err error) {
	p, err := table.ReadProgress(s.view, g.Number)
	info = &server.ConsumerInfo{
		Stream: s.name, Name: g.ConsumerName(s.name), Config: new(s.consumerConfig(g)), Created: g.Updated, TimeStamp: time.Now().UTC(), Paused: g.Paused,
		NumPending: p.Pending, NumAckPending: int(p.AckPending), NumRedelivered: int(p.Redelivered),
		Delivered: server.SequenceInfo{Consumer: p.Deliveries, Stream: max(streams.Sequence(p.Next), 1) - 1},
	}
	if k := definitionOf(s.name, g); k != nil {
		info.Created = k.Created
	}

	switch {
	case p.AckPending == 0 && p.Deliveries > 0:
		info.AckFloor = info.Delivered
	case p.OldestDelivery > 1:
		info.AckFloor = server.SequenceInfo{Consumer: p.OldestDelivery - 1, Stream: streams.Sequence(p.Oldest) - 1}
	}
	return info, p.Filling, err
}

// deleteConsumer deletes a group, and with the last one its queue. A queue that other topics feed too
// only loses its bindings to this one.
func (a *API) deleteConsumer(ctx context.Context, r *request) (any, error) {
	actions := []auth.Action{auth.Admin, auth.Delete}
	var c change
	var byInterest bool
	err := a.readConsumer(ctx, r, actions, func(s *stream, g *table.NamedGroup) error {
		c.needs, c.do = on("queue", g.Queue, actions...), a.planDeletion(s, g)
		byInterest = s.Stream != nil && s.Stream.Retention == table.RetainInterest
		return nil
	})
	if err == nil {
		err = a.write(ctx, &c)
	}
	if err == nil && byInterest {
		// The messages that only this consumer had leave the stream with its rows. The leader's loop removes what is left.
		_, _ = replica.Submit(replica.AsNode(ctx, "mq"), a.store, table.KindTrim, record.Encode(&table.Named{}))
	}
	return success{true}, err
}

func (a *API) planDeletion(s *stream, g *table.NamedGroup) func(context.Context) error {
	ownsQueue := g.Name == table.DefaultGroup || g.Consumer != nil && g.Consumer.OwnsQueue
	switch {
	case len(s.all.GroupsOf(g.Queue)) > 1 || !ownsQueue:
		return func(ctx context.Context) error {
			_, err := a.Service.DeleteGroup(ctx, &api.DeleteGroupRequest{Queue: g.Queue, Group: g.Name})
			return err
		}
	case !s.all.IsBoundElsewhere(g.Queue, s.name):
		return func(ctx context.Context) error {
			_, err := a.Service.DeleteQueue(ctx, &api.DeleteQueueRequest{Queue: g.Queue})
			return err
		}
	}

	var steps []func(context.Context) error
	for _, b := range s.all.BindingsOf(s.name, g.Queue) {
		steps = append(steps, replica.Step(a.store, table.KindUnbind, &b))
	}
	return a.deleteAll(steps)
}

func (a *API) consumerNames(ctx context.Context, r *request) (any, error) {
	var response struct {
		server.ApiPaged
		Consumers []string `json:"consumers"`
	}
	var err error
	response.Consumers = []string{}
	response.ApiPaged, err = a.listConsumers(ctx, r, server.JSApiNamesLimit, func(s *stream, g *table.NamedGroup) error {
		response.Consumers = append(response.Consumers, g.ConsumerName(s.name))
		return nil
	})
	return &response, err
}

func (a *API) consumerList(ctx context.Context, r *request) (any, error) {
	var response struct {
		server.ApiPaged
		Consumers []*server.ConsumerInfo `json:"consumers"`
	}
	var err error
	var size int
	response.Consumers = []*server.ConsumerInfo{}
	response.ApiPaged, err = a.listConsumers(ctx, r, server.JSApiListLimit, func(s *stream, g *table.NamedGroup) error {
		info, _, err := s.consumerInfo(g)
		if err != nil {
			return err
		}
		return appendToPage(&response.Consumers, &size, info)
	})
	if errors.Is(err, errPageFull) {
		response.Limit = len(response.Consumers)
	} else if err != nil {
		return nil, err
	}

	waiting := a.Waiting(ctx, r.stream)
	for _, info := range response.Consumers {
		info.NumWaiting = waiting[info.Name]
	}
	return &response, nil
}

// listConsumers calls fn with a page of the consumers that the caller may read.
func (a *API) listConsumers(ctx context.Context, r *request, limit int, fn func(*stream, *table.NamedGroup) error) (page server.ApiPaged, err error) {
	var asked server.JSApiConsumersRequest
	if err := decode(r.body, &asked, "offset"); err != nil {
		return page, err
	}

	err = a.read(ctx, r.stream, on("topic", r.stream, auth.Read), func(s *stream) (err error) {
		groups := slices.DeleteFunc(s.all.GroupsBoundTo(s.name), func(g table.NamedGroup) bool { return !a.mayRead(ctx, "queue", g.Queue) })
		slices.SortFunc(groups, func(g, h table.NamedGroup) int { return cmp.Compare(g.ConsumerName(s.name), h.ConsumerName(s.name)) })

		groups, page = pageOf(groups, asked.Offset, limit)
		for i := 0; err == nil && i < len(groups); i++ {
			err = fn(s, &groups[i])
		}
		return err
	})
	return page, err
}

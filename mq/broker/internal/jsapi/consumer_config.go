package jsapi

import (
	"cmp"
	"encoding/json"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/mq/api"
	"nekoq/mq/internal/table"
)

const (
	// endless is the max_deliveries of a queue whose consumer has no max_deliver.
	endless = math.MaxInt32
	// maxBackOff is the limit that queues have.
	maxBackOff = 100
)

// consumerRequest is a request to create or update a consumer.
type consumerRequest struct {
	action server.ConsumerAction
	stated server.ConsumerConfig // as it came
	config server.ConsumerConfig // with JetStream's defaults
}

func parseConsumerRequest(r *request) (*consumerRequest, error) {
	var asked struct {
		Stream   string                `json:"stream_name"`
		Config   json.RawMessage       `json:"config"`
		Action   server.ConsumerAction `json:"action"`
		Pedantic bool                  `json:"pedantic"`
	}
	if err := decode(r.body, &asked, consumerRequestFields...); err != nil {
		return nil, err
	}
	q := &consumerRequest{action: asked.Action}
	if err := decode(asked.Config, &q.stated, consumerFields...); err != nil {
		return nil, err
	}

	c := q.stated
	switch {
	case asked.Stream != r.stream:
		return nil, server.NewJSStreamMismatchError()
	case c.Durable == "":
		return nil, unsupported("durable_name", "a consumer is a queue that exists until it is deleted, so give it a durable name")
	case c.Durable != cmp.Or(r.consumer, c.Durable):
		return nil, server.NewJSConsumerDurableNameNotMatchSubjectError()
	case r.rest != "" && len(c.FilterSubjects) > 0:
		return nil, server.NewJSConsumerMultipleFiltersNotAllowedError()
	case r.rest != "" && r.rest != c.FilterSubject:
		return nil, server.NewJSConsumerCreateFilterSubjectMismatchError()
	case asked.Pedantic && needsCorrection(&c):
		return nil, numbered(server.JSPedanticErrF, "pedantic: a limit is negative and not -1, or ack_wait differs from the first backoff")
	}

	c.Name, c.MaxDeliver, c.AckWait = c.Durable, unlimited(c.MaxDeliver), cmp.Or(c.AckWait, server.JsAckWaitDefault)
	c.MaxWaiting = cmp.Or(max(c.MaxWaiting, 0), server.JSWaitQueueDefaultMax)
	c.MaxAckPending = unlimited(cmp.Or(c.MaxAckPending, server.JsDefaultMaxAckPending))
	c.MaxRequestBatch, c.MaxRequestExpires, c.MaxRequestMaxBytes = max(c.MaxRequestBatch, 0), max(c.MaxRequestExpires, 0), max(c.MaxRequestMaxBytes, 0)
	if len(c.BackOff) > 0 {
		c.AckWait = c.BackOff[0]
	}
	if c.OptStartTime != nil {
		c.OptStartTime = new(c.OptStartTime.UTC())
	}

	var err error
	c.Metadata, err = userMetadata(c.Metadata)
	q.config = c
	return q, cmp.Or(err, checkConsumerName(c.Durable), checkDelivery(&c), checkFilters(&c), checkStart(&c))
}

// needsCorrection reports whether JetStream would change a value that the request states.
func needsCorrection(c *server.ConsumerConfig) bool {
	return min(c.MaxDeliver, c.MaxAckPending) < -1 || min(c.MaxWaiting, c.MaxRequestBatch, c.MaxRequestMaxBytes) < 0 || c.MaxRequestExpires < 0 ||
		len(c.BackOff) > 0 && cmp.Or(c.AckWait, server.JsAckWaitDefault) != c.BackOff[0]
}

func checkConsumerName(name string) error {
	queue, group, hasGroup := strings.Cut(name, ":")
	if err := api.CheckName("durable_name", queue); err != nil || !hasGroup {
		return err
	}
	return api.CheckName("durable_name", group)
}

func checkDelivery(c *server.ConsumerConfig) error {
	switch {
	case c.AckPolicy != server.AckExplicit:
		return unsupported("ack_policy", "queue messages are acknowledged individually, so use explicit")
	case slices.ContainsFunc(c.BackOff, func(d time.Duration) bool { return d < 0 }):
		return server.NewJSConsumerBackOffNegativeError()
	case len(c.BackOff) > maxBackOff || slices.Contains(c.BackOff, 0):
		return unsupported("backoff", "specify at most 100 positive durations")
	case c.AckWait < 0:
		return server.NewJSConsumerAckWaitNegativeError()
	case c.MaxDeliver > 0 && len(c.BackOff) > c.MaxDeliver:
		return server.NewJSConsumerMaxDeliverBackoffError()
	case c.MaxRequestExpires > 0 && c.MaxRequestExpires < time.Millisecond:
		return server.NewJSConsumerMaxRequestExpiresTooSmallError()
	case c.Replicas < 0:
		return server.NewJSReplicasCountCannotBeNegativeError()
	}
	return nil
}

func checkStart(c *server.ConsumerConfig) error {
	switch {
	case c.DeliverPolicy == server.DeliverLastPerSubject:
		return unsupported("deliver_policy", "use all, new, last, by_start_sequence or by_start_time")
	case (c.DeliverPolicy == server.DeliverByStartSequence) != (c.OptStartSeq > 0):
		return numbered(server.JSConsumerInvalidPolicyErrF, "opt_start_seq: must be set if and only if deliver_policy is by_start_sequence")
	case (c.DeliverPolicy == server.DeliverByStartTime) != (c.OptStartTime != nil):
		return numbered(server.JSConsumerInvalidPolicyErrF, "opt_start_time: must be set if and only if deliver_policy is by_start_time")
	}
	return nil
}

func checkFilters(c *server.ConsumerConfig) error {
	if c.FilterSubject != "" && len(c.FilterSubjects) > 0 {
		return server.NewJSConsumerDuplicateFilterSubjectsError()
	}
	if slices.Contains(c.FilterSubjects, "") {
		return server.NewJSConsumerEmptyFilterError()
	}
	filters := filtersOf(c)
	if err := checkSubjectList("filter_subjects", filters); err != nil {
		return err
	}

	for i, filter := range filters {
		for k, other := range filters {
			if i != k && server.SubjectMatchesFilter(filter, other) {
				return server.NewJSConsumerOverlappingSubjectFiltersError()
			}
		}
	}
	return nil
}

func filtersOf(c *server.ConsumerConfig) []string {
	if c.FilterSubject != "" {
		return []string{c.FilterSubject}
	}
	return c.FilterSubjects
}

// checkAgainstStream rejects a consumer that its stream does not allow.
func (s *stream) checkAgainstStream(c *server.ConsumerConfig) error {
	switch {
	case s.Log:
		return unsupported("stream_name", "the topic "+s.name+" is an event log, which clients read without a domain")
	case c.Replicas > s.config().Replicas:
		return server.NewJSConsumerReplicasExceedsStreamError()
	}
	return nil
}

// checkConsumerUpdate rejects what an update must not change.
func checkConsumerUpdate(old, c *server.ConsumerConfig) error {
	field := ""
	switch {
	case old.DeliverPolicy != c.DeliverPolicy:
		field = "deliver_policy"
	case old.OptStartSeq != c.OptStartSeq:
		field = "opt_start_seq"
	case encode(old.OptStartTime) != encode(c.OptStartTime):
		field = "opt_start_time"
	case old.MaxWaiting != c.MaxWaiting:
		field = "max_waiting"
	default:
		return nil
	}
	return numbered(server.JSConsumerCreateErrF, "%s: can not be updated", field)
}

// definitionOf returns the Consumer of a group, or nil if no JetStream client of the stream has defined it.
func definitionOf(stream string, g *table.NamedGroup) *table.Consumer {
	if g.Consumer == nil || g.Consumer.Stream != stream {
		return nil
	}
	return g.Consumer
}

// storedConfig returns the configuration that a consumer was last given, or the one that a queue has by itself.
func storedConfig(stream string, g *table.NamedGroup) (c server.ConsumerConfig) {
	if k := definitionOf(stream, g); k != nil {
		_ = json.Unmarshal([]byte(k.Config), &c) // encode made it
		return c
	}
	name := g.ConsumerName(stream)
	return server.ConsumerConfig{Name: name, Durable: name, DeliverPolicy: server.DeliverNew, AckPolicy: server.AckExplicit, MaxWaiting: server.JSWaitQueueDefaultMax}
}

// consumerConfig returns the configuration of a consumer. What its queue and bindings have in fields of
// their own may have been changed over REST.
func (s *stream) consumerConfig(g *table.NamedGroup) server.ConsumerConfig {
	c, k := storedConfig(s.name, g), definitionOf(s.name, g)
	queue, _ := s.all.GetQueue(g.Queue)
	queue = g.Consumer.Tune(queue)

	c.AckWait, c.BackOff, c.MaxDeliver, c.MaxAckPending = duration(queue.HeldFor), nil, int(queue.MaxDeliveries), -1
	for _, wait := range queue.BackOff {
		c.BackOff = append(c.BackOff, duration(wait))
		c.AckWait = c.BackOff[0]
	}
	if queue.MaxDeliveries == endless {
		c.MaxDeliver = -1
	}
	if g.Consumer != nil {
		c.MaxAckPending = unlimited(int(g.Consumer.MaxAckPending))
	}
	if g.Name == table.DefaultGroup || k == nil {
		c.Description = queue.Description
	}

	if k == nil || len(k.Filters) == 0 {
		c.FilterSubject, c.FilterSubjects = "", nil
		if filters := s.all.FiltersOf(s.name, g); len(filters) > 1 {
			c.FilterSubjects = filters
		} else if filters[0] != ">" {
			c.FilterSubject = filters[0]
		}
	}
	return c
}

// consumerAgreesWith reports whether a group that no JetStream client has defined has the values that a request states.
func (s *stream) consumerAgreesWith(g *table.NamedGroup, stated *server.ConsumerConfig) bool {
	patterns := func(filters []string) (out []string) {
		for _, filter := range filters {
			out = append(out, table.PatternOf(s.name, filter))
		}
		slices.Sort(out)
		return slices.Compact(out)
	}

	c, filters := s.consumerConfig(g), filtersOf(stated)
	return agrees(stated.Description, c.Description) && agrees(max(stated.MaxDeliver, 0), c.MaxDeliver) &&
		(len(stated.BackOff) == 0 && agrees(stated.AckWait, c.AckWait) || len(stated.BackOff) > 0 && slices.Equal(stated.BackOff, c.BackOff)) &&
		(len(filters) == 0 || slices.Equal(patterns(filters), patterns(s.all.FiltersOf(s.name, g))))
}

// consumerCommand returns the command that gives a consumer of that queue a configuration, except its start.
//
// A value that the request leaves out has JetStream's default. It is the queue's instead where the
// queue is not the consumer's alone: for a named group, and for a queue that was made in another way.
func (a *API) consumerCommand(s *stream, q *consumerRequest, name string) (*table.SetConsumer, error) {
	c, stated := &q.config, &q.stated
	_, groupName, _ := strings.Cut(c.Durable, ":")
	queue, queueExists := s.all.GetQueue(name)
	group, _ := s.all.GetGroup(name, groupName)
	owns := !queueExists || slices.ContainsFunc(s.all.GroupsOf(name), func(g table.NamedGroup) bool { return g.Consumer != nil && g.Consumer.OwnsQueue })
	alone := owns && groupName == table.DefaultGroup

	set := &table.SetConsumer{Queue: name, Spec: queue.QueueSpec, IfRevision: max(queue.Revision, group.Revision), Consumer: table.Consumer{
		Stream: s.name, Topic: s.Number, Name: c.Durable, Filters: filtersOf(c), OwnsQueue: owns, Config: encode(c),
	}}
	spec, k := &set.Spec, &set.Consumer
	fresh, err := a.store.QueueSpec(&api.SetQueueRequest{Queue: name, QueueSpec: api.QueueSpec{Description: c.Description}})
	if err != nil {
		return nil, err
	}
	if !queueExists {
		*spec = fresh
		spec.HeldFor, spec.MaxDeliveries = millis(server.JsAckWaitDefault), endless
		if s.Stream != nil {
			spec.MaxBytes = 0 // the stream's limits apply
		}
	}

	heldFor, backOff, maxDeliveries := &spec.HeldFor, &spec.BackOff, &spec.MaxDeliveries
	if groupName != table.DefaultGroup {
		heldFor, backOff, maxDeliveries = &k.HeldFor, &k.BackOff, &k.MaxDeliveries
	} else if alone || c.Description != "" {
		spec.Description = c.Description
	}
	if alone || stated.AckWait != 0 || len(stated.BackOff) > 0 {
		*heldFor, *backOff = millis(c.AckWait), nil
		for _, wait := range c.BackOff {
			*backOff = append(*backOff, millis(wait))
		}
	}
	if alone || stated.MaxDeliver != 0 {
		*maxDeliveries = uint64(cmp.Or(max(c.MaxDeliver, 0), endless))
	}
	if owns || stated.MaxAckPending != 0 {
		k.MaxAckPending = uint64(max(c.MaxAckPending, 0))
	}

	hadFilters := group.Consumer != nil && len(group.Consumer.Filters) > 0
	if len(k.Filters) == 0 && (alone || owns && hadFilters || len(s.all.BindingsOf(s.name, name)) == 0) {
		k.Filters = []string{">"}
	}
	return set, nil
}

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
	"nekoq/mq/internal/table/streamtable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/record"
)

const (
	// unlimitedDeliveries is the max_deliveries of a queue whose consumer has no max_deliver.
	unlimitedDeliveries = math.MaxInt32
	// maxBackOff is the maximum length of a queue's backoff list.
	maxBackOff = 100
)

// consumerRequest is a request to create or update a consumer.
type consumerRequest struct {
	action    server.ConsumerAction
	requested server.ConsumerConfig // as the client sent it
	config    server.ConsumerConfig // with JetStream's defaults
}

func parseConsumerRequest(r *request) (*consumerRequest, error) {
	var params struct {
		Stream   string                `json:"stream_name"`
		Config   json.RawMessage       `json:"config"`
		Action   server.ConsumerAction `json:"action"`
		Pedantic bool                  `json:"pedantic"`
	}
	if err := decode(r.body, &params, consumerRequestFields...); err != nil {
		return nil, err
	}
	req := &consumerRequest{action: params.Action}
	if err := decode(params.Config, &req.requested, consumerFields...); err != nil {
		return nil, err
	}

	c := req.requested
	switch {
	case params.Stream != r.stream:
		return nil, server.NewJSStreamMismatchError()
	case c.Durable == "":
		return nil, unsupported("durable_name", "a consumer is a queue that exists until it is deleted, so give it a durable name")
	case c.Durable != cmp.Or(r.consumer, c.Durable):
		return nil, server.NewJSConsumerDurableNameNotMatchSubjectError()
	case r.rest != "" && len(c.FilterSubjects) > 0:
		return nil, server.NewJSConsumerMultipleFiltersNotAllowedError()
	case r.rest != "" && r.rest != c.FilterSubject:
		return nil, server.NewJSConsumerCreateFilterSubjectMismatchError()
	case params.Pedantic && needsCorrection(&c):
		return nil, apiError(server.JSPedanticErrF, "pedantic: a limit is negative and not -1, or ack_wait differs from the first backoff")
	}

	c.Name = c.Durable
	c.MaxDeliver = orUnlimited(c.MaxDeliver)
	c.AckWait = cmp.Or(c.AckWait, server.JsAckWaitDefault)
	c.MaxWaiting = cmp.Or(max(c.MaxWaiting, 0), server.JSWaitQueueDefaultMax)
	c.MaxAckPending = orUnlimited(cmp.Or(c.MaxAckPending, server.JsDefaultMaxAckPending))
	c.MaxRequestBatch = max(c.MaxRequestBatch, 0)
	c.MaxRequestExpires = max(c.MaxRequestExpires, 0)
	c.MaxRequestMaxBytes = max(c.MaxRequestMaxBytes, 0)
	if len(c.BackOff) > 0 {
		c.AckWait = c.BackOff[0]
	}
	if c.OptStartTime != nil {
		c.OptStartTime = new(c.OptStartTime.UTC())
	}

	var err error
	c.Metadata, err = userMetadata(c.Metadata)
	req.config = c
	if err != nil {
		return req, err
	}
	return req, validateConsumer(&c)
}

// validateConsumer checks a configuration that has its defaults.
func validateConsumer(c *server.ConsumerConfig) error {
	if err := checkConsumerName(c.Durable); err != nil {
		return err
	}
	if err := checkDelivery(c); err != nil {
		return err
	}
	if err := checkFilters(c); err != nil {
		return err
	}
	return checkStart(c)
}

// needsCorrection reports whether JetStream would change a value that the request sets, which pedantic mode forbids.
func needsCorrection(c *server.ConsumerConfig) bool {
	isBelowUnlimited := min(c.MaxDeliver, c.MaxAckPending) < -1
	isNegative := min(c.MaxWaiting, c.MaxRequestBatch, c.MaxRequestMaxBytes) < 0 || c.MaxRequestExpires < 0
	contradictsBackOff := len(c.BackOff) > 0 && cmp.Or(c.AckWait, server.JsAckWaitDefault) != c.BackOff[0]
	return isBelowUnlimited || isNegative || contradictsBackOff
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
		return apiError(server.JSConsumerInvalidPolicyErrF, "opt_start_seq: must be set if and only if deliver_policy is by_start_sequence")
	case (c.DeliverPolicy == server.DeliverByStartTime) != (c.OptStartTime != nil):
		return apiError(server.JSConsumerInvalidPolicyErrF, "opt_start_time: must be set if and only if deliver_policy is by_start_time")
	case c.OptStartTime != nil && (c.OptStartTime.Year() < 0 || c.OptStartTime.Year() > 9999): // it would have no JSON form
		return apiError(server.JSConsumerInvalidPolicyErrF, "opt_start_time: must be in the years 0 to 9999 in UTC")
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
		for j, other := range filters {
			if i != j && server.SubjectMatchesFilter(filter, other) {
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

// checkConsumerUpdate rejects changes to immutable fields.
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
	return apiError(server.JSConsumerCreateErrF, "%s: can not be updated", field)
}

// definitionOf returns the Consumer of a group, or nil if no JetStream client of the stream has defined it.
func definitionOf(stream string, g *topology.NamedGroup) *topology.Consumer {
	if g.Consumer == nil || g.Consumer.Stream != stream {
		return nil
	}
	return g.Consumer
}

// storedConfig returns the configuration that a JetStream client last set for a consumer, or a default
// for a group that was created through another API.
func storedConfig(stream string, g *topology.NamedGroup) (c server.ConsumerConfig) {
	if def := definitionOf(stream, g); def != nil {
		_ = json.Unmarshal([]byte(def.Config), &c) // written by encode, so it is valid
		return c
	}
	name := g.ConsumerName(stream)
	return server.ConsumerConfig{
		Name:          name,
		Durable:       name,
		DeliverPolicy: server.DeliverNew,
		AckPolicy:     server.AckExplicit,
		MaxWaiting:    server.JSWaitQueueDefaultMax,
	}
}

// consumerConfig returns the effective configuration of a consumer. The settings of its queue and
// bindings override the stored configuration, because they may have been changed over REST.
func (s *stream) consumerConfig(g *topology.NamedGroup) server.ConsumerConfig {
	c, def := storedConfig(s.name, g), definitionOf(s.name, g)
	queue, _ := s.topology.GetQueue(g.Queue)
	queue = g.Consumer.Tune(queue)

	c.AckWait, c.BackOff, c.MaxDeliver, c.MaxAckPending = record.Duration(queue.HeldFor), nil, int(queue.MaxDeliveries), -1
	for _, wait := range queue.BackOff {
		c.BackOff = append(c.BackOff, record.Duration(wait))
		c.AckWait = c.BackOff[0]
	}
	if queue.MaxDeliveries == unlimitedDeliveries {
		c.MaxDeliver = -1
	}
	if g.Consumer != nil {
		c.MaxAckPending = orUnlimited(int(g.Consumer.MaxAckPending))
	}
	if g.Name == topology.DefaultGroup || def == nil {
		c.Description = queue.Description
	}

	if def == nil || len(def.Filters) == 0 {
		c.FilterSubject, c.FilterSubjects = "", nil
		if filters := s.topology.FiltersOf(s.name, g); len(filters) > 1 {
			c.FilterSubjects = filters
		} else if filters[0] != ">" {
			c.FilterSubject = filters[0]
		}
	}
	return c
}

// consumerAgreesWith reports whether a group that no JetStream client has defined already has the values
// that a request sets.
func (s *stream) consumerAgreesWith(g *topology.NamedGroup, requested *server.ConsumerConfig) bool {
	patterns := func(filters []string) (out []string) {
		for _, filter := range filters {
			out = append(out, topology.PatternOf(s.name, filter))
		}
		slices.Sort(out)
		return slices.Compact(out)
	}

	c := s.consumerConfig(g)
	if !agrees(requested.Description, c.Description) || !agrees(max(requested.MaxDeliver, 0), c.MaxDeliver) {
		return false
	}

	waitsAgree := agrees(requested.AckWait, c.AckWait)
	if len(requested.BackOff) > 0 {
		waitsAgree = slices.Equal(requested.BackOff, c.BackOff)
	}
	if !waitsAgree {
		return false
	}

	filters := filtersOf(requested)
	return len(filters) == 0 || slices.Equal(patterns(filters), patterns(s.topology.FiltersOf(s.name, g)))
}

// consumerCommand returns the command that creates or updates a consumer on the queue name. The caller
// sets the start position.
//
// An omitted value gets JetStream's default if the queue belongs exclusively to the consumer. It keeps
// the queue's value for a named group, and for a queue that was created through another API.
func (a *API) consumerCommand(s *stream, req *consumerRequest, name string) (*streamtable.SetConsumer, error) {
	c, requested := &req.config, &req.requested
	_, groupName, _ := strings.Cut(c.Durable, ":")
	queue, queueExists := s.topology.GetQueue(name)
	group, _ := s.topology.GetGroup(name, groupName)
	ownsQueue := !queueExists || slices.ContainsFunc(s.topology.GroupsOf(name), func(g topology.NamedGroup) bool {
		return g.Consumer != nil && g.Consumer.OwnsQueue
	})
	exclusive := ownsQueue && groupName == topology.DefaultGroup

	cmd := &streamtable.SetConsumer{Queue: name, Spec: queue.QueueSpec, IfRevision: max(queue.Revision, group.Revision), Consumer: topology.Consumer{
		Stream: s.name, Topic: s.Number, Name: c.Durable, Filters: filtersOf(c), OwnsQueue: ownsQueue, Config: encode(c),
	}}
	spec, def := &cmd.Spec, &cmd.Consumer
	defaultSpec, err := a.store.QueueSpec(&api.SetQueueRequest{Queue: name, QueueSpec: api.QueueSpec{Description: c.Description}})
	if err != nil {
		return nil, err
	}
	if !queueExists {
		*spec = defaultSpec
		spec.HeldFor, spec.MaxDeliveries = record.Millis(server.JsAckWaitDefault), unlimitedDeliveries
		if s.Stream != nil {
			spec.MaxBytes = 0 // the stream's limits apply
		}
	}

	ackWait, backOff, maxDeliveries := &spec.HeldFor, &spec.BackOff, &spec.MaxDeliveries
	if groupName != topology.DefaultGroup {
		ackWait, backOff, maxDeliveries = &def.HeldFor, &def.BackOff, &def.MaxDeliveries
	} else if exclusive || c.Description != "" {
		spec.Description = c.Description
	}
	if exclusive || requested.AckWait != 0 || len(requested.BackOff) > 0 {
		*ackWait, *backOff = record.Millis(c.AckWait), nil
		for _, wait := range c.BackOff {
			*backOff = append(*backOff, record.Millis(wait))
		}
	}
	if exclusive || requested.MaxDeliver != 0 {
		*maxDeliveries = uint64(cmp.Or(max(c.MaxDeliver, 0), unlimitedDeliveries))
	}
	if ownsQueue || requested.MaxAckPending != 0 {
		def.MaxAckPending = uint64(max(c.MaxAckPending, 0))
	}

	hadFilters := group.Consumer != nil && len(group.Consumer.Filters) > 0
	setsBindings := exclusive || (ownsQueue && hadFilters)
	if len(def.Filters) == 0 && (setsBindings || len(s.topology.BindingsOf(s.name, name)) == 0) {
		def.Filters = []string{">"}
	}
	return cmd, nil
}

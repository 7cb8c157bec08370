package mq

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"nekoq/mq/api"
	"nekoq/mq/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// Defaults of topics and queues.
const (
	defaultDedupe   = 2 * time.Minute
	defaultMaxBytes = 1 << 30
	defaultAckWait  = 5 * time.Second
)

// SetTopic creates a topic, or gives the one that is at if_revision another definition.
func (s *Service) SetTopic(ctx context.Context, r *api.SetTopicRequest) (*api.Topic, error) {
	spec, err := s.topicSpec(r)
	if err != nil {
		return nil, err
	}
	if err := memory.CheckHeap(); err != nil {
		return nil, err
	}

	set := table.SetTopic{Name: r.Topic, Spec: spec, Change: r.IfRevision != nil, IfRevision: r.IfRevision}
	if spec.Log {
		return s.setLog(ctx, &set)
	}
	return s.submitTopic(ctx, &set)
}

func (s *Service) submitTopic(ctx context.Context, set *table.SetTopic) (*api.Topic, error) {
	stored, _, err := replica.SubmitFor[table.Topic](ctx, s.replica, table.KindSetTopic, set)
	if err != nil {
		return nil, err
	}
	if network, err := s.natsNetwork(); err == nil {
		network.AwaitTopic(ctx, set.Name)
	}
	return shownTopic(set.Name, &stored), nil
}

// newestTopology returns the topology after a linearizable read.
func (s *Service) newestTopology(ctx context.Context) (*table.Topology, error) {
	view, err := s.view(ctx, false)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	return table.ReadTopology(view), nil
}

var levels = map[string]table.Level{"": table.AtLeastOnce, api.AtLeastOnce: table.AtLeastOnce, api.AtMostOnce: table.AtMostOnce, api.ExactlyOnce: table.ExactlyOnce}

func (s *Service) topicSpec(r *api.SetTopicRequest) (spec table.TopicSpec, err error) {
	if err := api.CheckName("topic", r.Topic); err != nil {
		return spec, err
	}
	if isInbox(r.Topic + ".") {
		return spec, errs.Invalid("topic", r.Topic, "another name: _INBOX and _INBOX_ are reserved for replies")
	}
	level, known := levels[r.Level]
	if !known {
		return spec, errs.Invalid("level", r.Level, "at_least_once, at_most_once or exactly_once")
	}
	if r.Kind != "" && r.Kind != "queue" && r.Kind != "log" {
		return spec, errs.Invalid("kind", r.Kind, "queue or log")
	}
	if r.Kind == "log" && level != table.AtLeastOnce {
		return spec, errs.Invalid("level", r.Level, "at_least_once for an event log")
	}
	if r.OrderBy != "" && r.OrderBy != "key" && (!strings.HasPrefix(r.OrderBy, "header:") || len(r.OrderBy) == len("header:")) {
		return spec, errs.Invalid("order_by", r.OrderBy, "key, header:NAME or empty")
	}
	most := s.cfg.Load().MaxMessageBytes
	if r.MaxMessageBytes < 0 || r.MaxMessageBytes > most {
		return spec, errs.Invalid("max_message_bytes", r.MaxMessageBytes, "at most mq.max_message_bytes = "+text(most))
	}
	if r.Alternate != "" {
		if err := api.CheckName("alternate", r.Alternate); err != nil {
			return spec, err
		}
	}
	for _, producer := range r.Producers {
		if err := api.CheckName("producers", producer); err != nil {
			return spec, err
		}
	}
	if err := checkDescription(r.Description); err != nil {
		return spec, err
	}
	if err := refuseNegative(limit{"keep_age", int64(r.KeepAge)}, limit{"keep_bytes", r.KeepBytes}, limit{"keep_messages", r.KeepMessages}); err != nil {
		return spec, err
	}

	window := cmp.Or(time.Duration(r.DedupeWindow), defaultDedupe)
	return table.TopicSpec{
		Level: level, Log: r.Kind == "log", MaxMessageBytes: uint64(cmp.Or(r.MaxMessageBytes, most)), DedupeWindow: millis(max(window, 0)),
		OrderBy: r.OrderBy, Alternate: r.Alternate, KeepAge: millis(time.Duration(r.KeepAge)), KeepBytes: uint64(r.KeepBytes), KeepMessages: uint64(r.KeepMessages),
		Producers: r.Producers, Description: r.Description,
	}, nil
}

func shownTopic(name string, t *table.Topic) *api.Topic {
	kind, window := "queue", operation.Duration(duration(t.DedupeWindow))
	if t.Log {
		kind = "log"
	}
	if window == 0 {
		window = -1
	}
	level := [...]string{table.AtLeastOnce: api.AtLeastOnce, table.AtMostOnce: api.AtMostOnce, table.ExactlyOnce: api.ExactlyOnce}[t.Level]
	return &api.Topic{
		Name: name, Changed: shownChange(&t.Stamp),
		TopicSpec: api.TopicSpec{
			Level: level, Kind: kind, MaxMessageBytes: int64(t.MaxMessageBytes), DedupeWindow: window, OrderBy: t.OrderBy, Alternate: t.Alternate,
			KeepAge: operation.Duration(duration(t.KeepAge)), KeepBytes: int64(t.KeepBytes), KeepMessages: int64(t.KeepMessages), Producers: t.Producers, Description: t.Description,
		},
	}
}

func shownChange(s *table.Stamp) api.Changed {
	return api.Changed{Revision: s.Revision, Updated: s.Updated, Actor: s.Actor}
}

// GetTopic gives a topic with what it keeps.
func (s *Service) GetTopic(ctx context.Context, r *api.GetTopicRequest) (*api.Topic, error) {
	view, err := s.view(ctx, r.Stale)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	stored, ok := table.ReadTopology(view).GetTopic(r.Topic)
	if !ok {
		return nil, notFound("topic", r.Topic)
	}
	return topicOf(view, r.Topic, stored)
}

func topicOf(view *state.View, name string, stored table.Topic) (*api.Topic, error) {
	topic := shownTopic(name, &stored)
	kept, err := table.ReadLog(view, stored.Number)
	if err == nil && kept.Messages > 0 {
		topic.Kept = &api.Kept{Messages: kept.Messages, Bytes: kept.Bytes, First: formatID(kept.First), Last: formatID(table.NewestKept(view, stored.Number))}
	}
	if err != nil {
		return nil, err
	}
	if count := table.ReadCount(view, stored.Number); count.Delayed+count.Prepared > 0 {
		topic.Pending = &api.Pending{Delayed: count.Delayed, Prepared: count.Prepared, Bytes: count.Bytes + count.PreparedBytes}
	}

	missed, err := table.ReadUnrouted(view, stored.Number)
	if missed.Messages > 0 {
		topic.Unrouted = &api.Unrouted{Messages: missed.Messages, Last: moment(missed.Time), Key: missed.Key}
	}
	return topic, err
}

// ListTopics gives a page of topics.
func (s *Service) ListTopics(ctx context.Context, r *api.ListTopicsRequest) (*api.TopicList, error) {
	view, err := s.view(ctx, r.Stale)
	if err != nil {
		return nil, err
	}
	defer view.Release()

	list, sight := &api.TopicList{Topics: []api.Topic{}}, auth.SightOf(ctx, "mq", "topic")
	from := max(r.Prefix, string(r.Cursor()))
	table.ReadTopology(view).AscendTopics(from, func(name string, stored table.Topic) bool {
		if !strings.HasPrefix(name, r.Prefix) {
			return false
		}
		if !sight.Shows(name) {
			return true
		}
		if operation.IsPageFull(&r.Page, list.Topics) {
			list.GoOnAt([]byte(name))
			return false
		}
		var topic *api.Topic
		if topic, err = topicOf(view, name, stored); err == nil {
			list.Topics = append(list.Topics, *topic)
		}
		return err == nil
	})
	return list, err
}

// DeleteTopic deletes a topic with its bindings.
func (s *Service) DeleteTopic(ctx context.Context, r *api.DeleteTopicRequest) (*api.Deleted, error) {
	deletion := &table.Named{Name: r.Topic, IfRevision: r.IfRevision}
	wasLog, err := s.deleteLog(ctx, deletion)
	if err != nil {
		return nil, err
	}

	_, res, err := replica.SubmitFor[table.Topic](ctx, s.replica, table.KindDeleteTopic, deletion)
	if wasLog {
		err = replica.Partial(err, "the messages of event log %q were deleted (delete the topic again)", r.Topic)
	}
	return &api.Deleted{Revision: res.Revision}, err
}

// SetQueue creates a queue, or gives the one that is at if_revision another definition.
func (s *Service) SetQueue(ctx context.Context, r *api.SetQueueRequest) (*api.Queue, error) {
	spec, err := queueSpec(r)
	if err != nil {
		return nil, err
	}
	set := table.SetQueue{Name: r.Queue, Spec: spec, Change: r.IfRevision != nil, IfRevision: r.IfRevision}
	if err := s.submitQueue(ctx, &set); err != nil {
		return nil, err
	}
	return s.GetQueue(ctx, &api.GetQueueRequest{Queue: r.Queue, Stale: true})
}

// submitQueue proposes the command that all nodes know, unless the definition needs the newer one.
func (s *Service) submitQueue(ctx context.Context, set *table.SetQueue) error {
	if set.Spec.QueueOptions == (table.QueueOptions{}) {
		_, _, err := replica.SubmitFor[table.Queue](ctx, s.replica, table.KindSetQueue, set)
		return err
	}

	_, _, err := replica.SubmitFor[table.Queue](ctx, s.replica, table.KindSetQueueV2, &table.SetQueueV2{SetQueue: *set})
	return err
}

func queueSpec(r *api.SetQueueRequest) (spec table.QueueSpec, err error) {
	if err := api.CheckName("queue", r.Queue); err != nil {
		return spec, err
	}
	if r.WhenFull != "" && r.WhenFull != "refuse" && r.WhenFull != "drop_oldest" {
		return spec, errs.Invalid("when_full", r.WhenFull, "refuse or drop_oldest")
	}
	if r.DeadLetters != "" && r.DeadLetters != "keep" && r.DeadLetters != "drop" {
		return spec, errs.Invalid("dead_letters", r.DeadLetters, "keep or drop")
	}
	if err := refuseNegative(limit{"max_messages", r.MaxMessages}, limit{"max_bytes", r.MaxBytes}, limit{"max_deliveries", r.MaxDeliveries},
		limit{"ttl", int64(r.TTL)}, limit{"ack_wait", int64(r.AckWait)}, limit{"dead_max_messages", r.DeadMaxMessages}, limit{"dead_max_bytes", r.DeadMaxBytes}); err != nil {
		return spec, err
	}
	if len(r.BackOff) > 100 {
		return spec, errs.Invalid("back_off", len(r.BackOff), "at most 100 durations")
	}
	if err := checkDescription(r.Description); err != nil {
		return spec, err
	}

	spec = table.QueueSpec{
		MaxMessages: uint64(r.MaxMessages), MaxBytes: uint64(cmp.Or(r.MaxBytes, defaultMaxBytes)), DropOldest: r.WhenFull == "drop_oldest", TTL: millis(time.Duration(r.TTL)),
		HeldFor: millis(cmp.Or(time.Duration(r.AckWait), defaultAckWait)), MaxDeliveries: uint64(cmp.Or(r.MaxDeliveries, table.MaxDeliveries)),
		DropDead: r.DeadLetters == "drop", Description: r.Description,
	}
	spec.DeadMaxMessages, spec.DeadMaxBytes, spec.DeadRetention = uint64(r.DeadMaxMessages), uint64(r.DeadMaxBytes), table.Forever
	if r.DeadRetention >= 0 {
		spec.DeadRetention = millis(time.Duration(r.DeadRetention))
	}
	for _, pause := range r.BackOff {
		if pause <= 0 {
			return spec, errs.Invalid("back_off", pause, "positive durations")
		}
		spec.BackOff = append(spec.BackOff, millis(time.Duration(pause)))
	}
	return spec, nil
}

// GetQueue gives a queue with its groups.
func (s *Service) GetQueue(ctx context.Context, r *api.GetQueueRequest) (*api.Queue, error) {
	view, err := s.view(ctx, r.Stale)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	stored, ok := table.ReadTopology(view).GetQueue(r.Queue)
	if !ok {
		return nil, notFound("queue", r.Queue)
	}
	return queueOf(view, r.Queue, &stored), nil
}

func queueOf(view *state.View, name string, q *table.Queue) *api.Queue {
	queue := &api.Queue{
		Name: name, Groups: []api.Group{}, Changed: shownChange(&q.Stamp),
		QueueSpec: api.QueueSpec{
			MaxMessages: int64(q.MaxMessages), MaxBytes: int64(q.MaxBytes), WhenFull: "refuse", TTL: operation.Duration(duration(q.TTL)), AckWait: operation.Duration(duration(q.HeldFor)),
			MaxDeliveries: int64(q.MaxDeliveries), DeadLetters: "keep", Description: q.Description,
			DeadMaxMessages: int64(q.DeadMaxMessages), DeadMaxBytes: int64(q.DeadMaxBytes), DeadRetention: operation.Duration(-time.Second),
		},
	}

	if q.DropOldest {
		queue.WhenFull = "drop_oldest"
	}
	if q.DropDead {
		queue.DeadLetters = "drop"
	}
	if q.DeadRetention != table.Forever {
		queue.DeadRetention = operation.Duration(duration(q.DeadRetention))
	}
	for _, pause := range q.BackOff {
		queue.BackOff = append(queue.BackOff, operation.Duration(duration(pause)))
	}

	for _, g := range table.ReadTopology(view).GroupsOf(name) {
		group := shownGroup(view, &g)
		group.Queue = ""
		queue.Groups = append(queue.Groups, *group)
	}
	return queue
}

func shownGroup(view *state.View, g *table.NamedGroup) *api.Group {
	count := table.ReadCount(view, g.Number)
	group := &api.Group{
		Queue: g.Queue, Name: g.Name, Paused: g.Paused, Changed: shownChange(&g.Stamp),
		Counts: api.Counts{
			Waiting: count.Messages - count.Held, Held: count.Held, Bytes: count.Bytes, Delayed: count.Delayed, Dead: count.Dead,
			Published: count.Published, Delivered: count.Taken, Acked: count.Acked, Expired: count.Expired, Dropped: count.Dropped,
			Prepared: count.Prepared, PreparedBytes: count.PreparedBytes, DeadBytes: count.DeadBytes, DeadDropped: count.DeadDropped,
		},
	}
	if oldest, ok := table.OldestTime(view, g.Number); ok {
		when := moment(oldest)
		group.Oldest = &when
	}
	return group
}

// ListQueues gives a page of queues.
func (s *Service) ListQueues(ctx context.Context, r *api.ListQueuesRequest) (*api.QueueList, error) {
	view, err := s.view(ctx, r.Stale)
	if err != nil {
		return nil, err
	}
	defer view.Release()

	list, sight := &api.QueueList{Queues: []api.Queue{}}, auth.SightOf(ctx, "mq", "queue")
	table.ReadTopology(view).AscendQueues(max(r.Prefix, string(r.Cursor())), func(name string, stored table.Queue) bool {
		if !strings.HasPrefix(name, r.Prefix) {
			return false
		}
		if !sight.Shows(name) {
			return true
		}
		if operation.IsPageFull(&r.Page, list.Queues) {
			list.GoOnAt([]byte(name))
			return false
		}
		list.Queues = append(list.Queues, *queueOf(view, name, &stored))
		return true
	})
	return list, nil
}

// DeleteQueue deletes a queue with all that it has.
func (s *Service) DeleteQueue(ctx context.Context, r *api.DeleteQueueRequest) (*api.Deleted, error) {
	_, res, err := replica.SubmitFor[table.Queue](ctx, s.replica, table.KindDeleteQueue, &table.Named{Name: r.Queue, IfRevision: r.IfRevision})
	return &api.Deleted{Revision: res.Revision}, err
}

// SetGroup creates a subscribe group, pauses or resumes it.
func (s *Service) SetGroup(ctx context.Context, r *api.SetGroupRequest) (*api.Group, error) {
	if r.Group != table.DefaultGroup {
		if err := api.CheckName("group", r.Group); err != nil {
			return nil, err
		}
	}
	stored, _, err := replica.SubmitFor[table.Group](ctx, s.replica, table.KindSetGroup, &table.SetGroup{Queue: r.Queue, Name: r.Group, Paused: r.Paused})
	if err != nil {
		return nil, err
	}
	view, err := s.view(ctx, true)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	return shownGroup(view, &table.NamedGroup{Queue: r.Queue, Name: r.Group, Group: stored}), nil
}

// DeleteGroup deletes a subscribe group with its messages.
func (s *Service) DeleteGroup(ctx context.Context, r *api.DeleteGroupRequest) (*api.Deleted, error) {
	_, res, err := replica.SubmitFor[table.Group](ctx, s.replica, table.KindDeleteGroup, &table.Named{Name: r.Queue, Group: r.Group})
	return &api.Deleted{Revision: res.Revision}, err
}

// Bind has a queue get messages of a topic.
func (s *Service) Bind(ctx context.Context, r *api.Binding) (*api.Binding, error) {
	b, err := storedBinding(r)
	if err != nil {
		return nil, err
	}
	if slices.Contains(strings.Split(r.Key, "."), "#") {
		return nil, errs.New(errs.InvalidArgument, "key: %q contains RabbitMQ's # wildcard, which is matched literally here; end the key with > to match one or more words, and add a binding without it to match none", r.Key).
			With(errs.Detail{Field: "key", Value: r.Key, Limit: "* for one word and > for all remaining words"})
	}
	if err := memory.CheckHeap(); err != nil {
		return nil, err
	}

	stored, _, err := replica.SubmitFor[table.Binding](ctx, s.replica, table.KindBind, b)
	if err != nil {
		return nil, err
	}
	return shownBinding(&stored), nil
}

// Unbind takes a binding away.
func (s *Service) Unbind(ctx context.Context, r *api.UnbindRequest) (*api.Deleted, error) {
	b, err := storedBinding(&r.Binding)
	if err != nil {
		return nil, err
	}
	_, res, err := replica.SubmitFor[table.Binding](ctx, s.replica, table.KindUnbind, b)
	return &api.Deleted{Revision: res.Revision}, err
}

func storedBinding(r *api.Binding) (*table.Binding, error) {
	if r.Match != "" && r.Match != "all" && r.Match != "any" {
		return nil, errs.Invalid("match", r.Match, "all or any")
	}
	words := strings.Split(r.Key, ".")
	for i, word := range words {
		if r.Key != "" && word == "" || len(word) > 1 && strings.ContainsAny(word, "*>") || word == ">" && i < len(words)-1 {
			return nil, errs.Invalid("key", r.Key, "dot-separated words, with * for one word and > for all remaining words")
		}
	}
	if len(r.Key) > maxKeyBytes {
		return nil, errs.Invalid("key", r.Key, "up to "+text(maxKeyBytes)+" bytes")
	}
	return &table.Binding{Topic: r.Topic, Queue: r.Queue, Pattern: r.Key, Headers: r.Headers, AnyHeader: r.Match == "any" && len(r.Headers) > 0}, nil
}

func shownBinding(b *table.Binding) *api.Binding {
	shown := &api.Binding{Topic: b.Topic, Queue: b.Queue, Key: b.Pattern, Headers: b.Headers, Changed: shownChange(&b.Stamp)}
	if b.AnyHeader {
		shown.Match = "any"
	}
	return shown
}

// ListBindings gives the bindings of a topic, a queue, both or all.
func (s *Service) ListBindings(ctx context.Context, r *api.ListBindingsRequest) (*api.BindingList, error) {
	view, err := s.view(ctx, r.Stale)
	if err != nil {
		return nil, err
	}
	defer view.Release()

	list, sight := &api.BindingList{Bindings: []api.Binding{}}, auth.SightOf(ctx, "mq", "topic")
	for _, b := range selectBindings(table.ReadTopology(view), r.Topic, r.Queue) {
		if sight.Shows(b.Topic) {
			list.Bindings = append(list.Bindings, *shownBinding(&b))
		}
	}
	slices.SortFunc(list.Bindings, func(a, b api.Binding) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Queue, b.Queue), cmp.Compare(a.Key, b.Key), cmp.Compare(a.Revision, b.Revision))
	})
	return list, nil
}

// selectBindings returns the bindings between a topic and a queue. An empty name stands for all.
func selectBindings(all *table.Topology, topic, queue string) (bindings []table.Binding) {
	switch {
	case queue == "":
		return all.Bindings(topic)
	case topic != "":
		return all.BindingsOf(topic, queue)
	}

	for b := range all.BindingsOfQueue(queue) {
		bindings = append(bindings, *b)
	}
	return bindings
}

// limit is a number or a time that a user sets.
type limit struct {
	field string
	value int64
}

func refuseNegative(limits ...limit) error {
	for _, l := range limits {
		if l.value < 0 {
			return errs.Invalid(l.field, "a negative value", "0 or more")
		}
	}
	return nil
}

func checkDescription(d string) error {
	if len(d) > 256 || !utf8.ValidString(d) {
		return errs.Invalid("description", d, "at most 256 bytes of UTF-8")
	}
	return nil
}

func notFound(kind, name string) error {
	return errs.New(errs.NotFound, "%s %q not found", kind, name).With(errs.Detail{Field: kind, Value: name})
}

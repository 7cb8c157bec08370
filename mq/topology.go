package mq

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"nekoq/internal/vhost"
	"nekoq/mq/api"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/fielddiff"
	"nekoq/services/memory"
	"nekoq/services/operation"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/wire"
)

// Defaults of topics and queues.
const (
	defaultDedupeWindow = topology.DefaultDedupeWindow * time.Millisecond
	defaultMaxBytes     = 1 << 30
	defaultAckWait      = 5 * time.Second
)

// SetTopic creates a topic, or updates it if req.IfRevision matches.
func (s *Service) SetTopic(ctx context.Context, req *api.SetTopicRequest) (*api.Topic, error) {
	spec, err := s.topicSpec(req)
	if err != nil {
		return nil, err
	}
	if err := s.checkApplicable(req); err != nil {
		return nil, err
	}
	if err := memory.CheckHeap(); err != nil {
		return nil, err
	}

	set := topology.SetTopic{Name: req.Topic, Spec: spec, Change: req.IfRevision != nil, IfRevision: req.IfRevision}
	if spec.Log {
		return s.logs.set(ctx, &set)
	}
	return s.submitTopic(ctx, &set)
}

func (s *Service) submitTopic(ctx context.Context, set *topology.SetTopic) (*api.Topic, error) {
	res, _, err := replica.SubmitChecked(ctx, s.replica, s.checkerOfTopic(set), topology.KindSetTopic, record.Encode(set))
	if err != nil {
		return nil, err
	}
	stored, err := record.Decode[topology.Topic](res.Data)
	if err != nil {
		return nil, err
	}
	if network, err := s.nats.get(); err == nil {
		network.AwaitTopic(ctx, set.Name)
	}

	topic := toAPITopic(set.Name, &stored)
	topic.AwaitsBinding = s.topology().AwaitsBinding(&stored)
	return topic, nil
}

// checkerOfTopic returns nil unless an update gives a topic an alternate where it had none.
func (s *Service) checkerOfTopic(set *topology.SetTopic) replica.Checker {
	if s.alternateChecker == nil || set.Spec.Alternate == "" {
		return nil
	}
	if current, exists := s.topology().GetTopic(set.Name); !exists || current.Alternate != "" {
		return nil
	}
	return s.alternateChecker(set.Name)
}

var levelNames = []string{topology.AtLeastOnce: api.AtLeastOnce, topology.AtMostOnce: api.AtMostOnce, topology.ExactlyOnce: api.ExactlyOnce}

// topicSpec validates a topic's definition and fills in the defaults.
func (s *Service) topicSpec(req *api.SetTopicRequest) (spec topology.TopicSpec, err error) {
	if err := checkTopicName(req); err != nil {
		return spec, err
	}
	level := slices.Index(levelNames, cmp.Or(req.Level, api.AtLeastOnce))
	if level < 0 {
		return spec, errs.Invalid("level", req.Level, "at_least_once, at_most_once or exactly_once")
	}
	if req.Kind != "" && req.Kind != "queue" && req.Kind != "log" {
		return spec, errs.Invalid("kind", req.Kind, "queue or log")
	}
	if req.Kind == "log" && topology.Level(level) != topology.AtLeastOnce {
		return spec, errs.Invalid("level", req.Level, "at_least_once for an event log")
	}
	if req.OrderBy != "" && req.OrderBy != "key" && (!strings.HasPrefix(req.OrderBy, "header:") || len(req.OrderBy) == len("header:")) {
		return spec, errs.Invalid("order_by", req.OrderBy, "key, header:NAME or empty")
	}
	maxBytes := s.cfg.Load().MaxMessageBytes
	if req.MaxMessageBytes < 0 || req.MaxMessageBytes > maxBytes {
		return spec, errs.Invalid("max_message_bytes", req.MaxMessageBytes, "at most mq.max_message_bytes = "+itoa(maxBytes))
	}
	if req.Alternate != "" {
		if err := api.CheckResourceName("alternate", req.Alternate); err != nil {
			return spec, err
		}
	}
	for _, producer := range req.Producers {
		if err := api.CheckName("producers", producer); err != nil {
			return spec, err
		}
	}
	if err := checkDescription(req.Description); err != nil {
		return spec, err
	}
	if err := checkRetention(&req.TopicSpec); err != nil {
		return spec, err
	}

	if current, _ := s.topology().GetTopic(req.Topic); current.Exchange != nil {
		maxBytes = 0 // an exchange follows the setting
	}
	window := cmp.Or(time.Duration(req.DedupeWindow), defaultDedupeWindow)
	return topology.TopicSpec{
		Level: topology.Level(level), Log: req.Kind == "log",
		MaxMessageBytes: uint64(cmp.Or(req.MaxMessageBytes, maxBytes)), DedupeWindow: record.Millis(max(window, 0)),
		OrderBy: req.OrderBy, Alternate: req.Alternate, KeepAge: record.Millis(time.Duration(req.KeepAge)),
		KeepBytes: uint64(req.KeepBytes), KeepMessages: uint64(req.KeepMessages),
		Producers: req.Producers, Description: req.Description,
	}, nil
}

func checkRetention(spec *api.TopicSpec) error {
	if err := checkNonNegative("keep_age", spec.KeepAge); err != nil {
		return err
	}
	if err := checkNonNegative("keep_bytes", spec.KeepBytes); err != nil {
		return err
	}
	return checkNonNegative("keep_messages", spec.KeepMessages)
}

// checkApplicable rejects options that would have no effect, unless the topic has such options already.
func (s *Service) checkApplicable(req *api.SetTopicRequest) error {
	ignoredBy := func(spec api.TopicSpec) []fielddiff.FieldChange { return fielddiff.Compare(spec, EffectiveSpec(spec)) }
	current, _ := s.topology().GetTopic(req.Topic)
	if ignored := ignoredBy(req.TopicSpec); len(ignored) > 0 && len(ignoredBy(toAPITopic(req.Topic, &current).TopicSpec)) == 0 {
		return errs.New(errs.InvalidArgument, "%s would have no effect on topic %q; leave it out, or use the kind queue and the level at_least_once",
			ignored[0].Path, req.Topic).With(errs.Detail{Field: ignored[0].Path})
	}
	return nil
}

// EffectiveSpec returns spec without the options that have no effect on its kind and level.
func EffectiveSpec(spec api.TopicSpec) api.TopicSpec {
	if spec.Level == api.AtMostOnce {
		spec.Alternate, spec.OrderBy, spec.KeepAge, spec.KeepBytes, spec.KeepMessages = "", "", 0, 0, 0
	} else if spec.Kind == "log" {
		spec.Alternate, spec.DedupeWindow = "", max(spec.DedupeWindow, 0) // JetStream always deduplicates
	}
	return spec
}

func toAPITopic(name string, t *topology.Topic) *api.Topic {
	kind, window := "queue", operation.Duration(record.Duration(t.DedupeWindow))
	if t.Log {
		kind = "log"
	}
	window = cmp.Or(window, -1)
	return &api.Topic{
		Name: name, Changed: toAPIChanged(&t.Stamp), Exchange: toAPIExchange(t.Exchange, t.Policy.Name),
		TopicSpec: api.TopicSpec{
			Level: levelNames[t.Level], Kind: kind, MaxMessageBytes: int64(t.MaxMessageBytes), DedupeWindow: window, OrderBy: t.OrderBy, Alternate: t.Alternate,
			KeepAge: operation.Duration(record.Duration(t.KeepAge)), KeepBytes: int64(t.KeepBytes),
			KeepMessages: int64(t.KeepMessages), Producers: t.Producers, Description: t.Description,
		},
	}
}

func toAPIChanged(s *topology.Stamp) api.Changed {
	return api.Changed{Revision: s.Revision, Updated: s.Updated, Actor: s.Actor}
}

// GetTopic returns a topic with the statistics of its retained, pending and unrouted messages.
func (s *Service) GetTopic(ctx context.Context, req *api.GetTopicRequest) (*api.Topic, error) {
	view, err := s.view(ctx, req.Stale)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	stored, ok := topology.Read(view).GetTopic(req.Topic)
	if !ok {
		return nil, topology.NotFound("topic", req.Topic)
	}
	return describeTopic(view, req.Topic, stored)
}

func describeTopic(view *state.View, name string, stored topology.Topic) (*api.Topic, error) {
	topic := toAPITopic(name, &stored)
	topic.AwaitsBinding = topology.Read(view).AwaitsBinding(&stored)

	kept, err := queuetable.ReadLog(view, stored.Number)
	if err == nil && kept.Messages > 0 {
		topic.Kept = &api.Kept{
			Messages: kept.Messages,
			Bytes:    kept.Bytes,
			First:    formatID(kept.First),
			Last:     formatID(queuetable.NewestKept(view, stored.Number)),
		}
	}
	if err != nil {
		return nil, err
	}
	if count := queuetable.ReadCount(view, stored.Number); count.Delayed+count.Prepared > 0 {
		topic.Pending = &api.Pending{Delayed: count.Delayed, Prepared: count.Prepared, Bytes: count.Bytes + count.PreparedBytes}
	}

	unrouted, err := queuetable.ReadUnrouted(view, stored.Number)
	if unrouted.Messages > 0 {
		topic.Unrouted = &api.Unrouted{Messages: unrouted.Messages, Last: fromUnixMillis(unrouted.Time), Key: unrouted.Key}
	}
	return topic, err
}

// ListTopics returns a page of topics.
func (s *Service) ListTopics(ctx context.Context, req *api.ListTopicsRequest) (*api.TopicList, error) {
	view, err := s.viewOfHost(ctx, cmp.Or(req.VirtualHost, vhost.Of(req.Prefix)), req.Stale)
	if err != nil {
		return nil, err
	}
	defer view.Release()

	list, visible := &api.TopicList{Topics: []api.Topic{}}, auth.SightOf(ctx, "mq", "topic")
	prefix := vhost.Prefix(req.VirtualHost) + req.Prefix
	topology.Read(view).AscendTopics(max(prefix, string(req.Cursor())), func(name string, stored topology.Topic) bool {
		if !strings.HasPrefix(name, prefix) {
			return false
		}
		if !vhost.Same(name, prefix) || !visible.Shows(name) {
			return true
		}
		if operation.IsPageFull(&req.Page, list.Topics) {
			list.GoOnAt([]byte(name))
			return false
		}
		var topic *api.Topic
		if topic, err = describeTopic(view, name, stored); err == nil {
			list.Topics = append(list.Topics, *topic)
		}
		return err == nil
	})
	return list, err
}

// DeleteTopic deletes a topic with its bindings.
func (s *Service) DeleteTopic(ctx context.Context, req *api.DeleteTopicRequest) (*api.Deleted, error) {
	deletion := &topology.Named{Name: req.Topic, IfRevision: req.IfRevision}
	wasLog, err := s.logs.delete(ctx, deletion)
	if err != nil {
		return nil, err
	}

	_, res, err := replica.SubmitFor[topology.Topic](ctx, s.replica, topology.KindDeleteTopic, deletion)
	if wasLog {
		err = replica.Partial(err, "the messages of event log %q were deleted (delete the topic again)", req.Topic)
	}
	return &api.Deleted{Revision: res.Revision}, err
}

// SetQueue creates a queue, or updates it if req.IfRevision matches.
func (s *Service) SetQueue(ctx context.Context, req *api.SetQueueRequest) (*api.Queue, error) {
	spec, err := queueSpec(req)
	if err != nil {
		return nil, err
	}
	limits, err := deliveryLimits(&req.QueueSpec)
	if err != nil {
		return nil, err
	}

	if req.IfRevision != nil && *req.IfRevision != 0 {
		if err := wire.RequireSupportedClient(ctx, "update a queue"); err != nil {
			return nil, err
		}
		if err := s.applyAMQPDefaults(ctx, req, &spec); err != nil {
			return nil, err
		}
	}

	set := topology.SetQueue{Name: req.Queue, Spec: spec, Change: req.IfRevision != nil, IfRevision: req.IfRevision}
	payload := &topology.SetQueueV2{SetQueue: set, Limits: limits, DedupeWindow: toStoredDedupeWindow(req.DedupeWindow)}
	if _, _, err := replica.SubmitFor[topology.Queue](ctx, s.replica, topology.KindSetQueueV2, payload); err != nil {
		return nil, err
	}
	return s.GetQueue(ctx, &api.GetQueueRequest{Queue: req.Queue, Stale: true})
}

// queueSpec validates a queue's definition and fills in the defaults.
func queueSpec(req *api.SetQueueRequest) (spec topology.QueueSpec, err error) {
	if err := api.CheckResourceName("queue", req.Queue); err != nil {
		return spec, err
	}
	if req.WhenFull != "" && req.WhenFull != "refuse" && req.WhenFull != "drop_oldest" {
		return spec, errs.Invalid("when_full", req.WhenFull, "refuse or drop_oldest")
	}
	if req.DeadLetters != "" && req.DeadLetters != "keep" && req.DeadLetters != "drop" {
		return spec, errs.Invalid("dead_letters", req.DeadLetters, "keep or drop")
	}
	if err := checkQueueLimits(&req.QueueSpec); err != nil {
		return spec, err
	}
	if len(req.BackOff) > 100 {
		return spec, errs.Invalid("back_off", len(req.BackOff), "at most 100 durations")
	}
	if err := checkDescription(req.Description); err != nil {
		return spec, err
	}

	spec = topology.QueueSpec{
		MaxMessages: uint64(req.MaxMessages), MaxBytes: uint64(cmp.Or(req.MaxBytes, defaultMaxBytes)),
		DropOldest: req.WhenFull == "drop_oldest", TTL: record.Millis(time.Duration(req.TTL)),
		HeldFor:       record.Millis(cmp.Or(time.Duration(req.AckWait), defaultAckWait)),
		MaxDeliveries: uint64(cmp.Or(req.MaxDeliveries, queuetable.MaxDeliveries)),
		DropDead:      req.DeadLetters == "drop", Description: req.Description,
	}
	spec.QueueOptions = deadLimitsOf(&req.QueueSpec)
	for _, pause := range req.BackOff {
		if pause <= 0 {
			return spec, errs.Invalid("back_off", pause, "positive durations")
		}
		spec.BackOff = append(spec.BackOff, record.Millis(time.Duration(pause)))
	}
	return spec, nil
}

func deadLimitsOf(spec *api.QueueSpec) topology.QueueOptions {
	limits := topology.QueueOptions{
		DeadMaxMessages: uint64(spec.DeadMaxMessages),
		DeadMaxBytes:    uint64(spec.DeadMaxBytes),
		DeadRetention:   queuetable.Forever,
	}
	if spec.DeadRetention >= 0 {
		limits.DeadRetention = record.Millis(time.Duration(spec.DeadRetention))
	}
	return limits
}

func checkQueueLimits(spec *api.QueueSpec) error {
	if err := checkNonNegative("max_messages", spec.MaxMessages); err != nil {
		return err
	}
	if err := checkNonNegative("max_bytes", spec.MaxBytes); err != nil {
		return err
	}
	if err := checkNonNegative("max_deliveries", spec.MaxDeliveries); err != nil {
		return err
	}
	if err := checkNonNegative("ttl", spec.TTL); err != nil {
		return err
	}
	if err := checkNonNegative("ack_wait", spec.AckWait); err != nil {
		return err
	}
	if err := checkNonNegative("dead_max_messages", spec.DeadMaxMessages); err != nil {
		return err
	}
	return checkNonNegative("dead_max_bytes", spec.DeadMaxBytes)
}

func (s *Service) readQueue(ctx context.Context, req *api.GetQueueRequest) (*api.Queue, error) {
	view, err := s.view(ctx, req.Stale)
	if err != nil {
		return nil, err
	}
	defer view.Release()
	stored, ok := topology.Read(view).GetQueue(req.Queue)
	if !ok {
		return nil, topology.NotFound("queue", req.Queue)
	}
	return describeQueue(view, req.Queue, &stored, s.clock.Now()), nil
}

func describeQueue(view *state.View, name string, q *topology.Queue, now time.Time) *api.Queue {
	queue := &api.Queue{
		Name: name, Groups: []api.Group{}, Changed: toAPIChanged(&q.Stamp), AMQP: toAPIAMQPQueue(q), Paused: q.Paused,
		QueueSpec: api.QueueSpec{
			MaxMessages: int64(q.MaxMessages), MaxBytes: int64(q.MaxBytes), WhenFull: "refuse",
			TTL: operation.Duration(record.Duration(q.TTL)), AckWait: operation.Duration(record.Duration(q.HeldFor)),
			MaxDeliveries: int64(q.MaxDeliveries), DeadLetters: "keep", Description: q.Description,
			DeadMaxMessages: int64(q.DeadMaxMessages), DeadMaxBytes: int64(q.DeadMaxBytes), DeadRetention: operation.Duration(-time.Second),
			Rate: int64(q.Limits.Rate), MaxUnacked: int64(q.Limits.MaxUnacked), DedupeWindow: toAPIDedupeWindow(q.DedupeWindow),
		},
	}

	if q.HasDefaultLimit(view) {
		queue.MaxDeliveries = topology.QuorumDeliveries
	}
	if q.DropOldest {
		queue.WhenFull = "drop_oldest"
	}
	if q.DropDead {
		queue.DeadLetters = "drop"
	}
	if q.DeadRetention != queuetable.Forever {
		queue.DeadRetention = operation.Duration(record.Duration(q.DeadRetention))
	}
	for _, pause := range q.BackOff {
		queue.BackOff = append(queue.BackOff, operation.Duration(record.Duration(pause)))
	}

	for _, g := range topology.Read(view).GroupsOf(name) {
		group := describeGroup(view, &g, now)
		group.Queue = ""
		queue.Groups = append(queue.Groups, *group)
	}
	return queue
}

func describeGroup(view *state.View, g *topology.NamedGroup, now time.Time) *api.Group {
	count := queuetable.StoredCount(view, g.Number)
	states := queuetable.CountStates(view, g.Number)
	group := &api.Group{
		Queue: g.Queue, Name: g.Name, Paused: g.Paused, Changed: toAPIChanged(&g.Stamp),
		WaitReason: waitReasonOf(view, g.Number, now),
		Counts: api.Counts{
			Ready: states.Ready, Running: states.Running, Retrying: states.Retrying, Blocked: states.Blocked,
			Waiting: states.Ready + states.Blocked, Held: states.Running + states.Retrying, Bytes: count.Bytes, Delayed: count.Delayed, Dead: count.Dead,
			Published: count.Published, Delivered: count.Taken, Acked: count.Acked, Expired: count.Expired, Dropped: count.Dropped,
			Prepared: count.Prepared, PreparedBytes: count.PreparedBytes, DeadBytes: count.DeadBytes, DeadDropped: count.DeadDropped, Forwarded: count.Forwarded,
			RetriedBytes: count.RetriedBytes,
		},
	}
	if oldest, ok := queuetable.OldestTime(view, g.Number); ok {
		group.Oldest = new(fromUnixMillis(oldest))
	}
	if due, ok := queuetable.OldestDue(view, g.Number); ok {
		group.OldestDue = new(fromUnixMillis(due))
	}
	group.Drops = describeDrops(&count.Drops)

	queue, _ := topology.Read(view).GetQueue(g.Queue)
	group.KeepsDeadLetters = queuetable.KeepsDeadLetters(view, &queue, &g.Group)
	return group
}

// describeDrops returns nil if the group has dropped nothing.
func describeDrops(drops *queuetable.Drops) *api.Drops {
	if *drops == (queuetable.Drops{}) {
		return nil
	}

	byReason := map[string]uint64{}
	for reason := range queuetable.DropReasonCount {
		if dropped := drops.ByReason[reason]; dropped > 0 {
			byReason[reason.String()] = dropped
		}
	}
	return &api.Drops{ByReason: byReason, LastReason: drops.LastReason.String(), Last: fromUnixMillis(drops.LastTime)}
}

func (s *Service) readQueues(ctx context.Context, req *api.ListQueuesRequest) (*api.QueueList, error) {
	view, err := s.viewOfHost(ctx, cmp.Or(req.VirtualHost, vhost.Of(req.Prefix)), req.Stale)
	if err != nil {
		return nil, err
	}
	defer view.Release()

	list, visible := &api.QueueList{Queues: []api.Queue{}}, auth.SightOf(ctx, "mq", "queue")
	prefix := vhost.Prefix(req.VirtualHost) + req.Prefix
	topology.Read(view).AscendQueues(max(prefix, string(req.Cursor())), func(name string, stored topology.Queue) bool {
		if !strings.HasPrefix(name, prefix) {
			return false
		}
		if !vhost.Same(name, prefix) || !visible.Shows(name) {
			return true
		}
		if operation.IsPageFull(&req.Page, list.Queues) {
			list.GoOnAt([]byte(name))
			return false
		}
		list.Queues = append(list.Queues, *describeQueue(view, name, &stored, s.clock.Now()))
		return true
	})
	return list, nil
}

// DeleteQueue deletes a queue with its consumer groups, bindings, webhooks and messages.
func (s *Service) DeleteQueue(ctx context.Context, req *api.DeleteQueueRequest) (*api.Deleted, error) {
	_, res, err := replica.SubmitFor[topology.Queue](ctx, s.replica,
		topology.KindDeleteQueue, &topology.Named{Name: req.Queue, IfRevision: req.IfRevision})
	return &api.Deleted{Revision: res.Revision}, err
}

// SetGroup creates a consumer group, or pauses or resumes one that exists. With req.New, it can create a paused one.
func (s *Service) SetGroup(ctx context.Context, req *api.SetGroupRequest) (*api.Group, error) {
	if req.Group != topology.DefaultGroup {
		if err := api.CheckName("group", req.Group); err != nil {
			return nil, err
		}
	}
	if req.Paused != nil && !req.New {
		if err := s.requireGroup(ctx, req.Queue, req.Group); err != nil {
			return nil, err
		}
	}

	keepDefault, err := s.consumers.keepsDefaultGroup(ctx, req.Queue, req.Group)
	if err != nil {
		return nil, err
	}
	set := &topology.SetGroup{Queue: req.Queue, Name: req.Group, Paused: req.Paused}
	if keepDefault {
		set.Spared = []string{topology.DefaultGroup}
	}

	to := replica.CreateOnly(s.replica, req.New, topology.GroupRow(topology.Groups, "consumer group", req.Queue, req.Group))
	stored, _, err := replica.SubmitFor[topology.Group](ctx, to, topology.KindSetGroup, set)
	if err != nil {
		return nil, err
	}
	return replica.Read(ctx, s.replica, replica.Stale, func(view *state.View) *api.Group {
		return describeGroup(view, &topology.NamedGroup{Queue: req.Queue, Name: req.Group, Group: stored}, s.clock.Now())
	})
}

// requireGroup keeps a pause with a mistyped name from creating a group, which would replace the default one.
func (s *Service) requireGroup(ctx context.Context, queue, group string) error {
	topo, err := s.linearizableTopology(ctx)
	if err != nil {
		return err
	}

	if _, exists := topo.GetQueue(queue); !exists {
		return topology.NotFound("queue", queue)
	}
	if _, exists := topo.GetGroup(queue, group); exists {
		return nil
	}

	advice := "create it first, or pause or resume the whole queue"
	if _, hasDefault := topo.GetGroup(queue, topology.DefaultGroup); hasDefault {
		advice = `for the default group, pass the empty name "", or pause or resume the whole queue`
	}
	return errs.New(errs.NotFound, "consumer group %q of queue %q not found; %s", group, queue, advice).
		With(errs.Detail{Field: "group", Value: group})
}

// DeleteGroup deletes a consumer group with its messages.
func (s *Service) DeleteGroup(ctx context.Context, req *api.DeleteGroupRequest) (*api.Deleted, error) {
	if req.Group == topology.DefaultGroup {
		if err := s.requireNamedGroup(ctx, req.Queue); err != nil {
			return nil, err
		}
	}

	_, res, err := replica.SubmitFor[topology.Group](ctx, s.replica, topology.KindDeleteGroup, &topology.Named{Name: req.Queue, Group: req.Group})
	return &api.Deleted{Revision: res.Revision}, err
}

// requireNamedGroup keeps an empty name, as from an unset variable, from deleting the only group of a queue.
// That group would be created again at once, without its messages and dead letters.
func (s *Service) requireNamedGroup(ctx context.Context, queue string) error {
	topo, err := s.linearizableTopology(ctx)
	if err != nil {
		return err
	}

	if groups := topo.GroupsOf(queue); len(groups) != 1 || groups[0].Name != topology.DefaultGroup {
		return nil
	}
	return errs.New(errs.Conflict,
		"group: the empty name means the default group, which is the only one of queue %q; to delete its messages, use nekoq mq purge", queue).
		With(errs.Detail{Field: "group"})
}

func checkNonNegative[N ~int64](field string, value N) error {
	if value < 0 {
		return errs.Invalid(field, value, "0 or more")
	}
	return nil
}

func checkDescription(d string) error {
	if len(d) > 256 || !utf8.ValidString(d) {
		return errs.Invalid("description", d, "at most 256 bytes of UTF-8")
	}
	return nil
}

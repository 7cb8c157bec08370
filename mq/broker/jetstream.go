package broker

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/mq/api"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// The JetStream API of the domain mq: a stream is a topic, a consumer is a queue that is bound
// to it, or a group of that queue. What JetStream has and queues don't is refused by name.

// reply is the form of every answer. Its members depend on the request.
type reply struct {
	Type  string    `json:"type"`
	Error *apiError `json:"error,omitempty"`
}

type page struct {
	Total  int `json:"total"`
	Offset int `json:"offset"`
	Limit  int `json:"limit"`
}

const (
	apiType  = "io.nats.jetstream.api.v1."
	pageSize = 256
)

// answerAPI carries out one call. what is its subject behind apiPrefix, word by word.
func (b *bridge) answerAPI(ctx context.Context, m *nats.Msg, what []string) {
	at := func(i int) string {
		if i < len(what) {
			return what[i]
		}
		return ""
	}

	switch kind, verb := at(0), at(1); {
	case kind == "INFO":
		b.answerAccount(m)
	case kind == "STREAM" && verb == "NAMES", kind == "STREAM" && verb == "LIST":
		b.listStreams(ctx, m, verb == "NAMES")
	case kind == "STREAM" && verb == "INFO":
		b.answerStream(ctx, m, "stream_info_response", at(2), b.demand(ctx, auth.Read, "topic", at(2)))
	case kind == "STREAM" && (verb == "CREATE" || verb == "UPDATE"):
		b.answerStream(ctx, m, "stream_"+strings.ToLower(verb)+"_response", at(2), b.setStream(ctx, m.Data, at(2), verb == "UPDATE"))
	case kind == "STREAM" && verb == "DELETE":
		_, err := b.changes.deleteTopic(ctx, &api.DeleteTopicRequest{Topic: at(2)})
		b.answerDone(m, "stream_delete_response", err, numberNoStream)
	case kind == "CONSUMER" && (verb == "NAMES" || verb == "LIST"):
		b.listConsumers(ctx, m, at(2), verb == "NAMES")
	case kind == "CONSUMER" && verb == "INFO":
		queue, _, _ := strings.Cut(at(3), ":")
		b.answerConsumer(ctx, m, "consumer_info_response", at(2), at(3), b.demand(ctx, auth.Read, "queue", queue))
	case kind == "CONSUMER" && verb == "CREATE":
		b.createConsumer(ctx, m, at(2), at(3))
	case kind == "CONSUMER" && verb == "DURABLE" && at(2) == "CREATE":
		b.createConsumer(ctx, m, at(3), at(4))
	case kind == "CONSUMER" && verb == "DELETE":
		b.answerDone(m, "consumer_delete_response", b.deleteConsumer(ctx, at(3)), numberNoConsumer)
	default:
		b.answer(m, reply{apiType + "error", &apiError{400, numberBad, "queues have no " + kind + "." + verb + ": use the REST API or the command line for it, or a stream of your own outside the domain " + Domain}})
	}
}

const apiTimeout = 10 * time.Second

// The numbers of errors by which client libraries know them.
const (
	numberBad           = 10003
	numberNoConsumer    = 10014
	numberStreamInUse   = 10058
	numberNoStream      = 10059
	numberConsumerInUse = 10148
)

// numbered is errorOf with the number for what is not there.
func numbered(err error, missing int) *apiError {
	if err == nil {
		return nil
	}
	e := errorOf(err)
	switch {
	case errs.Has(err, errs.NotFound):
		e.Number = missing
	case errs.Has(err, errs.AlreadyExists) && missing == numberNoStream:
		e.Number = numberStreamInUse
	case errs.Has(err, errs.AlreadyExists):
		e.Number = numberConsumerInUse
	}
	return e
}

func (b *bridge) answerDone(m *nats.Msg, kind string, err error, missing int) {
	b.answer(m, struct {
		reply
		Success bool `json:"success"`
	}{reply{apiType + kind, numbered(err, missing)}, err == nil})
}

func (b *bridge) answerAccount(m *nats.Msg) {
	names := b.service.Names()
	b.answer(m, struct {
		reply
		jetstream.AccountInfo
	}{reply{Type: apiType + "account_info_response"}, jetstream.AccountInfo{
		Domain: Domain, Tier: jetstream.Tier{Streams: len(names.Topics), Consumers: len(names.Queues), Limits: jetstream.AccountLimits{MaxMemory: -1, MaxStore: -1, MaxStreams: -1, MaxConsumers: -1}},
	}})
}

// readPage gives the part of a list that a request asks for.
func readPage[T any](all []T, body []byte) ([]T, page) {
	var asked struct {
		Offset int `json:"offset"`
	}
	_ = json.Unmarshal(body, &asked) // no body asks for the beginning
	from := min(max(asked.Offset, 0), len(all))
	return all[from:min(from+pageSize, len(all))], page{len(all), from, pageSize}
}

func (b *bridge) listStreams(ctx context.Context, m *nats.Msg, namesOnly bool) {
	var asked struct {
		Subject string `json:"subject"`
	}
	_ = json.Unmarshal(m.Data, &asked) // no body asks for all
	topics := b.service.Names().Topics
	if topic, _ := cutTopic(asked.Subject); topic != "" && topic != ">" && topic != "*" {
		topics = slices.DeleteFunc(topics, func(name string) bool { return name != topic })
	}
	topics = slices.DeleteFunc(topics, func(name string) bool { return !b.mayRead(ctx, "topic", name) })

	names, at := readPage(topics, m.Data)
	if namesOnly {
		b.answer(m, struct {
			reply
			page
			Streams []string `json:"streams"`
		}{reply{Type: apiType + "stream_names_response"}, at, append([]string{}, names...)})
		return
	}

	list := []*jetstream.StreamInfo{}
	for _, name := range names {
		if info, err := b.readStream(ctx, name); err == nil { // else it was deleted right now
			list = append(list, info)
		}
	}
	b.answer(m, struct {
		reply
		page
		Streams []*jetstream.StreamInfo `json:"streams"`
	}{reply{Type: apiType + "stream_list_response"}, at, list})
}

func (b *bridge) answerStream(ctx context.Context, m *nats.Msg, kind, topic string, err error) {
	var info *jetstream.StreamInfo
	if err == nil {
		info, err = b.readStream(ctx, topic)
	}
	b.answer(m, struct {
		reply
		*jetstream.StreamInfo
	}{reply{apiType + kind, numbered(err, numberNoStream)}, info})
}

func (b *bridge) readStream(ctx context.Context, name string) (*jetstream.StreamInfo, error) {
	topic, err := b.service.GetTopic(ctx, &api.GetTopicRequest{Topic: name})
	if err != nil {
		return nil, err
	}
	queues, err := b.boundQueues(ctx, name)
	if err != nil {
		return nil, err
	}

	info := &jetstream.StreamInfo{
		Domain: Domain, Created: topic.Updated, TimeStamp: time.Now().UTC(), State: jetstream.StreamState{Consumers: len(queues)},
		Config: jetstream.StreamConfig{
			Name: name, Description: topic.Description, Subjects: subjectsOf(name), Retention: jetstream.InterestPolicy, Storage: jetstream.FileStorage, Replicas: 1,
			MaxConsumers: -1, MaxMsgsPerSubject: -1, MaxMsgs: cmp.Or(topic.KeepMessages, -1), MaxBytes: cmp.Or(topic.KeepBytes, -1), MaxAge: time.Duration(topic.KeepAge),
			MaxMsgSize: int32(topic.MaxMessageBytes), Duplicates: max(time.Duration(topic.DedupeWindow), 0),
		},
	}

	if topic.Kept != nil {
		info.State.Msgs, info.State.Bytes, info.State.FirstSeq = topic.Kept.Messages, topic.Kept.Bytes, sequenceOf(topic.Kept.First)
		info.State.LastSeq = sequenceOf(topic.Kept.Last)
	}
	return info, nil
}

func subjectsOf(topic string) []string { return []string{topic, topic + ".>"} }

// setStream creates or changes a topic. What a stream does not say stays as it was.
func (b *bridge) setStream(ctx context.Context, body []byte, name string, update bool) error {
	if err := b.demand(ctx, auth.Admin, "topic", name); err != nil {
		return err
	}

	var c jetstream.StreamConfig
	if err := json.Unmarshal(body, &c); err != nil {
		return errs.New(errs.InvalidArgument, "the configuration of the stream cannot be read: %v", err)
	}
	for _, subject := range c.Subjects {
		if !slices.Contains(subjectsOf(name), subject) {
			return errs.Invalid("subjects", subject, "those of the topic, "+strings.Join(subjectsOf(name), " and "))
		}
	}
	if c.Mirror != nil || len(c.Sources) > 0 || c.RePublish != nil || c.SubjectTransform != nil {
		return errs.New(errs.InvalidArgument, "topics have no mirror, sources, republish and subject_transform; bind queues to them, or use a stream of your own")
	}

	r := &api.SetTopicRequest{Topic: name}
	old, err := b.service.GetTopic(ctx, &api.GetTopicRequest{Topic: name})
	switch {
	case err == nil:
		r.TopicSpec = old.TopicSpec
		if update {
			r.IfRevision = &old.Revision
		}
	case update || !errs.Has(err, errs.NotFound):
		return err
	}
	r.Description = cmp.Or(c.Description, r.Description)
	r.DedupeWindow = cmp.Or(operation.Duration(c.Duplicates), r.DedupeWindow)
	r.KeepAge = cmp.Or(operation.Duration(c.MaxAge), r.KeepAge)
	r.KeepBytes, r.KeepMessages = cmp.Or(max(c.MaxBytes, 0), r.KeepBytes), cmp.Or(max(c.MaxMsgs, 0), r.KeepMessages)
	r.MaxMessageBytes = cmp.Or(max(int64(c.MaxMsgSize), 0), r.MaxMessageBytes)

	_, err = b.changes.setTopic(ctx, r)
	b.door.rejudgeCaller(ctx)
	return err
}

// boundQueues gives the queues that are bound to a topic, each with the filters that a consumer
// shows.
func (b *bridge) boundQueues(ctx context.Context, topic string) (map[string][]string, error) {
	list, err := b.service.ListBindings(ctx, &api.ListBindingsRequest{Topic: topic})
	if err != nil {
		return nil, err
	}
	queues := map[string][]string{}
	for i := range list.Bindings {
		binding := &list.Bindings[i]
		filter := topic + ".>"
		if binding.Key != "" {
			filter = topic + "." + binding.Key
		}
		queues[binding.Queue] = append(queues[binding.Queue], filter)
	}
	return queues, nil
}

func (b *bridge) listConsumers(ctx context.Context, m *nats.Msg, topic string, namesOnly bool) {
	var queues map[string][]string
	err := b.demand(ctx, auth.Read, "topic", topic)
	if err == nil {
		queues, err = b.boundQueues(ctx, topic)
	}
	if err == nil && len(queues) == 0 {
		_, err = b.service.GetTopic(ctx, &api.GetTopicRequest{Topic: topic})
	}
	kind := map[bool]string{true: "consumer_names_response", false: "consumer_list_response"}[namesOnly]
	if err != nil {
		b.answer(m, reply{apiType + kind, numbered(err, numberNoStream)})
		return
	}

	var all []string
	for _, queue := range b.service.Names().Queues {
		if queues[queue.Name] == nil || !b.mayRead(ctx, "queue", queue.Name) {
			continue
		}
		for _, group := range queue.Groups {
			all = append(all, consumerName(queue.Name, group))
		}
	}
	names, at := readPage(all, m.Data)
	if namesOnly {
		b.answer(m, struct {
			reply
			page
			Consumers []string `json:"consumers"`
		}{reply{Type: apiType + kind}, at, append([]string{}, names...)})
		return
	}

	list := []*jetstream.ConsumerInfo{}
	for _, name := range names {
		if info, err := b.readConsumer(ctx, topic, name); err == nil { // else it was deleted right now
			list = append(list, info)
		}
	}
	b.answer(m, struct {
		reply
		page
		Consumers []*jetstream.ConsumerInfo `json:"consumers"`
	}{reply{Type: apiType + kind}, at, list})
}

func (b *bridge) answerConsumer(ctx context.Context, m *nats.Msg, kind, topic, name string, err error) {
	var info *jetstream.ConsumerInfo
	if err == nil {
		info, err = b.readConsumer(ctx, topic, name)
	}
	b.answer(m, struct {
		reply
		*jetstream.ConsumerInfo
	}{reply{apiType + kind, numbered(err, numberNoConsumer)}, info})
}

func (b *bridge) readConsumer(ctx context.Context, topic, name string) (*jetstream.ConsumerInfo, error) {
	queueName, groupName, _ := strings.Cut(name, ":")
	queues, err := b.boundQueues(ctx, topic)
	if err != nil {
		return nil, err
	}
	queue, err := b.service.GetQueue(ctx, &api.GetQueueRequest{Queue: queueName})
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(queue.Groups, func(g api.Group) bool { return g.Name == groupName })
	if queues[queueName] == nil || i < 0 {
		return nil, errs.New(errs.NotFound, "the topic %q has no queue or group %q bound to it", topic, name)
	}

	group := queue.Groups[i]
	info := &jetstream.ConsumerInfo{
		Stream: topic, Name: name, Created: queue.Updated, TimeStamp: time.Now().UTC(),
		NumAckPending: int(group.Held), NumPending: group.Waiting, Paused: group.Paused,
		Config: jetstream.ConsumerConfig{
			Name: name, Durable: name, Description: queue.Description, DeliverPolicy: jetstream.DeliverNewPolicy, AckPolicy: jetstream.AckExplicitPolicy,
			AckWait: time.Duration(queue.AckWait), MaxDeliver: int(queue.MaxDeliveries), ReplayPolicy: jetstream.ReplayInstantPolicy, MaxWaiting: 512, MaxAckPending: -1,
		},
	}
	for _, wait := range queue.BackOff {
		info.Config.BackOff = append(info.Config.BackOff, time.Duration(wait))
	}
	if filters := queues[queueName]; len(filters) == 1 {
		info.Config.FilterSubject = filters[0]
	} else {
		info.Config.FilterSubjects = filters
	}
	return info, nil
}

// createConsumer creates or changes a queue and binds it, or adds a group to one.
func (b *bridge) createConsumer(ctx context.Context, m *nats.Msg, topic, name string) {
	var r struct {
		Config jetstream.ConsumerConfig `json:"config"`
		Action string                   `json:"action"`
	}
	err := json.Unmarshal(m.Data, &r)
	if err != nil {
		err = errs.New(errs.InvalidArgument, "the configuration of the consumer cannot be read: %v", err)
	} else {
		name = cmp.Or(r.Config.Durable, r.Config.Name, name)
		err = b.setConsumer(ctx, topic, name, r.Action, &r.Config, m.Data)
	}
	b.answerConsumer(ctx, m, "consumer_create_response", topic, name, err)
}

func checkConsumer(c *jetstream.ConsumerConfig, body []byte) error {
	var push struct {
		Config struct {
			Subject string `json:"deliver_subject"`
		} `json:"config"`
	}
	_ = json.Unmarshal(body, &push) // createConsumer has read it

	switch {
	case push.Config.Subject != "":
		return errs.New(errs.InvalidArgument, "deliver_subject: queues are pulled from; make a pull consumer")
	case c.Durable == "":
		return errs.New(errs.InvalidArgument, "durable_name: a consumer is a queue, which stays until it is deleted; give it a durable name")
	case c.AckPolicy != jetstream.AckExplicitPolicy:
		return errs.New(errs.InvalidArgument, "ack_policy: messages of queues are acknowledged one by one; use explicit")
	case c.DeliverPolicy != jetstream.DeliverAllPolicy && c.DeliverPolicy != jetstream.DeliverNewPolicy && c.DeliverPolicy != jetstream.DeliverByStartTimePolicy:
		return errs.New(errs.InvalidArgument, "deliver_policy: a queue begins with new messages, or with all or those since a time that the topic keeps; use new, all or by_start_time")
	case c.HeadersOnly:
		return errs.New(errs.InvalidArgument, "headers_only: queues deliver whole messages")
	}
	return nil
}

func (b *bridge) setConsumer(ctx context.Context, topic, name, action string, c *jetstream.ConsumerConfig, body []byte) error {
	if err := checkConsumer(c, body); err != nil {
		return err
	}

	// The binding needs the most, and a refusal is to leave no queue behind.
	queue, group, hasGroup := strings.Cut(name, ":")
	if err := auth.Ask(ctx, b.door.deps.Auth, api.Bind.Needs(&api.Binding{Topic: topic, Queue: queue})); err != nil {
		return err
	}
	defer b.door.rejudgeCaller(ctx)

	kept, err := b.service.GetTopic(ctx, &api.GetTopicRequest{Topic: topic})
	if err != nil {
		return err
	}
	created, err := b.setQueue(ctx, queue, action, c)
	if err != nil {
		return err
	}
	if err := b.bindFilters(ctx, topic, queue, c); err != nil {
		return err
	}
	if hasGroup {
		if _, err := b.changes.setGroup(ctx, &api.SetGroupRequest{Queue: queue, Group: group}); err != nil {
			return err
		}
	}

	if !created || kept.Kept == nil || c.DeliverPolicy == jetstream.DeliverNewPolicy {
		return nil
	}
	seek := &api.SeekRequest{Queue: queue, Group: group, Topic: topic}
	if c.OptStartTime != nil {
		seek.Time = *c.OptStartTime
	}
	_, err = b.changes.seek(ctx, seek)
	return err
}

// defaultAckWait is JetStream's, for queues that its clients make.
const defaultAckWait = 30 * time.Second

func (b *bridge) setQueue(ctx context.Context, name, action string, c *jetstream.ConsumerConfig) (created bool, err error) {
	r := &api.SetQueueRequest{Queue: name}
	old, err := b.service.GetQueue(ctx, &api.GetQueueRequest{Queue: name})
	switch {
	case err == nil && action == "create":
		r.QueueSpec = old.QueueSpec // another definition is refused
	case err == nil:
		r.QueueSpec, r.IfRevision = old.QueueSpec, &old.Revision
	case !errs.Has(err, errs.NotFound) || action == "update":
		return false, err
	default:
		created, r.AckWait = true, operation.Duration(defaultAckWait)
	}

	r.AckWait = cmp.Or(operation.Duration(c.AckWait), r.AckWait)
	r.MaxDeliveries = cmp.Or(int64(max(c.MaxDeliver, 0)), r.MaxDeliveries)
	r.Description = cmp.Or(c.Description, r.Description)
	if len(c.BackOff) > 0 {
		r.BackOff = nil
		for _, wait := range c.BackOff {
			r.BackOff = append(r.BackOff, operation.Duration(wait))
		}
	}
	_, err = b.changes.setQueue(ctx, r)
	return created, err
}

// bindFilters makes the bindings of a queue to a topic those that a consumer filters by. One
// without filters keeps the bindings that there are, and is bound to everything if it has none.
func (b *bridge) bindFilters(ctx context.Context, topic, queue string, c *jetstream.ConsumerConfig) error {
	filters := c.FilterSubjects
	if c.FilterSubject != "" {
		filters = []string{c.FilterSubject}
	}
	list, err := b.service.ListBindings(ctx, &api.ListBindingsRequest{Topic: topic, Queue: queue})
	if err != nil || len(filters) == 0 && len(list.Bindings) > 0 {
		return err
	}

	wanted := map[string]bool{}
	for _, filter := range filters {
		root, key := cutTopic(filter)
		if root != topic && root != ">" {
			return errs.Invalid("filter_subjects", filter, "a subject of the topic, such as "+topic+".>")
		}
		if key == ">" {
			key = ""
		}
		wanted[key] = true
	}
	if len(filters) == 0 {
		wanted[""] = true
	}
	for key := range wanted {
		if _, err := b.changes.bind(ctx, &api.Binding{Topic: topic, Queue: queue, Key: key}); err != nil {
			return err
		}
	}
	for _, binding := range list.Bindings {
		if !wanted[binding.Key] {
			if _, err := b.changes.unbind(ctx, &api.UnbindRequest{Binding: binding}); err != nil {
				return err
			}
		}
	}
	return nil
}

// deleteConsumer deletes the group that a consumer names, or the whole queue.
func (b *bridge) deleteConsumer(ctx context.Context, name string) error {
	queue, group, hasGroup := strings.Cut(name, ":")
	if hasGroup {
		_, err := b.changes.deleteGroup(ctx, &api.DeleteGroupRequest{Queue: queue, Group: group})
		return err
	}
	_, err := b.changes.deleteQueue(ctx, &api.DeleteQueueRequest{Queue: queue})
	return err
}

package mq

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"time"

	"nekoq/mq/api"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/fielddiff"
	"nekoq/services/record"
	"nekoq/services/replica"
)

// Topics of kind "log" are event logs. The NATS listener stores their messages in JetStream streams, and
// only their definitions are in the replicated state.

// maxLogRead limits the messages that one ReadLog returns.
const maxLogRead = 1000

// appendLog publishes to an event log, message by message.
func (s *Service) appendLog(ctx context.Context, req *api.PublishRequest) (*api.Published, error) {
	network, err := s.networkFor(req, "an event log")
	if err != nil {
		return nil, err
	}
	return network.Append(ctx, req.Topic, withRetryIDs(req.Messages, command.RequestIDFrom(ctx)))
}

// withRetryIDs gives an ID to each message of a numbered request that has none. An event log is not in the replicated
// state, so the client's session cannot recognise a retry, but the log's own deduplication then does.
func withRetryIDs(messages []api.NewMessage, request command.RequestID) []api.NewMessage {
	if !request.Numbered() {
		return messages
	}

	// Consumers see the IDs, and whoever knows a session can close it.
	digest := sha256.Sum256(record.AppendUints(nil, request.Session, request.Seq))
	prefix := hex.EncodeToString(digest[:12]) + "-"

	messages = slices.Clone(messages)
	for i := range messages {
		if m := &messages[i]; m.ID == "" && m.Headers.Get("Nats-Msg-Id") == "" {
			m.ID = prefix + itoa(i)
		}
	}
	return messages
}

// ReadLog returns messages of an event log, starting at a position or a time.
func (s *Service) ReadLog(ctx context.Context, req *api.LogRequest) (*api.LogPage, error) {
	if maxWait := s.cfg.Load().MaxWait; req.Wait < 0 || time.Duration(req.Wait) > maxWait {
		return nil, errs.Invalid("wait", req.Wait, "0s to mq.max_wait = "+maxWait.String())
	}
	if req.Max < 0 || req.Max > maxLogRead {
		return nil, errs.Invalid("max", req.Max, "1 to "+itoa(maxLogRead))
	}
	if req.From > 0 && !req.Since.IsZero() {
		return nil, errs.New(errs.InvalidArgument, "from, since: specify only one of them").With(errs.Detail{Field: "since"})
	}

	network, err := s.networkOfLog(ctx, req.Topic, "receive its messages from a queue that is bound to it")
	if err != nil {
		return nil, err
	}
	return network.ReadLog(ctx, req)
}

// PurgeLog deletes all messages of an event log.
func (s *Service) PurgeLog(ctx context.Context, req *api.PurgeLogRequest) (*api.Moved, error) {
	network, err := s.networkOfLog(ctx, req.Topic, "purge its queues, or shorten its retention")
	if err != nil {
		return nil, err
	}
	store, ok := network.(logStore)
	if !ok {
		return nil, errs.New(errs.ServiceOff, "the NATS listener of this node cannot purge event logs")
	}

	purged, err := store.PurgeLog(ctx, req.Topic)
	return &api.Moved{Messages: purged}, err
}

// networkOfLog returns the NATS listener if a topic is an event log. advice is for the caller who names another topic.
func (s *Service) networkOfLog(ctx context.Context, topic, advice string) (Network, error) {
	if err := s.catchUpUnless(ctx, s.IsTopic(topic)); err != nil {
		return nil, err
	}
	t, known := s.topology().GetTopic(topic)
	if !known {
		return nil, topology.NotFound("topic", topic)
	}
	if !t.Log {
		return nil, errs.New(errs.FailedPrecond, "topic: %q is not an event log; %s", topic, advice).
			With(errs.Detail{Field: "topic", Value: topic})
	}
	return s.nats.get()
}

// logStore is a Network that can measure and purge event logs.
type logStore interface {
	StreamContents(ctx context.Context) map[string]*api.Kept
	PurgeLog(ctx context.Context, topic string) (uint64, error)
}

// getTopicWithLog is GetTopic for clients, who also get the size of an event log. That may need the other nodes.
func (s *Service) getTopicWithLog(ctx context.Context, req *api.GetTopicRequest) (*api.Topic, error) {
	topic, err := s.GetTopic(ctx, req)
	if err == nil && topic.Kind == "log" {
		topic.Kept = s.logs.contents(ctx)[topic.Name]
	}
	return topic, err
}

// listTopicsWithLogs is the same for ListTopics.
func (s *Service) listTopicsWithLogs(ctx context.Context, req *api.ListTopicsRequest) (*api.TopicList, error) {
	list, err := s.ListTopics(ctx, req)
	if err != nil {
		return nil, err
	}

	contents := sync.OnceValue(func() map[string]*api.Kept { return s.logs.contents(ctx) })
	for i := range list.Topics {
		if topic := &list.Topics[i]; topic.Kind == "log" {
			topic.Kept = contents()[topic.Name]
		}
	}
	return list, nil
}

// eventLogs keeps the definitions of event logs and their streams in step. No transaction covers both, so
// it orders the two changes such that a failure between them can be repaired.
type eventLogs struct {
	node
	nats        *natsLink
	submitTopic func(context.Context, *topology.SetTopic) (*api.Topic, error) // stores a definition
}

// contents returns what the event logs hold, as far as that is known. A manifest's draft needs only their definitions.
func (l *eventLogs) contents(ctx context.Context) map[string]*api.Kept {
	network, _ := l.nats.get() // nil without a listener
	if store, ok := network.(logStore); ok && replica.DraftOf(ctx) == nil {
		return store.StreamContents(ctx)
	}
	return nil
}

// set stores the definition of an event log, and then creates or updates its stream. The definition
// comes first because it can be reverted, whereas tighter limits on a stream delete messages.
func (l *eventLogs) set(ctx context.Context, set *topology.SetTopic) (*api.Topic, error) {
	network, err := l.nats.get()
	if err != nil {
		return nil, err
	}
	prev, err := l.linearizableTopology(ctx)
	if err != nil {
		return nil, err
	}

	var old *topology.TopicSpec
	stored, existed := prev.GetTopic(set.Name)
	if existed {
		old = &stored.TopicSpec
	}
	draft := replica.DraftOf(ctx)
	if checker, ok := network.(logChecker); ok && draft != nil {
		next := toAPITopic(set.Name, &topology.Topic{TopicSpec: set.Spec})
		if draft.Drift, err = checker.PlanLog(ctx, toAPITopic(set.Name, &stored), next, l.growth(prev, set)); err != nil {
			return nil, err
		}
		if draft.Losses, err = checker.LogLosses(ctx, next); err != nil {
			return nil, err
		}
	}

	topic, err := l.submitTopic(ctx, set)
	if err != nil {
		return nil, err
	}
	return topic, replica.AfterCommit(ctx, func(ctx context.Context) error { return l.setUpStream(ctx, network, topic, old) })
}

// logChecker is a Network that can tell beforehand what SetLog and DeleteLog would do.
type logChecker interface {
	PlanLog(ctx context.Context, old, topic *api.Topic, growth int64) ([]fielddiff.FieldChange, error)
	HasLogStream(ctx context.Context, topic string) (bool, error)
	LogLosses(ctx context.Context, topic *api.Topic) ([]string, error)
	CountLog(ctx context.Context, topic string) (uint64, error)
}

// growth returns how many more bytes all event logs reserve after a draft and set, or 0 if set adds none.
func (l *eventLogs) growth(draft *topology.Topology, set *topology.SetTopic) int64 {
	growthOf := func(name string, spec *topology.TopicSpec) int64 {
		committed, _ := l.topology().GetTopic(name)
		return int64(spec.KeepBytes) - int64(committed.KeepBytes)
	}
	total := growthOf(set.Name, &set.Spec)
	if total <= 0 {
		return 0
	}

	for name, t := range draft.Topics() {
		if t.Log && name != set.Name {
			total += growthOf(name, &t.TopicSpec)
		}
	}
	return total
}

// setUpStream makes a stream match its stored topic. old is the earlier definition, or nil for a new topic.
func (l *eventLogs) setUpStream(ctx context.Context, network Network, topic *api.Topic, old *topology.TopicSpec) error {
	// A retry gets the command's original result even if it was reverted since, so compare it with the current topic.
	current, _ := l.topology().GetTopic(topic.Name)
	if !reflect.DeepEqual(toAPITopic(topic.Name, &current).TopicSpec, topic.TopicSpec) {
		return errs.New(errs.Conflict, "topic %q was changed or deleted while its stream was being set up; set it again", topic.Name)
	}

	// Revert only after a definite rejection. After any other error, the stream may have changed.
	err := network.SetLog(ctx, topic)
	if errs.Has(err, errs.FailedPrecond) && l.revertTopic(ctx, topic.Name, current.Revision, old) == nil {
		return errs.New(errs.FailedPrecond, "event log %q was not set: %s", topic.Name, errs.From(err).Message).Wrap(err)
	}
	return replica.Partial(err, "the definition of event log %q was stored (set the topic again to set up its stream)", topic.Name)
}

// revertTopic restores a topic's old definition, or deletes the topic if it was new. It fails if
// the topic has changed again.
func (l *eventLogs) revertTopic(ctx context.Context, name string, revision uint64, old *topology.TopicSpec) (err error) {
	ctx = replica.Continued(ctx)
	if old != nil {
		_, err = l.submitTopic(ctx, &topology.SetTopic{Name: name, Spec: *old, Change: true, IfRevision: &revision})
	} else {
		_, _, err = replica.SubmitFor[topology.Topic](ctx, l.replica, topology.KindDeleteTopic, &topology.Named{Name: name, IfRevision: &revision})
	}
	return err
}

// delete deletes the stream of a topic if the topic is an event log and may be deleted. The stream
// must be deleted before the topic: deleting a topic without a stream can be retried, but a stream
// without a topic would leak. A draft has to take the opposite order, so there a deletion at revision 0,
// which no topic has, removes such a stream.
func (l *eventLogs) delete(ctx context.Context, deletion *topology.Named) (isLog bool, err error) {
	topo, err := l.linearizableTopology(ctx)
	if err != nil {
		return false, err
	}
	topic, _ := topo.GetTopic(deletion.Name)
	inDraft := replica.DraftOf(ctx) != nil
	onlyStream := inDraft && !topic.Log && deletion.IfRevision != nil && *deletion.IfRevision == 0
	if !topic.Log && !onlyStream {
		return false, nil
	}
	if err := topo.CheckDeletion(deletion, &topic); err != nil && !onlyStream {
		return true, err
	}

	network, err := l.nats.get()
	if err != nil {
		return true, err
	}
	if checker, ok := network.(logChecker); ok && inDraft {
		if found, err := checker.HasLogStream(ctx, deletion.Name); err != nil || (onlyStream && !found) {
			return false, err
		}
		messages, err := checker.CountLog(ctx, deletion.Name)
		if err != nil {
			return false, err
		}
		replica.DraftOf(ctx).Losses = []string{fmt.Sprintf("its stream has messages (%d)", messages)}
	}

	return true, replica.AfterCommit(ctx, func(ctx context.Context) error {
		if current, _ := l.topology().GetTopic(deletion.Name); inDraft && current.Log {
			return errs.New(errs.Conflict, "event log %q was created again, so it keeps its messages", deletion.Name)
		}
		return network.DeleteLog(ctx, deletion.Name)
	})
}

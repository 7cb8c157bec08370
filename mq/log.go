package mq

import (
	"context"
	"reflect"
	"time"

	"nekoq/mq/api"
	"nekoq/mq/internal/table"
	"nekoq/services/errs"
	"nekoq/services/replica"
)

// Topics of the kind log are event logs. The NATS door keeps them as JetStream streams; only
// their definition is part of the replicated state.

// mostRead is how many messages one look into a log gives.
const mostRead = 1000

// appendLog publishes to an event log, message by message.
func (s *Service) appendLog(ctx context.Context, r *api.PublishRequest) (*api.Published, error) {
	if r.Delay != 0 || !r.At.IsZero() {
		return nil, errs.New(errs.FailedPrecond, "delay, at: topic %q is an event log and does not support delayed messages", r.Topic).With(errs.Detail{Field: "delay"})
	}
	if t, known := s.topology().GetTopic(r.Topic); known {
		if err := t.CheckProducer(r.Topic, r.Producer); err != nil {
			return nil, err
		}
	}
	network, err := s.attached()
	if err != nil {
		return nil, err
	}
	return network.Append(ctx, r.Topic, r.Messages)
}

// MaxMessageBytes returns the size of the largest message that a topic accepts.
func (s *Service) MaxMessageBytes(topic string) int { return s.mostBytes(topic) }

// ReadLog gives messages of an event log from a position or time on.
func (s *Service) ReadLog(ctx context.Context, r *api.LogRequest) (*api.LogPage, error) {
	if most := s.cfg.Load().MaxWait; r.Wait < 0 || time.Duration(r.Wait) > most {
		return nil, errs.Invalid("wait", r.Wait, "0s to mq.max_wait = "+most.String())
	}
	if r.Max < 0 || r.Max > mostRead {
		return nil, errs.Invalid("max", r.Max, "1 to "+text(mostRead))
	}
	if r.From > 0 && !r.Since.IsZero() {
		return nil, errs.New(errs.InvalidArgument, "from, since: specify only one of them").With(errs.Detail{Field: "since"})
	}

	t, known := s.topology().GetTopic(r.Topic)
	if !known {
		return nil, notFound("topic", r.Topic)
	}
	if !t.Log {
		return nil, errs.New(errs.FailedPrecond, "topic: %q is not an event log; receive its messages from a queue that is bound to it", r.Topic).With(errs.Detail{Field: "topic", Value: r.Topic})
	}

	network, err := s.attached()
	if err != nil {
		return nil, err
	}
	return network.ReadLog(ctx, r)
}

// setLog stores the definition of an event log and makes its stream fit. The definition comes first,
// because it can be taken back, whereas tighter limits on a stream delete messages.
func (s *Service) setLog(ctx context.Context, set *table.SetTopic) (*api.Topic, error) {
	network, err := s.attached()
	if err != nil {
		return nil, err
	}
	before, err := s.newestTopology(ctx)
	if err != nil {
		return nil, err
	}

	topic, err := s.submitTopic(ctx, set)
	if err != nil {
		return nil, err
	}
	// A retry gets the first result of its command, even if that was taken back.
	if now, _ := s.topology().GetTopic(set.Name); !reflect.DeepEqual(shownTopic(set.Name, &now).TopicSpec, topic.TopicSpec) {
		return nil, errs.New(errs.Conflict, "topic %q was changed or deleted while its stream was being set up; set it again", set.Name)
	}

	// After any other error than a rejection, the stream may have changed.
	switch err := network.SetLog(ctx, topic); {
	case err == nil:
		return topic, nil
	case errs.Has(err, errs.FailedPrecond) && s.revertTopic(ctx, before, topic) == nil:
		return nil, err
	default:
		return nil, replica.Partial(err, "the definition of event log %q was stored (set the topic again to set up its stream)", topic.Name)
	}
}

// revertTopic gives a topic the definition that it had before, unless somebody has changed it again.
func (s *Service) revertTopic(ctx context.Context, before *table.Topology, topic *api.Topic) (err error) {
	ctx = replica.Continued(ctx)
	if old, existed := before.GetTopic(topic.Name); existed {
		_, err = s.submitTopic(ctx, &table.SetTopic{Name: topic.Name, Spec: old.TopicSpec, Change: true, IfRevision: &topic.Revision})
	} else {
		_, _, err = replica.SubmitFor[table.Topic](ctx, s.replica, table.KindDeleteTopic, &table.Named{Name: topic.Name, IfRevision: &topic.Revision})
	}
	return err
}

// deleteLog deletes the stream of a topic that is an event log and may be deleted. The stream goes
// first: a topic without one can be deleted again, but a stream without a topic would be forgotten.
func (s *Service) deleteLog(ctx context.Context, deletion *table.Named) (isLog bool, err error) {
	topology, err := s.newestTopology(ctx)
	if err != nil {
		return false, err
	}
	topic, _ := topology.GetTopic(deletion.Name)
	if !topic.Log {
		return false, nil
	}
	if err := topology.CheckDeletion(deletion, &topic); err != nil {
		return true, err
	}

	network, err := s.attached()
	if err != nil {
		return true, err
	}
	return true, network.DeleteLog(ctx, deletion.Name)
}

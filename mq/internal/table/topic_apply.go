package table

import (
	"reflect"
	"strings"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// StreamHook is called after a command has changed the definition of a stream.
type StreamHook func(tx *state.Tx, cmd *command.Command, stream *Topic)

func applySetTopic(tx *state.Tx, cmd *command.Command, onStreamChange StreamHook) ([]byte, error) {
	p, err := record.Decode[SetTopic](cmd.Payload)
	if err != nil {
		return nil, err
	}
	topic, exists, err := readRow[Topic](tx, Topics, []byte(p.Name))
	if err != nil {
		return nil, err
	}
	if exists {
		if err := checkChange("topic", p.Name, topic.Revision, reflect.DeepEqual(topic.TopicSpec, p.Spec), p.Change, p.IfRevision); err != nil {
			return nil, err
		}
		if reflect.DeepEqual(topic.TopicSpec, p.Spec) {
			return record.Encode(&topic), nil
		}
		if topic.Log != p.Spec.Log {
			return nil, errs.New(errs.FailedPrecond, "kind: topic %q cannot be changed to or from an event log; create another topic", p.Name).
				With(errs.Detail{Field: "kind", Value: p.Name})
		}
	} else if p.IfRevision != nil && *p.IfRevision != 0 {
		return nil, notFound("topic", p.Name)
	}
	if topic.Exchange == nil || p.Spec.Alternate != topic.Alternate {
		if err := checkAlternates(tx, p.Name, p.Spec.Alternate); err != nil {
			return nil, err
		}
	}
	if err := topology(tx).checkAgainstAMQP(p.Name, &Topic{TopicSpec: p.Spec, Stream: topic.Stream}); err != nil {
		return nil, err
	}
	if err := checkAgainstStreams(tx, &p, &topic); err != nil {
		return nil, err
	}

	topic.TopicSpec = p.Spec
	if !exists {
		topic.Number = nextNumber(tx)
	}
	topic.stamp(tx, cmd)
	row := record.Encode(&topic)
	tx.Put(Topics, []byte(p.Name), row)
	emitTopology(tx, "topic", p.Name, state.SetAction(exists), topology(tx).queuesBoundTo(p.Name)...)
	if topic.Stream != nil {
		onStreamChange(tx, cmd, &topic)
	}
	return row, nil
}

// checkAlternates rejects a chain of alternate topics that has a missing topic or leads back to name. It
// stops at an exchange, for which AMQP allows both.
func checkAlternates(r state.Reader, name, alternate string) error {
	for next := alternate; next != ""; {
		if next == name {
			return errs.New(errs.Conflict, "alternate: the alternate topics of %q form a cycle", name).
				With(errs.Detail{Field: "alternate", Value: alternate})
		}
		topic, exists, err := readRow[Topic](r, Topics, []byte(next))
		if err != nil {
			return err
		}
		if !exists {
			return errs.New(errs.NotFound, "alternate: topic %q not found; create it first", next).With(errs.Detail{Field: "alternate", Value: next})
		}
		if topic.Exchange != nil {
			break
		}
		next = topic.Alternate
	}
	return nil
}

func applyDeleteTopic(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[Named](cmd.Payload)
	if err != nil {
		return nil, err
	}
	topic, err := readExisting[Topic](tx, Topics, []byte(p.Name), "topic", p.Name)
	if err != nil {
		return nil, err
	}
	if err := topology(tx).CheckDeletion(&p, &topic); err != nil {
		return nil, err
	}

	autoDeleteExchanges(tx, deleteTopic(tx, p.Name, topic.Number))
	return record.Encode(&topic), nil
}

// deleteTopic deletes a topic with the bindings from and to it, and returns the sources of the latter.
func deleteTopic(tx *state.Tx, name string, number uint64) (sources []string) {
	queues := topology(tx).queuesBoundTo(name)
	if bound, ok := topology(tx).topics.Get(name); !ok || bound.hasBindings() { // a scan makes the next write copy tree nodes
		deleteRange(tx, Bindings, []byte(name+"\x00"), []byte(name+"\x01"))
	}
	sources = deleteBindings(tx, topology(tx).bindingsToTopic(name))

	tx.Delete(Topics, []byte(name))
	tx.Delete(Unrouted, topicKey(number))
	tx.Delete(StreamStates, topicKey(number))
	tx.Put(Leaving, topicKey(number), nil) // the leader's loop deletes its retained messages
	emitTopology(tx, "topic", name, state.Deleted, queues...)
	return sources
}

// CheckDeletion returns the reason why an existing topic cannot be deleted, or nil.
func (t *Topology) CheckDeletion(p *Named, topic *Topic) error {
	if err := checkChange("topic", p.Name, topic.Revision, true /* equal */, false /* change */, p.IfRevision); err != nil {
		return err
	}
	if strings.HasPrefix(p.Name, builtinPrefix) {
		return errs.New(errs.FailedPrecond, "topic %q is a built-in AMQP exchange, which cannot be deleted", p.Name).
			With(errs.Detail{Field: "name", Value: p.Name})
	}
	if referrer := t.topicWithAlternate(p.Name); referrer != "" {
		return errs.New(errs.Conflict, "topic %q is the alternate of %q; change that topic first", p.Name, referrer).
			With(errs.Detail{Field: "name", Value: p.Name})
	}
	return nil
}

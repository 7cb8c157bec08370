// Package streamtable has the commands with which JetStream clients define and purge streams and consumers,
// and reads their state in JetStream's terms. A stream is a topic and a consumer is a group, so package
// queuetable stores and delivers their messages.
package streamtable

import (
	"strconv"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

// The commands.
const (
	KindSetStream   command.Kind = 0x5030
	KindSetConsumer command.Kind = 0x5031
	KindPurgeStream command.Kind = 0x5032
)

// Register declares the appliers.
func Register(reg *state.Registry) {
	reg.Handle(KindSetStream, "mq_set_stream", clusterversion.StreamSettings, statetable.WithCommand(applySetStream))
	reg.Handle(KindSetConsumer, "mq_set_consumer", clusterversion.StreamSettings, statetable.WithCommand(applySetConsumer))
	reg.Handle(KindPurgeStream, "mq_purge_stream", clusterversion.StreamSettings, statetable.Decoded(applyPurgeStream))
	reg.Feature("changing streams and consumers over NATS", KindSetStream, KindSetConsumer, KindPurgeStream)
	reg.Audited(KindSetStream, KindSetConsumer, KindPurgeStream)

	reg.Essential(KindPurgeStream)
	state.EssentialIf(reg, KindSetStream, func(_ *state.View, p *SetStream) bool { return p.IfRevision != 0 }) // a lower limit frees space
	state.ClassifyDecoded(reg, KindSetConsumer, func(v *state.View, p *SetConsumer) state.SpaceUse {
		return queuetable.DeclarationSpaceUse(v, p.Queue)
	})
}

// SetStream is the payload of KindSetStream.
type SetStream struct {
	Spec       topology.TopicSpec
	Stream     topology.Stream
	IfRevision uint64 // the topic's expected revision; 0 if it must not exist
}

// Fields defines the stored encoding.
func (s *SetStream) Fields(c *record.Codec) {
	s.Spec.Fields(c)
	s.Stream.Fields(c)
	c.Uint(&s.IfRevision)
}

func applySetStream(tx *state.Tx, cmd *command.Command, p SetStream) ([]byte, error) {
	name := p.Stream.Name
	topic, exists := topology.Of(tx).GetTopic(name)
	if err := topology.CheckChange("topic", name, topic.Revision, true /* equal */, true /* change */, &p.IfRevision); err != nil {
		return nil, err
	}
	if err := topology.Of(tx).CheckSubjects(name, p.Stream.Subjects); err != nil {
		return nil, err
	}
	if err := topology.Of(tx).CheckAgainstAMQP(name, &topology.Topic{TopicSpec: p.Spec, Stream: &p.Stream}); err != nil {
		return nil, err
	}

	if !exists {
		topic.Number = topology.NextNumber(tx)
	}
	topic.Touch(tx, cmd)
	p.Stream.Since = topic.Revision
	p.Stream.Created = topic.Updated
	if old := topic.Stream; old != nil {
		p.Stream.Since = old.Since
		p.Stream.Created = old.Created
	}
	topic.TopicSpec = p.Spec
	topic.Stream = &p.Stream

	row := record.Encode(&topic)
	tx.Put(topology.Topics, []byte(name), row)
	topology.Emit(tx, "topic", name, state.SetAction(exists), topology.Of(tx).QueuesBoundTo(name)...)
	queuetable.EnforceStreamLimits(tx, cmd, &topic)
	return row, nil
}

// PurgeStream is the payload of KindPurgeStream, which removes the messages in [From, Before) that match
// Filter from a stream and its consumers. The result is a SeekResult.
type PurgeStream struct {
	Name         string
	Filter       string
	From, Before stored.ID
}

// Fields defines the stored encoding.
func (p *PurgeStream) Fields(c *record.Codec) {
	c.String(&p.Name)
	c.String(&p.Filter)
	p.From.Fields(c)
	p.Before.Fields(c)
}

func applyPurgeStream(tx *state.Tx, p PurgeStream) ([]byte, error) {
	s := queuetable.FindStream(tx, p.Name)
	if s == nil {
		return nil, topology.NotFound("stream", p.Name)
	}

	result := queuetable.SeekResult{From: p.From}
	for scanned := 0; ; scanned++ {
		id, found := s.Next(result.From)
		if !found || !id.Less(p.Before) {
			break
		}
		if result.More = scanned == queuetable.MaxRowsPerCommand || s.OverBudget(); result.More {
			break
		}

		m, _, _ := s.Read(id)
		tx.Spend(m.HeaderBytes())
		if topology.Overlap(p.Filter, m.Subject(p.Name)) {
			s.Remove(id, queuetable.DropPurged)
			result.Count++
		}
		result.From = id.Next()
	}

	if result.Count > 0 {
		tx.Note(state.Note{Kind: "topic", Name: []byte(p.Name), Action: "purge", Detail: strconv.FormatUint(result.Count, 10) + " messages"})
	}
	return record.Encode(&result), nil
}

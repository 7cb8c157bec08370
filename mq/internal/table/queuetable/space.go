package queuetable

import (
	"fmt"

	"nekoq/internal/bytesize"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/state"
)

// BacklogBytes is the size above which a queue counts as a backlog, and is the first to stop on a nearly full disk.
const BacklogBytes = 1 << 20

func declareSpaceUse(reg *state.Registry) {
	reg.Essential(KindTake, KindSettle, KindSettleByID, KindAcknowledge, KindCancel, KindPurge, KindSweep, KindTrim)
	reg.Essential(topology.KindPauseQueue) // a paused queue can only be drained once it is resumed
	reg.Essential(KindFinish)              // a prepared message has its space already

	state.ClassifyDecoded(reg, KindCome, classifyTimers)
	reg.Classify(KindPublish, classifyPublish)
	reg.Classify(KindPublishLive, classifyPublish)
	reg.Classify(KindEnqueue, classifyPublish)
	reg.Classify(KindPrepare, classifyPublish)
	state.ClassifyDecoded(reg, KindTransfer, classifyTransfer)
	state.ClassifyDecoded(reg, KindRestore, func(v *state.View, p *Restore) state.SpaceUse { return QueueSpaceUse(v, p.Queue) })
	state.ClassifyDecoded(reg, KindSeek, func(_ *state.View, p *Seek) state.SpaceUse { return messagesFor("queue", p.Queue) })
	state.ClassifyDecoded(reg, KindRedrive, func(_ *state.View, p *Redrive) state.SpaceUse {
		if p.Drop {
			return state.SpaceUse{Class: state.ClassEssential}
		}
		return messagesFor("queue", p.Queue)
	})

	state.ClassifyDecoded(reg, topology.KindSetQueue, func(v *state.View, p *topology.SetQueue) state.SpaceUse {
		return DeclarationSpaceUse(v, p.Name)
	})
	state.ClassifyDecoded(reg, topology.KindSetQueueV2, func(v *state.View, p *topology.SetQueueV2) state.SpaceUse {
		return DeclarationSpaceUse(v, p.Name)
	})
	state.ClassifyDecoded(reg, KindRestoreQueue, func(v *state.View, p *RestoreQueue) state.SpaceUse {
		return DeclarationSpaceUse(v, p.Name)
	})
	state.EssentialIf(reg, topology.KindSetGroup, func(v *state.View, p *topology.SetGroup) bool {
		_, exists := topology.Read(v).GetGroup(p.Queue, p.Name)
		return exists
	})
}

// DeclarationSpaceUse returns the use of a command that creates or changes a queue. A change is essential, because
// consumers declare their queues, and a lower limit frees space.
func DeclarationSpaceUse(v *state.View, queue string) state.SpaceUse {
	if _, exists := topology.Read(v).GetQueue(queue); exists {
		return state.SpaceUse{Class: state.ClassEssential}
	}
	return state.SpaceUse{Class: state.ClassMessages, Refusal: fmt.Sprintf("queue %q cannot be created", queue)}
}

// QueueSpaceUse returns the use of a command that adds messages to a queue.
func QueueSpaceUse(v *state.View, queue string) state.SpaceUse {
	return addingTo("queue", queue, QueueBytes(v, queue))
}

// QueueBytes returns the size of a queue's largest group, with its prepared messages and dead letters.
func QueueBytes(v *state.View, queue string) (bytes uint64) {
	for g := range topology.Read(v).EachGroup(queue) {
		count := StoredCount(v, g.Number)
		bytes = max(bytes, count.Bytes+count.PreparedBytes+count.DeadBytes)
	}
	return bytes
}

// TopicBytes returns the size of the messages that a topic retains, or delays without a queue.
func TopicBytes(v *state.View, topic *topology.Topic) uint64 {
	count := StoredCount(v, topic.Number)
	log, _ := ReadLog(v, topic.Number) // the applier reports a damaged row
	return count.Bytes + count.PreparedBytes + log.Bytes
}

func messagesFor(kind, name string) state.SpaceUse {
	return state.SpaceUse{Class: state.ClassMessages, Refusal: fmt.Sprintf("%s %q takes no messages", kind, name)}
}

func addingTo(kind, name string, held uint64) state.SpaceUse {
	if held <= BacklogBytes {
		return messagesFor(kind, name)
	}
	refusal := fmt.Sprintf("%s %q, which holds %s, takes no messages", kind, name, bytesize.Format(int64(held)))
	return state.SpaceUse{Class: state.ClassBacklog, Refusal: refusal}
}

// classifyTimers rejects the forwarding of dead letters with other messages. The leader then repeats the command without it.
func classifyTimers(_ *state.View, p *FireTimers) state.SpaceUse {
	if p.HoldsForwards {
		return state.SpaceUse{Class: state.ClassEssential}
	}
	return state.SpaceUse{Class: state.ClassMessages, Refusal: "dead letters are not forwarded"}
}

func classifyPublish(v *state.View, payload []byte) state.SpaceUse {
	p, err := decodePublish(payload)
	if err != nil {
		return state.SpaceUse{Class: state.ClassOrdinary}
	}

	d := NewDestinations(v)
	for _, encoded := range p.Messages {
		if m, err := stored.DecodeMessage(encoded); err == nil {
			d.Add(p.Topic, &m)
		}
	}
	return d.SpaceUse()
}

func classifyTransfer(v *state.View, p *Transfer) state.SpaceUse {
	d := NewDestinations(v)
	for _, encoded := range p.Messages {
		if m, err := stored.DecodeMessage(encoded); err == nil && m.AMQP != nil {
			d.Add(m.AMQP.Exchange, &m)
		}
	}
	return d.SpaceUse()
}

// Destinations routes messages before they are proposed, to find out whether one of them would add to a backlog.
type Destinations struct {
	view   *state.View
	steps  int
	queues map[string]bool // those that were examined
	topics map[string]bool

	ofQueues, ofTopics state.SpaceUse
}

// NewDestinations returns the destinations of no messages.
func NewDestinations(v *state.View) *Destinations {
	return &Destinations{view: v, queues: map[string]bool{}, topics: map[string]bool{}}
}

// Add routes a message that is published to a topic.
func (d *Destinations) Add(topic string, m *stored.Message) {
	if d.steps > state.MaxAtomicBytes { // the applier rejects the command, or stops before this message
		return
	}

	r := topology.Read(d.view).NewRouter(topic, m.RoutingKeys(), m, topology.MaxRoutingSteps)
	for _, queues := range r.Routes() {
		for _, queue := range queues {
			d.addQueue(queue)
		}
		break // an alternate gets only what no queue takes
	}
	d.steps += r.Steps

	d.addTopic(topic)
	for _, exchange := range r.DelayedBy {
		d.addTopic(exchange)
	}
}

func (d *Destinations) addQueue(name string) {
	if d.queues[name] || d.ofQueues.Class == state.ClassBacklog {
		return
	}
	d.queues[name] = true
	d.ofQueues = d.ofQueues.Max(QueueSpaceUse(d.view, name))
}

func (d *Destinations) addTopic(name string) {
	if d.topics[name] {
		return
	}
	d.topics[name] = true

	var held uint64
	if topic, exists := topology.Read(d.view).GetTopic(name); exists {
		held = TopicBytes(d.view, &topic)
	}
	d.ofTopics = d.ofTopics.Max(addingTo("topic", name, held))
}

// SpaceUse returns the use of the messages, and names a queue if it can. Without messages, it is essential.
func (d *Destinations) SpaceUse() state.SpaceUse { return d.ofQueues.Max(d.ofTopics) }

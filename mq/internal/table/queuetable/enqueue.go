package queuetable

import (
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/state"
)

// applyEnqueue is applyPublish for messages of the default exchange that all name one queue, which ignores the
// duplicates among them. KindPublish and KindTransfer cannot do that: pipelines and AMQP clients send repeated IDs
// through the default exchange, and expect every message to arrive.
func applyEnqueue(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := decodePublish(cmd.Payload)
	if err != nil {
		return nil, err
	}
	if !topology.IsDefaultExchange(p.Topic) || len(p.Messages) == 0 {
		return nil, errs.New(errs.InvalidArgument, "the messages name no queue")
	}
	first, err := stored.DecodeMessage(p.Messages[0])
	if err != nil {
		return nil, err
	}
	p.queue = p.Topic + first.Key
	return p.apply(tx, cmd)
}

// Queue returns the queue to which the message was published straight, or "" if it was published to a topic.
func (d *DelayedMessage) Queue() string {
	if d.Number != defaultExchangeNumber {
		return ""
	}
	m, err := stored.DecodeMessage(d.Message)
	if err != nil {
		return "" // its delivery reports the damage
	}
	return d.Topic + m.Key
}

// IsAwaited reports whether a group still waits for the message. The row stays until it is due even if its queue
// is deleted, and must not then appear in a new queue of that name.
func (d *DelayedMessage) IsAwaited(topo *topology.Topology) bool {
	for _, group := range d.Groups {
		if _, exists := topo.GetGroupByNumber(group); exists {
			return true
		}
	}
	return false
}

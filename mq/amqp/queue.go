package amqp

import "nekoq/mq/amqp/internal/frame"

type (
	connectionQueues struct{}
	channelQueues    struct{}
)

// closeQueues runs once, after all channels have closed and before the client gets close-ok.
func (c *connection) closeQueues() {}

func (ch *channel) queueDeclare(m *frame.QueueDeclare) error {
	return frame.NotImplemented.Errorf("%s", frame.IDOf(m))
}

func (ch *channel) queueDelete(m *frame.QueueDelete) error {
	return frame.NotImplemented.Errorf("%s", frame.IDOf(m))
}

func (ch *channel) queuePurge(m *frame.QueuePurge) error {
	return frame.NotImplemented.Errorf("%s", frame.IDOf(m))
}

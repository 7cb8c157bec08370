package amqp

import "nekoq/mq/amqp/internal/frame"

type (
	listenerPublishing   struct{}
	connectionPublishing struct{}
	channelPublishing    struct{}
)

func (l *Listener) startPublishing() {}

// flush submits the buffered publishes and settlements.
func (ch *channel) flush() error { return nil }

// closePublishing runs once on the worker, after the last flush and before closeConsuming.
func (ch *channel) closePublishing() {}

func (ch *channel) basicPublish(m *frame.BasicPublish) error {
	return frame.NotImplemented.Errorf("%s", frame.IDOf(m))
}

func (ch *channel) confirmSelect(m *frame.ConfirmSelect) error {
	return frame.NotImplemented.Errorf("%s", frame.IDOf(m))
}

func (ch *channel) txSelect(m *frame.TxSelect) error {
	return frame.NotImplemented.Errorf("%s", frame.IDOf(m))
}

func (ch *channel) txCommit(m *frame.TxCommit) error {
	return frame.NotImplemented.Errorf("%s", frame.IDOf(m))
}

func (ch *channel) txRollback(m *frame.TxRollback) error {
	return frame.NotImplemented.Errorf("%s", frame.IDOf(m))
}

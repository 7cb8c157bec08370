package amqp

import "nekoq/mq/amqp/internal/frame"

func (ch *channel) exchangeDeclare(m *frame.ExchangeDeclare) error {
	return frame.NotImplemented.Errorf("%s", frame.IDOf(m))
}

func (ch *channel) exchangeDelete(m *frame.ExchangeDelete) error {
	return frame.NotImplemented.Errorf("%s", frame.IDOf(m))
}

func (ch *channel) exchangeBind(m *frame.ExchangeBind) error {
	return frame.NotImplemented.Errorf("%s", frame.IDOf(m))
}

func (ch *channel) exchangeUnbind(m *frame.ExchangeUnbind) error {
	return frame.NotImplemented.Errorf("%s", frame.IDOf(m))
}

func (ch *channel) queueBind(m *frame.QueueBind) error {
	return frame.NotImplemented.Errorf("%s", frame.IDOf(m))
}

func (ch *channel) queueUnbind(m *frame.QueueUnbind) error {
	return frame.NotImplemented.Errorf("%s", frame.IDOf(m))
}

package amqp

import "nekoq/mq/amqp/internal/frame"

type (
	listenerConsuming   struct{}
	connectionConsuming struct{}
	channelConsuming    struct{}
)

func (l *Listener) startConsuming() {}

// closeConsuming runs once on the worker, before the client gets channel.close or close-ok.
func (ch *channel) closeConsuming() {}

func (ch *channel) basicAck(m *frame.BasicAck) error {
	return frame.NotImplemented.Errorf("%s", frame.IDOf(m))
}

func (ch *channel) basicNack(m *frame.BasicNack) error {
	return frame.NotImplemented.Errorf("%s", frame.IDOf(m))
}

func (ch *channel) basicReject(m *frame.BasicReject) error {
	return frame.NotImplemented.Errorf("%s", frame.IDOf(m))
}

func (ch *channel) basicQos(m *frame.BasicQos) error {
	return frame.NotImplemented.Errorf("%s", frame.IDOf(m))
}

func (ch *channel) basicConsume(m *frame.BasicConsume) error {
	return frame.NotImplemented.Errorf("%s", frame.IDOf(m))
}

func (ch *channel) basicCancel(m *frame.BasicCancel) error {
	return frame.NotImplemented.Errorf("%s", frame.IDOf(m))
}

func (ch *channel) basicGet(m *frame.BasicGet) error {
	return frame.NotImplemented.Errorf("%s", frame.IDOf(m))
}

func (ch *channel) basicRecover(m *frame.BasicRecover) error {
	return frame.NotImplemented.Errorf("%s", frame.IDOf(m))
}

func (ch *channel) basicRecoverAsync(m *frame.BasicRecoverAsync) error {
	return frame.NotImplemented.Errorf("%s", frame.IDOf(m))
}

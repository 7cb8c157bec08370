package amqp

import (
	"net"

	"nekoq/services/errs"
)

// Config is the section [mq.amqp].
type Config struct {
	Listen string `koanf:"listen" doc:"Address (host:port) of the AMQP 0-9-1 listener, for RabbitMQ clients. Empty disables it."`
}

// Validate returns an error for each invalid setting. Field paths are relative to the section.
func (c Config) Validate() []error {
	var problems errs.Limits
	_, port, err := net.SplitHostPort(c.Listen)
	problems.Want(c.Listen == "" || err == nil && port != "", "listen", c.Listen,
		"host:port, such as 127.0.0.1:5672, or empty to disable the listener")
	return problems
}

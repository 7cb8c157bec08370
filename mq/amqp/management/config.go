package management

import (
	"net"

	"nekoq/services/errs"
)

// Config is the section [mq.amqp.management].
type Config struct {
	Listen string `koanf:"listen" doc:"Address (host:port) of the RabbitMQ management API, usually 127.0.0.1:15672. Empty disables it. tls.amqp sets its TLS mode."`
}

// Validate returns an error for each invalid setting. Field paths are relative to the section.
func (c Config) Validate() []error {
	var problems errs.Limits
	_, port, err := net.SplitHostPort(c.Listen)
	problems.Want(c.Listen == "" || (err == nil && port != ""), "listen", c.Listen, "host:port, such as 127.0.0.1:15672, or empty to disable the listener")
	return problems
}

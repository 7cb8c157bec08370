package amqp

import (
	"net"

	"nekoq/services/errs"
)

// Auto is the default of Config.Listen. The server replaces it with an address, or disables the listener.
const Auto = "auto"

// Config is the section [mq.amqp].
type Config struct {
	Listen string `koanf:"listen" doc:"Address (host:port) of the AMQP 0-9-1 listener. Empty disables it. With auto, a LocalSwitch that nekoq serve runs uses 127.0.0.1:5672 if that is free, and a cluster node has no listener."`
}

// Validate returns an error for each invalid setting. Field paths are relative to the section.
func (c Config) Validate() []error {
	var problems errs.Limits
	_, port, err := net.SplitHostPort(c.Listen)
	problems.Want(c.Listen == "" || c.Listen == Auto || (err == nil && port != ""), "listen", c.Listen,
		"host:port, such as 127.0.0.1:5672, auto, or empty to disable the listener")
	return problems
}

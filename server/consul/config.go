package consul

import (
	"net"
	"strings"
	"time"

	"nekoq/services/errs"
)

// Config is the section [consul].
type Config struct {
	Listen         string        `koanf:"listen" doc:"Address (host:port) of the Consul-compatible API, usually 127.0.0.1:8500. Empty disables it."`
	Datacenter     string        `koanf:"datacenter" doc:"Datacenter name under which Consul clients and DNS see the default area. Other areas appear as datacenters with their own names."`
	RequestTimeout time.Duration `koanf:"request_timeout" doc:"Timeout for non-blocking Consul requests, such as a write while there is no leader."`
	DefaultWait    time.Duration `koanf:"default_wait" doc:"Wait time of a blocking query that does not specify one."`
	MaxWait        time.Duration `koanf:"max_wait" doc:"Maximum wait time of a blocking query."`
	MaxBodyBytes   int64         `koanf:"max_body_bytes" doc:"Maximum size of a Consul request body, in bytes. Values are also limited by warehouse.max_value_bytes."`
	DrainTimeout   time.Duration `koanf:"drain_timeout" doc:"Maximum time that shutdown waits for running Consul requests. Blocking queries end immediately."`
}

// DefaultConfig returns the default settings.
func DefaultConfig() Config {
	return Config{
		Datacenter:     "dc1",
		RequestTimeout: 10 * time.Second,
		DefaultWait:    5 * time.Minute,
		MaxWait:        10 * time.Minute,
		MaxBodyBytes:   2 << 20,
		DrainTimeout:   5 * time.Second,
	}
}

// Validate returns an error for each invalid setting, with the setting's path relative to the section.
func (c Config) Validate() []error {
	var problems errs.Limits
	_, port, err := net.SplitHostPort(c.Listen)
	problems.Want(c.Listen == "" || (err == nil && port != ""), "listen", c.Listen, "host:port, such as 127.0.0.1:8500, or empty to disable it")
	validName := c.Datacenter != "" && len(c.Datacenter) <= 63 && !strings.ContainsFunc(c.Datacenter, func(r rune) bool {
		alnum := (r >= 'a' && r <= 'z') || (r >= '0' && r <= '9')
		return !alnum && r != '-' && r != '_'
	})
	problems.Want(validName, "datacenter", c.Datacenter, "1 to 63 characters from a-z, 0-9, - and _")
	problems.Time("request_timeout", c.RequestTimeout, 100*time.Millisecond, 10*time.Minute)
	problems.Time("default_wait", c.DefaultWait, time.Second, c.MaxWait)
	problems.Time("max_wait", c.MaxWait, time.Second, time.Hour)
	problems.Number("max_body_bytes", c.MaxBodyBytes, 4<<10, 1<<30, "bytes")
	problems.Time("drain_timeout", c.DrainTimeout, 0, time.Minute)
	return problems
}

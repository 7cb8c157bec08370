package dns

import (
	"net"
	"strconv"
	"strings"
	"time"

	"nekoq/internal/ascii"
	"nekoq/services/errs"
)

// Config is the section [naming.dns].
type Config struct {
	Listen         string        `koanf:"listen" doc:"Address (host:port) of the DNS listener, for UDP and TCP. Empty disables it."`
	Domain         string        `koanf:"domain" doc:"DNS domain under which services are resolved, as web.svc.DOMAIN."`
	ConsulDomain   string        `koanf:"consul_domain" doc:"DNS domain for Consul-style names, as web.service.DOMAIN. Empty disables them."`
	TTL            time.Duration `koanf:"ttl" doc:"TTL of DNS records, in whole seconds. 0 prevents caching by resolvers."`
	MaxUDPBytes    int           `koanf:"max_udp_bytes" doc:"Maximum size of a DNS response over UDP, for clients that accept that size. A longer response is truncated so that the client retries over TCP. Use 1232 if large packets get lost."`
	Forward        []string      `koanf:"forward" doc:"Upstream DNS servers (host:port) for all other names, tried in order. If empty, such queries get REFUSED."`
	ForwardTimeout time.Duration `koanf:"forward_timeout" doc:"Timeout for each upstream DNS server."`
	MaxForwards    int           `koanf:"max_forwards" doc:"Maximum number of concurrent forwarded DNS queries. Further queries get SERVFAIL, unless their client's IP address has less than a sixteenth of the limit."`
	KeptBytes      int           `koanf:"kept_bytes" doc:"Size of the DNS response cache, in bytes. A response is cached until its service changes."`
}

// DefaultConfig returns the default settings.
func DefaultConfig() Config {
	return Config{
		Listen: "127.0.0.1:8600", Domain: "nekoq", ConsulDomain: "consul", MaxUDPBytes: 8192,
		Forward: []string{}, ForwardTimeout: 2 * time.Second, MaxForwards: 1000, KeptBytes: 32 << 20,
	}
}

// Validate returns an error for each invalid setting. Field paths are relative to the section.
func (c Config) Validate() []error {
	var problems errs.Limits
	problems.Want(c.Listen == "" || isAddress(c.Listen), "listen", c.Listen, "host:port, such as 127.0.0.1:8600, or empty to disable it")
	const domain = "a domain such as nekoq or nekoq.example.org: labels of 1 to 63 letters, digits and -, up to 100 bytes in total"
	problems.Want(isDomain(c.Domain), "domain", c.Domain, domain)
	problems.Want(c.ConsulDomain == "" || (isDomain(c.ConsulDomain) && !strings.EqualFold(c.Domain, c.ConsulDomain)),
		"consul_domain", c.ConsulDomain, domain+", different from domain; or empty to disable it")
	problems.Want(c.TTL%time.Second == 0 && c.TTL >= 0 && c.TTL <= 24*time.Hour, "ttl", c.TTL, "whole seconds from 0s to 24h")
	problems.Number("max_udp_bytes", int64(c.MaxUDPBytes), 512, 65000, "bytes")
	for _, addr := range c.Forward {
		problems.Want(isAddress(addr), "forward", addr, "host:port, such as 10.0.0.2:53")
	}
	problems.Time("forward_timeout", c.ForwardTimeout, 10*time.Millisecond, time.Minute)
	problems.Number("max_forwards", int64(c.MaxForwards), 1, 100_000, "")
	problems.Number("kept_bytes", int64(c.KeptBytes), 1<<20, 4<<30, "bytes")
	return problems
}

func isAddress(addr string) bool {
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		return false
	}
	_, err = strconv.ParseUint(port, 10, 16)
	return err == nil
}

func isDomain(name string) bool {
	return len(name) <= 100 && !strings.HasSuffix(name, ".") && isHostName(name)
}

// isHostLabel reports whether label is valid in a host name. Underscores are allowed.
func isHostLabel(label string) bool {
	return label != "" && len(label) <= 63 && ascii.IsAlnumOr(label, "-_")
}

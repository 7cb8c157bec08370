package dns

import (
	"context"
	"time"

	"github.com/miekg/dns"
)

// forwarder sends queries for names outside the local zones to the upstream servers in naming.dns.forward.
type forwarder struct {
	servers []string
	timeout time.Duration
	pending chan struct{} // semaphore that limits concurrent upstream queries
}

func newForwarder(cfg Config) *forwarder {
	return &forwarder{servers: cfg.Forward, timeout: cfg.ForwardTimeout, pending: make(chan struct{}, cfg.MaxForwards)}
}

func (f *forwarder) isEnabled() bool { return len(f.servers) > 0 }

// appendResponse appends the upstream response or an error response. It always responds, because clients
// and resolvers treat a silent server as dead.
func (f *forwarder) appendResponse(ctx context.Context, dst []byte, req *dns.Msg, tcp bool) []byte {
	if !f.isEnabled() {
		return appendError(dst, req, dns.RcodeRefused, nil)
	}
	if m := f.exchange(ctx, req.Copy(), tcp); m != nil {
		m.Id, m.Compress = req.Id, true
		if out, err := m.Pack(); err == nil {
			return append(dst, out...)
		}
	}
	return appendError(dst, req, dns.RcodeServerFailure, nil)
}

// lookup queries the upstream servers. It returns nil if the response is truncated, or has an error other
// than NXDOMAIN.
func (f *forwarder) lookup(ctx context.Context, name string, qtype uint16) *dns.Msg {
	m := f.exchange(ctx, new(dns.Msg).SetQuestion(name, qtype).SetEdns0(ednsSize, false /* dnssecOK */), false /* tcp */)
	if m == nil || m.Truncated || (m.Rcode != dns.RcodeSuccess && m.Rcode != dns.RcodeNameError) {
		return nil
	}
	return m
}

// exchange tries the servers in order. It returns nil if all fail, or if too many queries are pending.
func (f *forwarder) exchange(ctx context.Context, query *dns.Msg, tcp bool) *dns.Msg {
	select {
	case f.pending <- struct{}{}:
		defer func() { <-f.pending }()
	default:
		return nil
	}

	client := dns.Client{Net: "udp", Timeout: f.timeout, UDPSize: ednsSize}
	if tcp {
		client.Net = "tcp"
	}
	for _, server := range f.servers {
		query.Id = dns.Id()
		ctx, cancel := context.WithTimeout(ctx, f.timeout)
		m, _, err := client.ExchangeContext(ctx, query, server)
		cancel()
		if err == nil && m.Rcode != dns.RcodeServerFailure {
			return m
		}
	}
	return nil
}

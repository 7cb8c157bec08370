package dns

import (
	"context"
	"net"
	"time"

	"github.com/miekg/dns"

	"nekoq/internal/share"
	"nekoq/services/console"
	"nekoq/services/errs"
)

// forwarder sends queries for names outside the local zones to the upstream servers in naming.dns.forward.
type forwarder struct {
	servers    []string
	timeout    time.Duration
	maxPending int64
	pending    share.Counter // the upstream queries, by the IP address of their client
}

func newForwarder(cfg Config) *forwarder {
	return &forwarder{servers: cfg.Forward, timeout: cfg.ForwardTimeout, maxPending: int64(cfg.MaxForwards)}
}

type clientKey struct{}

// withClient returns the context for the queries of a client.
func withClient(ctx context.Context, client net.Addr) context.Context {
	return context.WithValue(ctx, clientKey{}, client)
}

// clientIP returns the IP address of the client of withClient, or "".
func clientIP(ctx context.Context) string {
	client, ok := ctx.Value(clientKey{}).(net.Addr)
	if !ok {
		return ""
	}
	ip, _, _ := net.SplitHostPort(client.String())
	return ip
}

const forwardsSetting = "naming.dns.max_forwards"

func (f *forwarder) usage(context.Context) share.Usage {
	return f.pending.Usage(share.Limit{Max: f.maxPending, Holders: "address"})
}

// Rules returns the console's warning for the limit of forwarded queries on this node.
func (s *Door) Rules(node string) []console.Rule {
	limit := console.SharedLimit{
		Name: forwardsSetting, Items: "forwarded DNS queries", Node: node, Usage: s.responder.upstream.usage, Link: console.Link("services", ""),
		Remedy: "Check the upstream servers, stop the program that sends too many queries, or raise " + forwardsSetting,
	}
	return []console.Rule{limit.Rule()}
}

func (f *forwarder) isEnabled() bool { return len(f.servers) > 0 }

// appendResponse appends the upstream response or an error response. It always responds, because clients
// and resolvers treat a silent server as dead.
func (f *forwarder) appendResponse(ctx context.Context, dst []byte, req *dns.Msg, tcp bool) []byte {
	if !f.isEnabled() {
		return appendError(dst, req, dns.RcodeRefused, nil)
	}

	m, overLimit := f.exchange(ctx, req.Copy(), tcp)
	if m != nil {
		m.Id, m.Compress = req.Id, true
		if out, err := m.Pack(); err == nil {
			return append(dst, out...)
		}
	}
	return appendError(dst, req, dns.RcodeServerFailure, overLimit)
}

// lookup queries the upstream servers. It returns nil if the response is truncated, or has an error other
// than NXDOMAIN.
func (f *forwarder) lookup(ctx context.Context, name string, qtype uint16) *dns.Msg {
	m, _ := f.exchange(ctx, new(dns.Msg).SetQuestion(name, qtype).SetEdns0(ednsSize, false /* dnssecOK */), false /* tcp */)
	if m == nil || m.Truncated || (m.Rcode != dns.RcodeSuccess && m.Rcode != dns.RcodeNameError) {
		return nil
	}
	return m
}

// exchange tries the servers in order. It returns nil if all fail, and also an error if too many queries are pending.
func (f *forwarder) exchange(ctx context.Context, query *dns.Msg, tcp bool) (*dns.Msg, error) {
	from := clientIP(ctx)
	if !f.pending.Acquire(f.maxPending, from, 1) {
		return nil, errs.New(errs.TooManyRequests, "too many forwarded queries: %s; try again, or raise %s", f.usage(ctx), forwardsSetting)
	}
	defer f.pending.Release(from, 1)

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
			return m, nil
		}
	}
	return nil, nil
}

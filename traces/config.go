package traces

import (
	"net"
	"net/http"
	"net/url"
	"strings"

	"golang.org/x/net/http/httpguts"

	"nekoq/services/errs"
	"nekoq/traces/api"
)

// Config is the section [traces].
type Config struct {
	MaxDiskBytes        int64  `koanf:"max_disk_bytes" doc:"Disk budget of this node for spans, logs and span metrics. The oldest data of the largest services is dropped first."`
	MaxRecordsPerSecond int64  `koanf:"max_records_per_second" doc:"Spans and log records that this node accepts per second. Further requests get status 429, except that a user who sends less than a sixteenth of it is still served, up to an eighth beyond it."`
	MaxConcurrent       int64  `koanf:"max_concurrent_requests" doc:"OTLP requests that this node decodes and stores at once. Further requests wait up to 5 s, and then get status 429. The user with the fewest requests goes first."`
	GRPCListen          string `koanf:"grpc_listen" doc:"Address (host:port) of the listener for OTLP over gRPC, such as 127.0.0.1:4317. Empty disables it. Its TLS mode is tls.grpc."`

	ForwardEndpoint   string `koanf:"forward_endpoint" doc:"Base URL of an OTLP/HTTP endpoint that receives a copy of all spans and logs, such as https://collector:4318. Empty disables forwarding."`
	ForwardHeaders    string `koanf:"forward_headers" secret:"true" doc:"Headers of forwarded requests, as NAME=VALUE,NAME=VALUE with percent-encoded values."`
	ForwardQueueBytes int64  `koanf:"forward_queue_bytes" doc:"Memory for compressed requests that wait to be forwarded. What does not fit is dropped, or gets status 429 with forward_only."`
	ForwardOnly       bool   `koanf:"forward_only" doc:"Forward spans and logs without storing them. Span metrics are still kept."`
}

// DefaultConfig returns the default settings.
func DefaultConfig() Config {
	return Config{MaxDiskBytes: 4 << 30, MaxRecordsPerSecond: 100_000, MaxConcurrent: 4, ForwardQueueBytes: 32 << 20}
}

// Validate returns all invalid settings.
func (c Config) Validate() []error {
	var bad errs.Limits
	bad.Number("max_disk_bytes", c.MaxDiskBytes, 16<<20, 1<<44, "bytes")
	bad.Number("max_records_per_second", c.MaxRecordsPerSecond, 1, 100_000_000, "records")
	bad.Number("max_concurrent_requests", c.MaxConcurrent, 1, 1024, "requests")
	_, port, err := net.SplitHostPort(c.GRPCListen)
	bad.Want(c.GRPCListen == "" || (err == nil && port != ""), "grpc_listen", c.GRPCListen,
		"host:port, such as 127.0.0.1:4317, or empty to disable the listener")

	if _, err := c.forwardURL(); err != nil {
		bad = append(bad, err)
	}
	if _, err := c.forwardHeader(); err != nil {
		bad = append(bad, err)
	}
	bad.Number("forward_queue_bytes", c.ForwardQueueBytes, api.MaxRequestBytes, 1<<36, "bytes")
	bad.Want(!c.ForwardOnly || c.ForwardEndpoint != "", "forward_only", c.ForwardOnly, "false while forward_endpoint is empty")
	return bad
}

// forwardURL returns nil if forwarding is disabled.
func (c Config) forwardURL() (*url.URL, error) {
	if c.ForwardEndpoint == "" {
		return nil, nil
	}
	if strings.ContainsAny(c.ForwardEndpoint, "@?#") {
		return nil, errs.Invalid("forward_endpoint", "(hidden)",
			"a URL without credentials, query or fragment; put credentials into forward_headers")
	}

	u, err := url.Parse(c.ForwardEndpoint)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Hostname() == "" {
		return nil, errs.Invalid("forward_endpoint", c.ForwardEndpoint, "an http or https URL, such as https://collector:4318")
	}
	if path := strings.TrimSuffix(u.Path, "/"); strings.HasSuffix(path, "/v1/traces") || strings.HasSuffix(path, "/v1/logs") {
		return nil, errs.Invalid("forward_endpoint", c.ForwardEndpoint, "the base URL, without /v1/traces or /v1/logs")
	}
	return u, nil
}

// forwardHeader parses the format of OTEL_EXPORTER_OTLP_HEADERS.
func (c Config) forwardHeader() (http.Header, error) {
	header := http.Header{}
	if c.ForwardHeaders == "" {
		return header, nil
	}

	for pair := range strings.SplitSeq(c.ForwardHeaders, ",") {
		name, encoded, found := strings.Cut(pair, "=")
		name = strings.TrimSpace(name)
		value, err := url.PathUnescape(strings.TrimSpace(encoded))
		if !found || err != nil || !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value) {
			return nil, errs.Invalid("forward_headers", "(hidden)", "NAME=VALUE,NAME=VALUE with percent-encoded values")
		}
		header.Add(name, value)
	}
	return header, nil
}

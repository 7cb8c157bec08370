package httpapi

import (
	"net"
	"time"

	"nekoq/services/errs"
)

// Access log levels of Config.AccessLog.
const (
	AccessLogOff    = "off"
	AccessLogErrors = "errors"
	AccessLogAll    = "all"
)

// Config is the [http] section.
type Config struct {
	Listen                string        `koanf:"listen" doc:"Address (host:port) of the HTTP listener."`
	MaxBodyBytes          int64         `koanf:"max_body_bytes" doc:"Maximum size of a request body in bytes, unless the route has its own limit."`
	MaxHeaderBytes        int64         `koanf:"max_header_bytes" doc:"Maximum size of the request line and headers together, in bytes."`
	MaxConcurrentRequests int64         `koanf:"max_concurrent_requests" live:"true" doc:"Maximum number of concurrent requests, excluding waiting long polls and streams. Further requests get 429, except health checks and those of users who have few."`
	MaxWaiting            int64         `koanf:"max_waiting" live:"true" doc:"Maximum number of waiting long polls and event streams. Further ones get 429, except those of users who have few."`
	RequestTimeout        time.Duration `koanf:"request_timeout" doc:"Timeout of a request. A client can shorten it with the Request-Timeout header. Long polls and streams have separate limits."`
	LongRequestTimeout    time.Duration `koanf:"long_request_timeout" doc:"Timeout of requests whose work grows with the stored data: import, export, clone, compare, range delete, rollback, diff, defragmentation and hash comparison."`
	MaxWait               time.Duration `koanf:"max_wait" live:"true" doc:"Maximum value of a long poll's wait parameter."`
	StreamHeartbeat       time.Duration `koanf:"stream_heartbeat" live:"true" doc:"Interval of keep-alive comments on an idle event stream, which detect dead connections."`
	StreamWriteTimeout    time.Duration `koanf:"stream_write_timeout" live:"true" doc:"Timeout of one write to a stream. A slower client is disconnected."`
	ReadHeaderTimeout     time.Duration `koanf:"read_header_timeout" doc:"Timeout for reading the request headers."`
	BodyReadTimeout       time.Duration `koanf:"body_read_timeout" live:"true" doc:"Timeout for reading the request body."`
	IdleTimeout           time.Duration `koanf:"idle_timeout" doc:"Time after which an idle keep-alive connection is closed."`
	DrainTimeout          time.Duration `koanf:"drain_timeout" doc:"Maximum time that shutdown waits for running HTTP requests. Unless it is set, a node that has other nodes waits 45s."`
	DefaultPageSize       int           `koanf:"default_page_size" doc:"Number of items in a list page when the request sets no limit."`
	MaxPageSize           int           `koanf:"max_page_size" doc:"Maximum number of items in a list page."`
	AccessLog             string        `koanf:"access_log" live:"true" doc:"Requests to log: off (only internal errors), errors (status 5xx, or slower than slow_request) or all."`
	SlowRequest           time.Duration `koanf:"slow_request" live:"true" doc:"Requests slower than this are logged even if they succeed. 0 disables this."`
	Gzip                  bool          `koanf:"gzip" doc:"Compress responses for clients that accept gzip."`
	GzipMinBytes          int64         `koanf:"gzip_min_bytes" doc:"Minimum size of a response to compress, in bytes."`
	Pprof                 bool          `koanf:"pprof" doc:"Serve Go profiles under /debug/pprof/."`
}

// DefaultConfig returns the default settings.
func DefaultConfig() Config {
	return Config{
		Listen:                "127.0.0.1:9310",
		MaxBodyBytes:          2 << 20,
		MaxHeaderBytes:        64 << 10,
		MaxConcurrentRequests: 4096,
		MaxWaiting:            20000,
		RequestTimeout:        30 * time.Second,
		LongRequestTimeout:    10 * time.Minute,
		MaxWait:               10 * time.Minute,
		StreamHeartbeat:       15 * time.Second,
		StreamWriteTimeout:    10 * time.Second,
		ReadHeaderTimeout:     10 * time.Second,
		BodyReadTimeout:       30 * time.Second,
		IdleTimeout:           2 * time.Minute,
		DrainTimeout:          15 * time.Second,
		DefaultPageSize:       100,
		MaxPageSize:           1000,
		AccessLog:             AccessLogErrors,
		SlowRequest:           time.Second,
		Gzip:                  true,
		GzipMinBytes:          8 << 10,
	}
}

// Validate returns an invalid_argument error for each invalid setting. Field paths are relative to the section.
func (c Config) Validate() []error {
	var problems errs.Limits
	_, port, err := net.SplitHostPort(c.Listen)
	problems.Want(err == nil && port != "", "listen", c.Listen, "host:port, such as 127.0.0.1:9310")

	atLeast := func(field string, v, low int64) { problems.Want(v >= low, field, v, "at least "+itoa(low)) }
	atLeast("max_body_bytes", c.MaxBodyBytes, 1)
	problems.Number("max_header_bytes", c.MaxHeaderBytes, 1024, 1<<30, "")
	atLeast("max_concurrent_requests", c.MaxConcurrentRequests, 1)
	atLeast("max_waiting", c.MaxWaiting, 1)
	atLeast("default_page_size", int64(c.DefaultPageSize), 1)
	atLeast("max_page_size", int64(c.MaxPageSize), 1)
	atLeast("gzip_min_bytes", c.GzipMinBytes, 0)

	positiveDuration := func(field string, v time.Duration) {
		problems.Want(v > 0 && v <= 24*time.Hour, field, v, "above 0s, at most 24h0m0s")
	}
	positiveDuration("request_timeout", c.RequestTimeout)
	positiveDuration("long_request_timeout", c.LongRequestTimeout)
	positiveDuration("max_wait", c.MaxWait)
	positiveDuration("stream_heartbeat", c.StreamHeartbeat)
	positiveDuration("stream_write_timeout", c.StreamWriteTimeout)
	positiveDuration("read_header_timeout", c.ReadHeaderTimeout)
	positiveDuration("body_read_timeout", c.BodyReadTimeout)
	positiveDuration("idle_timeout", c.IdleTimeout)
	positiveDuration("drain_timeout", c.DrainTimeout)

	problems.Time("slow_request", c.SlowRequest, 0, 24*time.Hour)
	problems.Want(c.DefaultPageSize <= c.MaxPageSize || c.MaxPageSize < 1, "default_page_size",
		c.DefaultPageSize, "at most max_page_size = "+itoa(int64(c.MaxPageSize)))
	problems.Want(c.AccessLog == AccessLogOff || c.AccessLog == AccessLogErrors ||
		c.AccessLog == AccessLogAll, "access_log", c.AccessLog, "off, errors or all")
	return problems
}

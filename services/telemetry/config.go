package telemetry

import (
	"log/slog"
	"net/url"
	"strings"
	"time"

	"nekoq/services/errs"
)

// Log formats of Config.LogFormat.
const (
	FormatText = "text"
	FormatJSON = "json"
)

// Config is the [telemetry] section.
type Config struct {
	LogLevel         string        `koanf:"log_level" live:"true" doc:"Minimum log level: debug, info, warn or error."`
	LogFormat        string        `koanf:"log_format" doc:"Log format: text or json."`
	LogSource        bool          `koanf:"log_source" doc:"Add the source file and line to each log entry."`
	AccessLogFlush   time.Duration `koanf:"access_log_flush" doc:"Maximum time that an access log entry is buffered before it is written."`
	TraceEndpoint    string        `koanf:"trace_endpoint" doc:"OTLP/HTTP endpoint for traces, such as http://127.0.0.1:4318. Empty disables tracing."`
	TraceSampleRatio float64       `koanf:"trace_sample_ratio" doc:"Fraction of requests to trace, from 0 to 1, unless the caller has made the sampling decision."`
	TraceTimeout     time.Duration `koanf:"trace_timeout" doc:"Timeout of one trace export."`
}

// DefaultConfig returns the default settings.
func DefaultConfig() Config {
	return Config{
		LogLevel: "info", LogFormat: FormatText, AccessLogFlush: 200 * time.Millisecond,
		TraceSampleRatio: 1, TraceTimeout: 10 * time.Second,
	}
}

// Validate returns an error for each invalid setting. Field paths are relative to the section.
func (c Config) Validate() []error {
	var problems errs.Limits
	if _, err := ParseLevel(c.LogLevel); err != nil {
		problems = append(problems, err)
	}

	problems.Want(c.LogFormat == FormatText || c.LogFormat == FormatJSON, "log_format", c.LogFormat, "text or json")
	problems.Want(c.AccessLogFlush > 0, "access_log_flush", c.AccessLogFlush, "a duration above 0, such as 200ms")

	if c.TraceEndpoint != "" {
		u, err := url.Parse(c.TraceEndpoint)
		isHTTP := err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Host != ""
		problems.Want(isHTTP, "trace_endpoint", c.TraceEndpoint, "an http:// or https:// URL, or empty to disable tracing")
	}
	problems.Want(c.TraceSampleRatio >= 0 && c.TraceSampleRatio <= 1, "trace_sample_ratio", c.TraceSampleRatio, "a number from 0 to 1")
	problems.Want(c.TraceTimeout > 0, "trace_timeout", c.TraceTimeout, "a duration above 0, such as 10s")
	return problems
}

// ParseLevel parses the name of a log level, ignoring case.
func ParseLevel(name string) (slog.Level, error) {
	switch strings.ToLower(name) {
	case "debug":
		return slog.LevelDebug, nil
	case "info":
		return slog.LevelInfo, nil
	case "warn":
		return slog.LevelWarn, nil
	case "error":
		return slog.LevelError, nil
	}
	return 0, errs.Invalid("log_level", name, "debug, info, warn or error")
}

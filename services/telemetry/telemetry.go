package telemetry

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"runtime"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
)

// Info identifies the process in metrics and traces.
type Info struct {
	Version, Commit string
	NodeID          string
}

// Telemetry is one process's log, metrics and traces.
type Telemetry struct {
	// Log writes each line immediately. AccessLog has the same format, level and output, but is buffered,
	// so that many requests share one system call.
	Log, AccessLog *slog.Logger
	// Registry holds all metrics, including those of the Go runtime, the process and the build.
	Registry *prometheus.Registry
	// Tail has the last lines of both logs.
	Tail *Tail
	// Tracing is off, and costs nothing, unless an endpoint is configured.
	Tracing *Tracing

	level        *slog.LevelVar
	accessBuffer *LineBuffer
	out          *output
}

// New sets up logging, metrics and tracing. Logs go to out, or to os.Stderr if out is nil.
func New(ctx context.Context, cfg Config, info Info, out io.Writer) (*Telemetry, error) {
	if list := cfg.Validate(); len(list) > 0 {
		return nil, errors.Join(list...)
	}
	out = cmp.Or[io.Writer](out, os.Stderr)

	shared := newOutput(out, cfg)
	t := &Telemetry{level: new(slog.LevelVar), accessBuffer: NewLineBuffer(shared, cfg.AccessLogFlush), Tail: shared.tail, out: shared}
	if err := t.SetLevel(cfg.LogLevel); err != nil {
		return nil, err
	}

	t.Log = slog.New(newHandler(shared, cfg, t.level, redact))
	t.AccessLog = slog.New(newHandler(t.accessBuffer, cfg, t.level, nil))
	t.Registry = newRegistry(info)

	tracing, err := newTracing(ctx, cfg, info, t.Log)
	if err != nil {
		return nil, err
	}
	t.Tracing = tracing
	return t, nil
}

// Print writes unformatted text to the log output. The text is not added to Tail.
func (t *Telemetry) Print(text string) { t.out.write([]byte(text)) }

// SetLevel changes the minimum log level: debug, info, warn or error.
func (t *Telemetry) SetLevel(name string) error {
	l, err := ParseLevel(name)
	if err != nil {
		return err
	}
	t.level.Set(l)
	return nil
}

// Shutdown flushes the access log and pending spans. Log remains usable.
func (t *Telemetry) Shutdown(ctx context.Context) error {
	return errors.Join(t.Tracing.shutdown(ctx), t.accessBuffer.Close())
}

func newRegistry(info Info) *prometheus.Registry {
	reg := prometheus.NewRegistry()
	build := prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "nekoq_build_info", Help: "Always 1. The labels identify the build and the node.",
		ConstLabels: prometheus.Labels{"version": info.Version, "commit": info.Commit, "go": runtime.Version(), "node": info.NodeID},
	})
	build.Set(1)
	reg.MustRegister(build, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return reg
}

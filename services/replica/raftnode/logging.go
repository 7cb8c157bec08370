package raftnode

import (
	"context"
	"io"
	"log"
	"log/slog"

	"github.com/hashicorp/go-hclog"
)

// hclogger adapts slog to the logger interface of hashicorp/raft and raft-wal.
type hclogger struct {
	log  *slog.Logger
	name string
	args []any
}

var _ hclog.Logger = (*hclogger)(nil)

func slogLevel(l hclog.Level) slog.Level {
	switch l {
	case hclog.Error:
		return slog.LevelError
	case hclog.Warn:
		return slog.LevelWarn
	case hclog.Info:
		return slog.LevelInfo
	default:
		return slog.LevelDebug
	}
}

// missingPrevLogMessage is raft's warning about a request whose previous entry the follower does not have
// yet. Every request in a pipeline causes it after one was rejected, so it is demoted. If a follower really
// lags, the leader logs that.
const missingPrevLogMessage = "failed to get previous log"

// isFirstCatchUp reports whether the log message is about a follower with an empty log, which is normal
// for a new node.
func isFirstCatchUp(msg string, args []any) bool {
	last := len(args) - 1
	return msg == "appendEntries rejected, sending older logs" && last > 0 && args[last-1] == "next" && args[last] == uint64(1)
}

// peerErrorLevels demotes raft's errors about other nodes, which every clean stop causes on all nodes. The
// sender of a request warns, so its receiver need not. Package peer reports a node that stays away.
var peerErrorLevels = map[string]slog.Level{
	"failed to accept connection":               slog.LevelWarn,
	"failed to appendEntries to":                slog.LevelWarn,
	"failed to heartbeat to":                    slog.LevelDebug, // several times a second
	"failed to make requestVote RPC":            slog.LevelWarn,
	"failed to pipeline appendEntries":          slog.LevelWarn,
	"failed to start pipeline replication to":   slog.LevelWarn,
	"peer has newer term, stopping replication": slog.LevelInfo, // after a transfer of leadership
	"failed to decode incoming command":         slog.LevelDebug,
	"failed to flush response":                  slog.LevelDebug,

	// A non-voter logs these whenever it has no leader.
	"no known peers, aborting election":                   slog.LevelDebug,
	"not part of stable configuration, aborting election": slog.LevelDebug,
}

func (l *hclogger) Log(level hclog.Level, msg string, args ...any) {
	lv, demoted := peerErrorLevels[msg]
	if !demoted {
		lv = slogLevel(level)
	}
	if msg == missingPrevLogMessage || isFirstCatchUp(msg, args) {
		lv = slog.LevelDebug
	}
	if !l.log.Enabled(context.Background(), lv) {
		return
	}
	for i, a := range args {
		if f, ok := a.(hclog.Format); ok && len(f) > 0 {
			args[i] = slog.AnyValue(f[1:])
		}
	}
	l.log.Log(context.Background(), lv, msg, args...)
}

func (l *hclogger) Trace(msg string, args ...any) { l.Log(hclog.Trace, msg, args...) }
func (l *hclogger) Debug(msg string, args ...any) { l.Log(hclog.Debug, msg, args...) }
func (l *hclogger) Info(msg string, args ...any)  { l.Log(hclog.Info, msg, args...) }
func (l *hclogger) Warn(msg string, args ...any)  { l.Log(hclog.Warn, msg, args...) }
func (l *hclogger) Error(msg string, args ...any) { l.Log(hclog.Error, msg, args...) }

func (l *hclogger) IsTrace() bool { return l.IsDebug() }
func (l *hclogger) IsDebug() bool { return l.log.Enabled(context.Background(), slog.LevelDebug) }
func (l *hclogger) IsInfo() bool  { return l.log.Enabled(context.Background(), slog.LevelInfo) }
func (l *hclogger) IsWarn() bool  { return l.log.Enabled(context.Background(), slog.LevelWarn) }
func (l *hclogger) IsError() bool { return l.log.Enabled(context.Background(), slog.LevelError) }

func (l *hclogger) ImpliedArgs() []any { return l.args }
func (l *hclogger) Name() string       { return l.name }

func (l *hclogger) With(args ...any) hclog.Logger {
	return &hclogger{log: l.log.With(args...), name: l.name, args: append(append([]any(nil), l.args...), args...)}
}

func (l *hclogger) Named(name string) hclog.Logger {
	if l.name != "" {
		name = l.name + "." + name
	}
	return l.ResetNamed(name)
}

func (l *hclogger) ResetNamed(name string) hclog.Logger {
	return &hclogger{log: l.log, name: name, args: l.args}
}

func (l *hclogger) SetLevel(hclog.Level) {}

func (l *hclogger) GetLevel() hclog.Level {
	for _, lv := range []hclog.Level{hclog.Debug, hclog.Info, hclog.Warn} {
		if l.log.Enabled(context.Background(), slogLevel(lv)) {
			return lv
		}
	}
	return hclog.Error
}

func (l *hclogger) StandardLogger(opts *hclog.StandardLoggerOptions) *log.Logger {
	return log.New(l.StandardWriter(opts), "", 0)
}

func (l *hclogger) StandardWriter(*hclog.StandardLoggerOptions) io.Writer {
	return writerFunc(func(p []byte) (int, error) {
		l.Info(string(p))
		return len(p), nil
	})
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

package broker

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"nekoq/services/errs"
)

// logger takes the lines of nats-server. What it would end the process for ends the door:
// its own logger calls os.Exit, and without one the server goes on in half.
type logger struct {
	log       *slog.Logger
	fail      func(error)
	health    *streamHealth // nil for a server that is not started anew
	ofCallers logLimit
}

func (l *logger) Noticef(format string, v ...any) { l.write(slog.LevelDebug, format, v) }
func (l *logger) Debugf(format string, v ...any)  { l.write(slog.LevelDebug, format, v) }
func (l *logger) Tracef(format string, v ...any)  { l.write(slog.LevelDebug, format, v) }
func (l *logger) Errorf(format string, v ...any)  { l.write(slog.LevelWarn, format, v) }

// Warnf leaves out that certificates of routes are not verified: trust.Keeper verifies them, and the
// library only sees that it is not to do it.
func (l *logger) Warnf(format string, v ...any) {
	if !strings.Contains(format, "hostname of solicited routes will not be verified") {
		l.write(slog.LevelWarn, format, v)
	}
}

func (l *logger) Fatalf(format string, v ...any) {
	l.fail(errs.New(errs.Unavailable, "the NATS door cannot go on: %s", fmt.Sprintf(format, v...)))
}

func (l *logger) write(level slog.Level, format string, v []any) {
	if level >= slog.LevelWarn && l.health != nil {
		l.health.noteLine(format)
	}
	if !l.log.Enabled(context.Background(), level) {
		return
	}

	// The server has a line for each caller that fails at a front, and a flood must not fill the disk.
	text := fmt.Sprintf(format, v...)
	ofCaller := strings.Contains(text, " - rid:") || strings.Contains(text, "websocket")
	if level >= slog.LevelWarn && ofCaller && !l.ofCallers.allow(20, 10*time.Second) {
		level = slog.LevelDebug
	}
	l.log.Log(context.Background(), level, "nats: "+text)
}

// logLimit bounds the lines of the log that strangers can cause.
type logLimit struct {
	mu    sync.Mutex
	since time.Time
	lines int
}

// allow counts a line, and tells whether it is among the first ones of its period.
func (l *logLimit) allow(most int, period time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now := time.Now(); now.Sub(l.since) > period {
		l.since, l.lines = now, 0
	}
	l.lines++
	return l.lines <= most
}

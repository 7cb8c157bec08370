package broker

import (
	"context"
	"fmt"
	"log/slog"
	"strings"

	"nekoq/services/errs"
)

// logger takes the lines of nats-server. What it would end the process for ends the door:
// its own logger calls os.Exit, and without one the server goes on in half.
type logger struct {
	log    *slog.Logger
	fail   func(error)
	health *streamHealth // nil for a server that is not started anew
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
	if l.log.Enabled(context.Background(), level) {
		l.log.Log(context.Background(), level, "nats: "+fmt.Sprintf(format, v...))
	}
}

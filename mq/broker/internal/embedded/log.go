package embedded

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"nekoq/internal/natsserver"
	"nekoq/mq/broker/internal/loglimit"
	"nekoq/services/errs"
)

// Logger adapts nats-server's logging to slog, and passes fatal errors to Fail. The server's own logger
// would call os.Exit, and without a logger the server would keep running half started.
//
// A line can contain a client's text, so only the server's own words choose its level.
type Logger struct {
	Log     *slog.Logger
	Fail    func(error)
	Started time.Time // zero for a temporary server

	OnError func() // nil for a temporary server

	hangups streak // routes that the peer closed

	// A flood of these must neither fill the disk nor hide the others.
	slowConsumers, failedRoutes, failedUpgrades loglimit.Limit
}

// Debugf logs at debug level.
func (l *Logger) Debugf(format string, v ...any) {
	l.write(slog.LevelDebug, natsserver.ParseLogLine(format, v))
}

// Tracef logs at debug level.
func (l *Logger) Tracef(format string, v ...any) { l.Debugf(format, v...) }

// Noticef logs at debug level, except for slow consumer notices, which mean lost messages.
func (l *Logger) Noticef(format string, v ...any) {
	line := natsserver.ParseLogLine(format, v)
	level := slog.LevelDebug
	isSlow := strings.HasPrefix(line.Format, "Slow Consumer") && !strings.HasPrefix(line.Format, "Slow Consumer Recovered")
	if isSlow && l.slowConsumers.Allow(20, 10*time.Second) {
		level = slog.LevelWarn
	}
	l.write(level, line)
}

// Warnf logs at warning level, unless the line is noise.
func (l *Logger) Warnf(format string, v ...any) {
	line := natsserver.ParseLogLine(format, v)

	level := slog.LevelWarn
	if l.isNoise(line) {
		level = slog.LevelDebug
	}
	l.write(level, line)
}

// Errorf calls OnError, and logs as Warnf does.
func (l *Logger) Errorf(format string, v ...any) {
	if l.OnError != nil {
		l.OnError()
	}
	l.Warnf(format, v...)
}

// Fatalf calls Fail.
func (l *Logger) Fatalf(format string, v ...any) {
	l.Fail(errs.New(errs.Unavailable, "the NATS listener failed: %s", natsserver.ParseLogLine(format, v)))
}

func (l *Logger) write(level slog.Level, line natsserver.LogLine) {
	if l.Log.Enabled(context.Background(), level) {
		l.Log.Log(context.Background(), level, "nats: "+line.String())
	}
}

// failedUpgrade matches the errors of WebSocket connections that have no label yet.
var failedUpgrade = regexp.MustCompile(`^(?:websocket: |\S+ - websocket handshake error)`)

// isNoise reports whether a warning is expected, or part of a flood of failed connections.
func (l *Logger) isNoise(line natsserver.LogLine) bool {
	switch line.Kind {
	case natsserver.LeafNode: // the bridge closes its connection before the server stops or restarts
		return strings.HasPrefix(line.Format, "Error flushing")
	case natsserver.Route:
		return l.isPassingHangup(line) || !l.failedRoutes.Allow(20, 10*time.Second)
	case "":
		// trust.Keeper verifies the certificates of routes; nats-server sees only that the standard verification is off.
		return strings.HasPrefix(line.Format, "TLS certificate chain and hostname of solicited routes") || l.isStartupNoise(line.String()) ||
			(failedUpgrade.MatchString(line.Format) && !l.failedUpgrades.Allow(20, 10*time.Second))
	}
	return false
}

const (
	// RouteErrorEvery is the number of failed attempts, a second apart, between nats-server's reports of
	// an unreachable route.
	RouteErrorEvery = 30
	// StartupGrace is how long servers may take to connect and elect a JetStream leader.
	StartupGrace = 30 * time.Second
)

// catchingUp matches the warnings of a readiness check that meets a server between its first contact with the leader and its first entry.
var catchingUp = regexp.MustCompile(`^RAFT \[\w+ - _meta_\] (?:Falling behind in health check|Health check OK)`)

// isStartupNoise reports whether nats-server warns of something that is normal while nodes start one
// after another. It repeats each of these warnings if the condition lasts.
func (l *Logger) isStartupNoise(text string) bool {
	if strings.HasPrefix(text, "Error trying to connect to route (attempt 1)") {
		return true
	}
	if time.Since(l.Started) >= StartupGrace {
		return false
	}
	return catchingUp.MatchString(text) || slices.Contains([]string{
		"Waiting for routing to be established...",
		"JetStream has not established contact with a meta leader",
		"JetStream is not current with the meta leader",
		"JetStream is still recovering meta layer",
	}, text)
}

// isPassingHangup reports whether a peer closed a route, unless that keeps recurring. A peer does so while its
// server starts or restarts, and when two servers have dialled each other. Whether a handshake, a read or a
// write notices it is a matter of timing.
func (l *Logger) isPassingHangup(line natsserver.LogLine) bool {
	hungUp := slices.ContainsFunc([]error{io.EOF, io.ErrUnexpectedEOF, syscall.ECONNRESET, syscall.EPIPE}, func(hangup error) bool {
		return errors.Is(line.Cause(), hangup)
	})
	return hungUp && l.hangups.extend(time.Now()) < StartupGrace
}

// streak measures how long an event has kept recurring.
type streak struct {
	mu          sync.Mutex
	first, last time.Time
}

// extend records an event and returns the length of its streak, which a pause of a minute ends.
func (s *streak) extend(now time.Time) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Sub(s.last) > time.Minute {
		s.first = now
	}
	s.last = now
	return now.Sub(s.first)
}

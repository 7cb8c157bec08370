package embedded

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// warns reports whether log writes a warning to l.
func warns(l *Logger, log func(string, ...any), format string, v ...any) bool {
	var out strings.Builder
	l.Log = slog.New(slog.NewTextHandler(&out, nil))
	log(format, v...)
	return strings.Contains(out.String(), "level=WARN")
}

func TestStartupNoiseIsAWarningIfItLasts(t *testing.T) {
	const (
		noLeader  = "JetStream has not established contact with a meta leader"
		behind    = "RAFT [BXScrY9i - _meta_] Falling behind in health check, processed %d < leader index %d"
		noRoute   = "Error trying to connect to route (attempt %v): %v"
		handshake = "10.0.0.2:9312 - rid:9 - TLS %s handshake error: %v%s"
	)
	l := &Logger{Started: time.Now().Add(time.Hour)}
	require.False(t, warns(l, l.Warnf, "%s", noLeader))
	require.False(t, warns(l, l.Warnf, behind, 0, 3))
	require.False(t, warns(l, l.Warnf, "RAFT [BXScrY9i - _meta_] Health check OK, no longer falling behind"))
	require.False(t, warns(l, l.Errorf, handshake, "route", io.EOF, ""))
	require.False(t, warns(l, l.Errorf, noRoute, 1, "connection refused"))
	require.True(t, warns(l, l.Errorf, noRoute, 30, "connection refused"))
	require.True(t, warns(l, l.Errorf, handshake, "route", errors.New("the node was removed"), ""))

	l.Started = time.Now().Add(-StartupGrace)
	l.hangups.first, l.hangups.last = l.Started, time.Now().Add(time.Hour)
	require.True(t, warns(l, l.Warnf, "%s", noLeader))
	require.True(t, warns(l, l.Warnf, behind, 0, 3))
	require.True(t, warns(l, l.Errorf, handshake, "route", io.EOF, ""))
}

func TestARouteThatThePeerClosesIsAWarningIfItRecurs(t *testing.T) {
	for _, text := range []string{"TLS route handshake error: %v", "read error: %v", "Error flushing: %v"} {
		for _, cause := range []error{io.EOF, syscall.ECONNRESET, syscall.EPIPE} {
			l, format, err := &Logger{}, "10.0.0.2:9312 - rid:9 - "+text, &net.OpError{Op: "write", Err: cause}
			require.False(t, warns(l, l.Errorf, format, err), format, err)

			l.hangups.first, l.hangups.last = time.Now().Add(-StartupGrace), time.Now().Add(time.Hour)
			require.True(t, warns(l, l.Errorf, format, err), format, err)
		}
	}
}

func TestClosingTheBridgeIsNoWarning(t *testing.T) {
	l := &Logger{}
	require.False(t, warns(l, l.Errorf, "127.0.0.1:39740 - lid:13 - Error flushing: %v", "connection reset by peer"))
	require.True(t, warns(l, l.Errorf, "10.0.0.2:9312 - rid:9 - Error flushing: %v", syscall.EHOSTUNREACH))
}

func TestClientsCannotChooseALogLevel(t *testing.T) {
	l := &Logger{Started: time.Now().Add(time.Hour)}
	for _, name := range []string{
		"websocket", " - rid:1 - TLS route handshake error", " - lid:1 - Error flushing", "hostname of solicited routes will not be verified",
		"Slow Consumer", "Slow Consumer Recovered",
	} {
		label := `10.0.0.7:4000 - cid:5 - "` + name + `" - `
		for range 30 {
			require.True(t, warns(l, l.Errorf, label+"Publish Violation - Subject %q", name), name)
		}
		require.True(t, warns(l, l.Noticef, label+"Slow Consumer Detected: MaxPending of %d Exceeded", 1), name)
		require.False(t, warns(l, l.Noticef, label+"Client connection closed"), name)
	}
}

func TestAFloodHidesOnlyItsOwnKind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &Logger{}
		const upgrade = "127.0.0.1:4000 - websocket handshake error: invalid value for header 'Upgrade'"
		for range 20 {
			require.True(t, warns(l, l.Errorf, upgrade))
		}

		require.False(t, warns(l, l.Errorf, upgrade))
		require.True(t, warns(l, l.Errorf, "10.0.0.2:9312 - rid:9 - authentication error"))
	})
}

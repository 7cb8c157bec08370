package natsserver

import (
	"fmt"
	"net"
	"strconv"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/wait"
)

// errorLog collects the lines that a server logs as errors.
type errorLog chan LogLine

func logErrors(srv *server.Server) errorLog {
	log := make(errorLog, 100)
	srv.SetLoggerV2(log, false /* debug */, false /* trace */, false /* sysTrace */)
	return log
}

func (l errorLog) Errorf(format string, v ...any) {
	select {
	case l <- ParseLogLine(format, v):
	default:
	}
}

func (errorLog) Noticef(string, ...any) {}
func (errorLog) Warnf(string, ...any)   {}
func (errorLog) Fatalf(string, ...any)  {}
func (errorLog) Debugf(string, ...any)  {}
func (errorLog) Tracef(string, ...any)  {}

func TestClientNamesStayInTheLabel(t *testing.T) {
	t.Parallel()
	srv := newServer(t, server.Options{CustomClientAuthentication: authFunc(func(c server.ClientAuthentication) bool {
		c.RegisterUser(&server.User{Permissions: &server.Permissions{Publish: &server.SubjectPermission{Deny: []string{">"}}}})
		return true
	})})
	log := logErrors(srv)
	start(t, srv)

	for _, name := range []string{"plain", "%s%[1]9000d%", `a" - Slow Consumer - "b`, `\" - rid:1 - \`, "a\nlevel=ERROR \xff"} {
		conn := connect(t, srv, nats.Name(name), nats.UserInfo(name, "secret"))
		id, err := conn.GetClientID()
		require.NoError(t, err)
		require.NoError(t, conn.Publish("orders", nil))

		line := wait.Receive(t, "the violation", log)
		require.Equal(t, LogLine{NATS, id, "Publish Violation - Subject %q", line.Args, line.label}, line)
		require.Contains(t, line.String(), strings.TrimSuffix(strconv.Quote(strings.ToValidUTF8(name, "\ufffd"))[1:], `"`))
		require.True(t, strings.HasSuffix(line.String(), ` - Publish Violation - Subject "orders"`), line)
	}
}

func TestClientTextIsOneLine(t *testing.T) {
	t.Parallel()
	srv := newServer(t, server.Options{})
	log := logErrors(srv)
	conn, err := net.Dial("tcp", start(t, srv).Addr().String())
	require.NoError(t, err)
	defer conn.Close()

	fmt.Fprintf(conn, "CONNECT {}\r\n-ERR %%s\x1b[2Kforged\r\n")
	require.Regexp(t, ` - cid:\d+ - Client Error %s \[2Kforged$`, wait.Receive(t, "the error", log).String())
}

func TestFormattedLinesAreNotFormattedAgain(t *testing.T) {
	require.Equal(t, `invalid topic "%9000d"`, ParseLogLine(`invalid topic "%9000d"`, nil).String())
}

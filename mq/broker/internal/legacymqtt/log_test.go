package legacymqtt

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"nekoq/internal/natsserver"
	"nekoq/services/testkit/wait"
)

const (
	consumerFailure = "Unable to add JetStream consumer for subscription on %q: err=%v"
	retainedFailure = "failed to load retained message for subject %q: %v"
)

func TestOnlyTemporaryMQTTSubscriptionFailuresDisconnect(t *testing.T) {
	for _, c := range []struct {
		format string
		cause  error
		want   bool
	}{
		{consumerFailure, errors.New(`timeout after 5s: request type "CC"`), true},
		{consumerFailure, server.NewJSClusterNotAvailError(), true},
		{consumerFailure, server.NewJSInsufficientResourcesError(), true},
		{consumerFailure, server.NewJSMaximumConsumersLimitError(), false},
		{consumerFailure, errors.New(`invalid subject "timeout after temporarily unavailable"`), false},
		{retainedFailure, server.NewJSClusterNotAvailError(), true},
		{retainedFailure, server.NewJSNoMessageFoundError(), false},
	} {
		line := natsserver.ParseLogLine(`127.0.0.1:60868 - mid:71 - "meter" - `+c.format, []any{"a.>", c.cause})
		require.Equal(t, c.want, MustResubscribe(line), line)
		require.EqualValues(t, 71, line.ID)
	}
}

// errorLines passes on the lines that a server logs as errors.
type errorLines struct {
	server.Logger
	lines chan natsserver.LogLine
}

func (l errorLines) Errorf(format string, v ...any) { l.lines <- natsserver.ParseLogLine(format, v) }

type quiet struct{ server.Logger }

func (quiet) Noticef(string, ...any) {}
func (quiet) Warnf(string, ...any)   {}

func TestClientsCannotTriggerTheMQTTLogHooks(t *testing.T) {
	t.Parallel()
	deny := &server.SubjectPermission{Deny: []string{"denied.>"}}
	srv, err := server.NewServer(&server.Options{
		ServerName: "n", Host: "127.0.0.1", Port: -1, NoSigs: true, JetStream: true, StoreDir: t.TempDir(), MQTT: server.MQTTOpts{Host: "127.0.0.1", Port: -1},
		Users: []*server.User{{Username: "u", Permissions: &server.Permissions{Publish: deny, Subscribe: deny}}}, NoAuthUser: "u",
	})
	require.NoError(t, err)
	log := errorLines{quiet{}, make(chan natsserver.LogLine, 1000)}
	srv.SetLoggerV2(log, false /* debug */, false /* trace */, false /* sysTrace */)
	srv.Start()
	defer srv.Shutdown()
	require.True(t, srv.ReadyForConnections(wait.Timeout))
	state, err := srv.Varz(nil)
	require.NoError(t, err)

	// requireHarmless reads the log up to the line about a connection.
	requireHarmless := func(addr string) {
		for found := false; !found; {
			line := wait.Receive(t, "the server logs the client's text", log.lines)
			require.False(t, MustResubscribe(line), line)
			found = strings.HasPrefix(line.String(), addr+" ")
		}
	}
	text := func(s string) string { return string(binary.BigEndian.AppendUint16(nil, uint16(len(s)))) + s }
	packet := func(kind byte, body string) string {
		return string(binary.AppendUvarint([]byte{kind}, uint64(len(body)))) + body
	}
	login := func(id string) string { return packet(0x10, text("MQTT")+"\x04\x02\x00\x00"+text(id)) }

	for _, words := range []string{consumerFailure, retainedFailure, fmt.Sprintf(consumerFailure, "a", "timeout after"), "error loading retained messages: %v"} {
		for _, forged := range []string{words, `x" - ` + words, `1.2.3.4:5 - mid:1 - "x" - ` + words} {
			for _, packets := range []string{
				login(forged),
				login("a") + packet(0x30, text(forged)),
				login("b") + packet(0x82, "\x00\x01"+text(forged)+"\x01"),
			} {
				conn, err := net.Dial("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(state.MQTT.Port)))
				require.NoError(t, err)
				fmt.Fprint(conn, packets)
				requireHarmless(conn.LocalAddr().String())
				require.NoError(t, conn.Close())
			}

			conn, err := nats.Connect(srv.ClientURL(), nats.Name(forged), nats.Timeout(wait.Timeout),
				nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
			require.NoError(t, err)
			require.NoError(t, conn.Publish("denied.%q%v", nil))
			requireHarmless(conn.LocalAddr())
			conn.Close()
		}
	}
}

package filter

import (
	"io"
	"net"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/stretchr/testify/require"

	"nekoq/internal/natsserver"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/grant"
	"nekoq/mq/broker/internal/inbox"
	"nekoq/mq/broker/internal/replicas"
)

// noServer is a node whose server has not started.
type noServer struct{}

func (noServer) CurrentInstance() *embedded.Instance { return nil }
func (noServer) CurrentServer() *server.Server       { return nil }
func (noServer) StartedServer() *server.Server       { return nil }

// ordersHandoff takes the messages of the topic "orders".
type ordersHandoff struct{ taken []string }

func (h *ordersHandoff) Wants(subject string, _ int) (string, bool, error) {
	if subject == "orders" {
		return "orders", true, nil
	}
	return "", false, nil
}

func (h *ordersHandoff) Take(_, _, _ string, _, data []byte, _ error) bool {
	h.taken = append(h.taken, string(data))
	return true
}

func (h *ordersHandoff) End() {}

const connectLine = "CONNECT {}\r\n"

// admitted returns the filter of a client that may publish only to "orders" and "news".
func admitted(t *testing.T, input io.Reader, handoff Handoff) *Filter {
	l := NewListener(t.Context(), Deps{
		MaxMessageBytes: 1024,
		Running:         noServer{},
		Inboxes:         inbox.NewRegistry(noServer{}, false /* inCluster */),
		Holds:           &replicas.Holds{},
		AdmitUpdate:     func() {},
		IsStopped:       func() bool { return false },
		CatchUp:         func() {},
		NewHandoff:      func(*embedded.LocalClient, bool) Handoff { return handoff },
	})
	f := l.newFilter(io.MultiReader(strings.NewReader(connectLine), input))
	t.Cleanup(f.close)

	g := &grant.Grant{User: "alice", Publish: &server.SubjectPermission{Allow: []string{"orders", "news"}}}
	f.Admit(&embedded.LocalClient{}, g, "alice", func() bool { return true })
	return f
}

func TestWhatTheServerGets(t *testing.T) {
	for name, c := range map[string]struct {
		input, output string
		taken         []string
	}{
		"a plain subject": {
			input:  "PUB news 2\r\nhi\r\n",
			output: "PUB news 2\r\nhi\r\n",
		},
		"a topic": {
			input:  "PUB orders 1\r\na\r\nPING\r\nPUB orders 1\r\nb\r\n",
			output: "PING\r\n",
			taken:  []string{"a", "b"},
		},
		"a forbidden reply subject": {
			input:  "PUB orders jobs 2\r\nhi\r\n",
			output: "PUB orders " + natsserver.RejectedReplyPrefix + "jobs  2\r\nhi\r\n",
		},
		"the inboxes of others": {
			input:  "SUB _INBOX.> 1\r\n",
			output: "SUB _INBOX.> " + natsserver.RejectedGroup + " 1\r\n",
		},
		"an unknown operation": {
			input:  "HELLO\r\nPING\r\n",
			output: rejectedOperation,
		},
	} {
		for _, input := range []io.Reader{strings.NewReader(c.input), iotest.OneByteReader(strings.NewReader(c.input))} {
			var handoff ordersHandoff
			output, err := io.ReadAll(admitted(t, input, &handoff))
			require.NoError(t, err, name)
			require.Equal(t, connectLine+c.output, string(output), name)
			require.Equal(t, c.taken, handoff.taken, name)
		}
	}
}

func TestRevokedClientPublishesNothing(t *testing.T) {
	var handoff ordersHandoff
	f := admitted(t, strings.NewReader("PUB orders 1\r\na\r\n"), &handoff)
	f.Revoke()

	_, err := io.ReadAll(f)
	require.ErrorIs(t, err, net.ErrClosed)
	require.Empty(t, handoff.taken)
}

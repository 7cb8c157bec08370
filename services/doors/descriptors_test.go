package doors

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/limits"
	"nekoq/services/testkit/wait"
)

// testDescriptors leaves 60 places for anyone, 2 more for other users and ports, and 2 for newcomers.
// A holder of 4 is not small.
const testDescriptors = 64

func newSmallGuard() *Guard {
	g := New(DefaultConfig(), slog.New(slog.DiscardHandler))
	g.files.limit = testDescriptors
	return g
}

// testPort is a port whose connections the test accepts itself.
type testPort struct {
	t *testing.T
	net.Listener
}

// testConn has both ends of a connection.
type testConn struct{ client, server net.Conn }

func openPort(t *testing.T, g *Guard, name string) testPort {
	ln, err := g.Door(name).Listen(name+".listen", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = ln.Close() })
	return testPort{t, ln}
}

// connect opens connections of a user, and closes the rejected ones. Those of the user "" do not authenticate.
func (p testPort) connect(user string, count int) (conns []testConn) {
	for range count {
		c := testConn{client: dial(p.t, p.Addr())}
		var err error
		c.server, err = p.Accept()
		require.NoError(p.t, err)
		p.t.Cleanup(func() { _ = c.server.Close() })

		if user != "" && Identify(c.server, c.principal(user)) != nil {
			require.NoError(p.t, c.server.Close())
		}
		conns = append(conns, c)
	}
	return conns
}

func (c testConn) principal(user string) *auth.Principal {
	return &auth.Principal{Name: user, Door: "http", Addr: c.server.RemoteAddr().String()}
}

func (c testConn) isClosed() bool { return c.server.SetDeadline(time.Time{}) != nil }

func countOpen(conns []testConn) int {
	return len(slices.DeleteFunc(slices.Clone(conns), testConn.isClosed))
}

func TestLeakClosesOnlyItsOwnConnections(t *testing.T) {
	for name, leaker := range map[string]string{"a user": "shop", "without authentication": ""} {
		t.Run(name, func(t *testing.T) {
			g := newSmallGuard()
			leaking, other := openPort(t, g, "etcd"), openPort(t, g, "http")

			before := slices.Concat(other.connect("pay", 5), other.connect(auth.Anonymous, 1))
			leaked := leaking.connect(leaker, 2*testDescriptors)
			after := other.connect("mail", 10)

			require.Equal(t, 6, countOpen(before))
			require.Equal(t, 10, countOpen(after))
			require.True(t, leaked[0].isClosed())
			require.Equal(t, leaker != "", leaked[len(leaked)-1].isClosed(), "only a user can be rejected")
			require.LessOrEqual(t, 16+countOpen(leaked), testDescriptors)
			require.EqualValues(t, 16+countOpen(leaked), g.Descriptors().Used)
		})
	}
}

func TestHolderTakesNoPlaceFromItself(t *testing.T) {
	for _, user := range []string{"fleet", auth.Anonymous} {
		t.Run(user, func(t *testing.T) {
			g := newSmallGuard()
			port := openPort(t, g, "mqtt")
			fleet := port.connect(user, 60)

			require.Zero(t, countOpen(port.connect(user, testDescriptors)))
			require.NoError(t, fleet[0].server.Close())
			fleet[0] = port.connect(user, 1)[0]

			elsewhere := openPort(t, g, "http").connect(user, testDescriptors)
			port.connect("", testDescriptors)
			require.Equal(t, 2, countOpen(elsewhere[:2]), "it is not locked out of other listeners")
			require.Zero(t, countOpen(elsewhere[2:]))
			require.Equal(t, 60, countOpen(fleet))
		})
	}
}

func TestLoginGetsAFullUserNoPlace(t *testing.T) {
	port := openPort(t, newSmallGuard(), "http")
	fleet := port.connect("fleet", 60)

	for range testDescriptors {
		c := port.connect(auth.Anonymous, 1)[0]
		require.False(t, c.isClosed())

		w := httptest.NewRecorder()
		r := httptest.NewRequestWithContext(WithConn(t.Context(), c.server), http.MethodGet, "/", http.NoBody)
		_, err := IdentifyRequest(w, r, c.principal("fleet"))
		require.ErrorContains(t, err, "limit of 64 file descriptors")
		require.Equal(t, "close", w.Header().Get("Connection"))
	}
	require.Equal(t, 60, countOpen(fleet))
}

func TestFullUserCanOnlyReplaceAConnection(t *testing.T) {
	g := newSmallGuard()
	port := openPort(t, g, "mqtt")
	limit := g.Door("mqtt").NewConnLimit("mq.mqtt.max_connections", 100)
	fleet := port.connect("fleet", 60)

	c := port.connect("", 1)[0]
	_, err := limit.Admit(c.server, c.principal("fleet"))
	require.Equal(t, errs.TooManyRequests, errs.CodeOf(err))
	require.Zero(t, limit.Usage().Used)

	limit.AdmitReplacement(c.server, c.principal("fleet"))
	port.connect("", testDescriptors)
	require.False(t, c.isClosed())
	require.Equal(t, 60, countOpen(fleet))
}

func TestSilentConnectionsCloseNoneOfAUser(t *testing.T) {
	port := openPort(t, newSmallGuard(), "http")
	fleet := port.connect("fleet", 50)

	port.connect("", 2*testDescriptors)
	fleet = append(fleet, port.connect("fleet", 10)...)
	port.connect("", testDescriptors)
	require.Equal(t, 60, countOpen(fleet))
}

func TestListenerBorrowsWhatOthersLeaveIdle(t *testing.T) {
	g := newSmallGuard()
	lender := openPort(t, g, "nats")
	ln, err := g.Door("websocket").ListenToForward("websocket.listen", "127.0.0.1:0", 3)
	require.NoError(t, err)
	defer ln.Close()

	var fleet []testConn
	for range 60 {
		c := testPort{t, ln}.connect("", 1)[0]
		SkipForwarding(c.server)
		require.NoError(t, Identify(c.server, c.principal("fleet")))
		fleet = append(fleet, c)
	}
	require.Equal(t, 60, countOpen(fleet))

	require.Equal(t, 20, countOpen(lender.connect("shop", 20)))
	require.Equal(t, 42, countOpen(fleet))

	for _, c := range fleet {
		_ = c.server.Close() // some are closed already
		SkipForwarding(c.server)
	}
	require.EqualValues(t, 20, g.Descriptors().Used)
}

func TestLongestIdleConnectionGivesWay(t *testing.T) {
	g := newSmallGuard()
	port := openPort(t, g, "http")
	shop := port.connect("shop", 60)

	_, err := shop[0].client.Write([]byte{1})
	require.NoError(t, err)
	_, err = io.ReadFull(shop[0].server, make([]byte, 1))
	require.NoError(t, err)

	port.connect("pay", 3)
	require.Equal(t, 59, countOpen(shop))
	require.True(t, shop[1].isClosed())
	require.Equal(t, "user shop has 59, user pay has 3", g.Descriptors().ListLargest())
}

func TestEqualUsersLeaveEachOtherAlone(t *testing.T) {
	port := openPort(t, newSmallGuard(), "http")
	shop, pay := port.connect("shop", 30), port.connect("pay", 30)

	shop = append(shop, port.connect("shop", 20)...)
	require.Equal(t, 30, countOpen(pay))
	require.Equal(t, 30, countOpen(shop))
}

func TestSmallUsersKeepTheirConnections(t *testing.T) {
	g := newSmallGuard()
	port := openPort(t, g, "http")
	var settled, late []testConn
	for i := range 60 {
		settled = append(settled, port.connect("device"+string(rune('A'+i)), 1)...)
	}

	operator := port.connect("", 1)[0]
	g.Door("native").NewConnLimit("native.max_connections", 1).AdmitOperator(operator.server, operator.principal("root"))
	require.Zero(t, countOpen(port.connect("surplus", 1)))

	other := openPort(t, g, "etcd")
	for i := range 20 {
		late = append(late, other.connect("late"+string(rune('A'+i)), 1)...)
	}

	require.Equal(t, 60, countOpen(settled))
	require.False(t, operator.isClosed())
	require.Equal(t, 2, countOpen(late[18:]), "the newest are served")
	require.Equal(t, 3, countOpen(late))
}

func TestNodesKeepTheirConnections(t *testing.T) {
	g := newSmallGuard()
	nodes := openPort(t, g, "cluster").connect("", 40)
	for _, c := range nodes {
		IdentifyNode(c.server)
	}

	openPort(t, g, "http").connect("shop", testDescriptors)
	g.Disconnect(t.Context(), func(string, string) bool { return true })
	require.Equal(t, 40, countOpen(nodes))
	require.EqualValues(t, 40, g.Descriptors().Used)
}

func TestAcceptWaitsIfNoConnectionMayBeClosed(t *testing.T) {
	g := newSmallGuard()
	port := openPort(t, g, "http")
	require.True(t, g.files.reserve(testDescriptors-1))
	first := port.connect("", 1)[0]
	IdentifyNode(first.server)

	accepted := make(chan error)
	accept := func() {
		c, err := port.Accept()
		if err == nil {
			t.Cleanup(func() { _ = c.Close() })
			IdentifyNode(c)
		}
		accepted <- err
	}

	dial(t, port.Addr())
	go accept()
	require.NoError(t, first.server.Close())
	require.ErrorIs(t, first.server.Close(), net.ErrClosed)
	require.NoError(t, <-accepted)
	require.EqualValues(t, testDescriptors, g.Descriptors().Used)

	dial(t, port.Addr())
	go accept()
	require.NoError(t, port.Close())
	require.ErrorIs(t, <-accepted, net.ErrClosed)
}

func TestConnLimitIsSharedByUser(t *testing.T) {
	g := newSmallGuard()
	port, limit := openPort(t, g, "native"), g.Door("native").NewConnLimit("native.max_connections", 16)
	admit := func(user string, count int) (admitted []testConn, err error) {
		for range count {
			c := port.connect("", 1)[0]
			if _, err := limit.Admit(c.server, c.principal(user)); err != nil {
				return admitted, errors.Join(err, c.server.Close())
			}
			admitted = append(admitted, c)
		}
		return admitted, nil
	}

	shop, err := admit("shop", 20)
	require.Len(t, shop, 16)
	require.True(t, errs.Has(err, errs.TooManyRequests), "%v", err)
	require.ErrorContains(t, err, "(native.max_connections): user shop has 16 of 16")

	pay, err := admit("pay", 1)
	require.NoError(t, err)
	require.Equal(t, 16, countOpen(shop), "a small user goes beyond the limit")

	more, err := admit("pay", 20)
	require.Error(t, err)
	pay = append(pay, more...)
	require.Equal(t, []int{9, 8}, []int{countOpen(shop), countOpen(pay)})

	_, err = admit("shop", 1)
	require.Error(t, err, "it cannot take a place back")

	cli := port.connect("", 1)[0]
	release := limit.AdmitOperator(cli.server, cli.principal("root"))
	require.EqualValues(t, 18, limit.Usage().Used)
	release()
	release()
	require.EqualValues(t, 17, limit.Usage().Used)
}

func TestHTTPClientsAreListedAndDisconnected(t *testing.T) {
	g := newSmallGuard()
	door := g.Door("http")
	causes := make(chan error, 1)
	addr := serveAt(t, door, &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		caller := &auth.Principal{Name: r.URL.Query().Get("user"), Door: "http", Addr: r.RemoteAddr}
		_, _ = IdentifyRequest(w, r, caller) // there is room
		if r.URL.Path == "/wait" {
			ctx, cancel := context.WithCancelCause(r.Context())
			defer door.BeginWait(caller, cancel)()
			<-ctx.Done()
			causes <- context.Cause(ctx)
		}
	})})
	for _, target := range []string{"/?user=shop", "/wait?user=shop", "/?user=pay"} {
		_, err := io.WriteString(dial(t, addr), "GET "+target+" HTTP/1.1\r\nHost: localhost\r\n\r\n")
		require.NoError(t, err)
	}

	listed := func() (clients []HTTPClient) {
		for _, c := range g.HTTPClients() {
			c.Since = time.Time{}
			clients = append(clients, *c)
		}
		return clients
	}
	shop := HTTPClient{Listener: "http", Name: "shop", Host: "127.0.0.1", Connections: 2, Waiting: 1}
	pay := HTTPClient{Listener: "http", Name: "pay", Host: "127.0.0.1", Connections: 1}
	wait.For(t, "both users are listed", func() bool { return slices.Equal(listed(), []HTTPClient{shop, pay}) })

	g.Disconnect(t.Context(), func(name, _ string) bool { return name == "shop" })
	require.Same(t, limits.Banned, <-causes)
	wait.For(t, "only the other user is left", func() bool { return slices.Equal(listed(), []HTTPClient{pay}) })
}

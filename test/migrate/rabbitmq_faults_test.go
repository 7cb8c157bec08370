package migrate_test

import (
	"crypto/tls"
	"encoding/pem"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/faultproxy"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

// Each step of a cut-over is recognised by the last of a sequence of requests to the management API.
var (
	rabbitCopying   = []string{"GET /api/nodes", "GET /api/definitions"}
	rabbitFreezing  = []string{"PUT /api/permissions"}
	rabbitDraining  = []string{"GET /api/nodes", "GET /api/connections", "GET /api/definitions"}
	rabbitVerifying = []string{"GET /api/nodes", "GET /api/connections", "GET /api/nodes"}
	rabbitSteps     = [][]string{rabbitCopying, rabbitFreezing, rabbitDraining, rabbitVerifying}
)

// rabbitGate proxies both ports of the broker, and can hold back a response of the management API.
type rabbitGate struct {
	t    *testing.T
	args []string // of a cut-over through the gate
	amqp *faultproxy.Link

	reached, resumed chan struct{}
	down             atomic.Bool

	mu      sync.Mutex
	awaited []string
}

func newRabbitGate(h rabbitHost, withTLS bool) *rabbitGate {
	g := &rabbitGate{t: h.t, reached: make(chan struct{}, 1), resumed: make(chan struct{})}
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: h.Management})
	proxy.Transport, proxy.ModifyResponse = &http.Transport{DisableKeepAlives: true}, g.hold
	proxy.ErrorHandler = func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) }
	server := httptest.NewUnstartedServer(proxy)
	h.t.Cleanup(server.Close)

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(h.t, err)
	if withTLS {
		server.StartTLS()
		ca := filepath.Join(h.t.TempDir(), "ca.pem")
		require.NoError(h.t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
		listener, g.args = tls.NewListener(listener, server.TLS), []string{"rabbitmq", h.url("amqps", listener.Addr().String()), "--source-ca", ca}
	} else {
		server.Start()
		g.args = []string{"rabbitmq", h.url("amqp", listener.Addr().String())}
	}

	g.amqp, g.args = h.proxyAMQP(listener), append(g.args, "--source-management", server.URL, "--into", "/", "--merge", "--cut-over", "--allow-partial")
	return g
}

func (g *rabbitGate) hold(resp *http.Response) error {
	g.mu.Lock()
	matches := len(g.awaited) > 0 && strings.HasPrefix(resp.Request.Method+" "+resp.Request.URL.Path, g.awaited[0])
	if matches {
		g.awaited = g.awaited[1:]
	}
	last := matches && len(g.awaited) == 0
	g.mu.Unlock()

	if last {
		g.reached <- struct{}{}
		select {
		case <-g.resumed:
		case <-g.t.Context().Done():
		}
	}
	if g.down.Load() {
		return faultproxy.ErrCut
	}
	return nil
}

func (g *rabbitGate) await(step []string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.awaited = step
}

func (g *rabbitGate) waitReached(c command) {
	g.t.Helper()
	wait.For(g.t, "the cut-over reaches the gate", func() bool { return len(g.reached) > 0 || c.exited() })
	require.False(g.t, c.exited(), c.Logs())
	<-g.reached
}

// startUntil starts a cut-over, and holds it at a step until resume.
func (g *rabbitGate) startUntil(n target, step []string) command {
	g.t.Helper()
	g.await(step)
	c := n.start(g.args...)
	g.waitReached(c)
	return c
}

func (g *rabbitGate) resume() { g.resumed <- struct{}{} }

// slowBacklog fills the queue "jobs", and delays the command so that a test can interrupt the move.
func (g *rabbitGate) slowBacklog(h rabbitHost) []string {
	source, bodies := h.channel(), numberedBodies(0, 1500)
	source.queue("jobs", nil)
	source.publish("", "jobs", bodies...)
	g.amqp.Delay(faultproxy.Out, 100*time.Millisecond)
	return bodies
}

// withoutRepeats keeps the first of equal bodies.
func withoutRepeats(bodies []string) (first []string) {
	seen := map[string]bool{}
	for _, body := range bodies {
		if !seen[body] {
			seen[body], first = true, append(first, body)
		}
	}
	return first
}

func rabbitKillCommand(t *testing.T, h rabbitHost) {
	n, moved := rabbitTarget(t)
	const write = `^(jobs|amq\..*)$`
	h.permit("guest", write, ".*")
	gate := newRabbitGate(h, false)
	backlog := gate.slowBacklog(h)

	moving := n.start(gate.args...)
	n.waitMoved("jobs", 1)
	moving.Kill()
	gate.amqp.Break()
	gate.amqp.Heal()
	for _, step := range rabbitSteps {
		gate.startUntil(n, step).Kill()
		gate.resume()
	}

	h.requireWrite("^$")
	n.migrate(0, h.args("--abort")...)
	h.requireWrite(write)

	// Configuration management restores a permission.
	undone := gate.startUntil(n, rabbitDraining)
	h.permit("guest", write, ".*")
	gate.resume()
	require.Contains(t, undone.waitExit(4), "was given a write permission")

	gate.startUntil(n, rabbitFreezing).Kill()
	gate.resume()
	n.migrate(0, h.cutOver()...)
	bodies := moved.drain("jobs")
	require.Equal(t, backlog, withoutRepeats(bodies))
	require.LessOrEqual(t, len(bodies), len(backlog)+256)
}

// The broker is killed once, and disconnected in every step.
func rabbitKillSource(t *testing.T, h rabbitHost) {
	n, moved := rabbitTarget(t)
	gate := newRabbitGate(h, false)
	backlog := gate.slowBacklog(h)

	moving := n.start(gate.args...)
	n.waitMoved("jobs", 1)
	gate.amqp.Cut()
	moving.waitExit(5)
	gate.amqp.Heal()

	for i, step := range rabbitSteps {
		cutOver := gate.startUntil(n, step)
		gate.down.Store(true)
		gate.amqp.Break()
		gate.resume()
		if frozen := i > 0; frozen {
			cutOver.waitOutput("thawing")
			gate.down.Store(false)
		}
		cutOver.waitExit(5)
		gate.down.Store(false)
		h.requireWrite(".*")
	}

	source := h.channel()
	source.consume("jobs")
	source.publish("", "jobs", "held")
	cutOver := gate.startUntil(n, rabbitDraining)
	h.Nodes[0].Kill()
	gate.resume()
	require.NoError(t, h.StartNode(t.Context(), 0))
	cutOver.waitExit(5)

	n.migrate(0, h.cutOver()...)
	require.Equal(t, append(backlog, "held"), withoutRepeats(moved.drain("jobs")))
}

func rabbitSecureWithLeaderKills(t *testing.T, h rabbitHost) {
	h.api("PUT", "users/app", `{"password": "p@ss", "tags": "administrator"}`)
	h.api("PUT", "users/viewer", `{"password": "look", "tags": "monitoring"}`)
	h.permit("app", `^(jobs|amq\.default)$`, "^jobs$")
	open, _ := rabbitTarget(t)
	require.Contains(t, open.migrate(4, h.args()...), "authentication")
	require.Contains(t, open.migrate(7, h.args("--source-user", "viewer:look")...), "administrator")

	n, gate := clusterTarget(t, process.WithAMQP), newRabbitGate(h, true)
	backlog := gate.slowBacklog(h)
	require.Contains(t, n.migrate(5, append(gate.args, "--source-ca", n.CAFile)...), "certificate")
	gate.args = append(gate.args, "--source-user", "app:p@ss")

	cutOver := gate.startUntil(n, rabbitCopying)
	for i, next := range [][]string{rabbitFreezing, rabbitDraining[1:], rabbitVerifying[2:], nil} {
		n.killLeader()
		gate.await(next)
		gate.resume()
		if i == 0 {
			n.waitMoved("jobs", 1)
			n.killLeader()
		}
		if next != nil {
			gate.waitReached(cutOver)
		}
	}
	require.NotContains(t, cutOver.waitExit(0), "p@ss")

	leader := n.Leader()
	app := dialAMQP(t, "amqps://app:p%40ss@"+leader.AMQP, amqp.Config{TLSClientConfig: leader.TLS.Clone()})
	app.publish("", "jobs", "new")
	require.Equal(t, append(backlog, "new"), app.drain("jobs"), "the fence prevents repeats")
	require.False(t, app.confirmed("amq.fanout", "", amqp.Publishing{}))

	// After an abort, the consumers of what has moved can still log in.
	other := newRabbitHost(t, h.RabbitMQ, "aborted")
	h.api("PUT", "users/worker", `{"password": "work", "tags": ""}`)
	other.permit("worker", ".*", ".*")
	source := other.channel()
	source.queue("jobs", nil)
	source.publish("", "jobs", "moved")
	n.start(other.ownArgs("--follow")...).waitOutput("lag: 0 messages")
	n.migrate(0, other.ownArgs("--abort")...)
	worker := dialAMQP(t, other.url("amqps", "worker:work@"+leader.AMQP), amqp.Config{TLSClientConfig: leader.TLS.Clone()})
	require.Equal(t, []string{"moved"}, worker.drain("jobs"))
}

package broker_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/internal/sleep"
	"nekoq/mq/broker"
	"nekoq/server"
	"nekoq/services/access"
	accessapi "nekoq/services/access/api"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

func TestStartingAndStoppingNodesRejectNoValidClient(t *testing.T) {
	t.Parallel()
	for name, authenticates := range map[string]bool{"authentication off": false, "authentication on": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg := nodes.Config(t)
			cfg.NATS.Listen, cfg.WebSocket.Listen, cfg.MQTT.Listen = freeAddr(t), freeAddr(t), freeAddr(t)
			restarted := nodes.New(t, cfg, server.Deps{}).Start()
			n, token := &node{t, restarted.App, restarted.Client()}, ""
			if authenticates {
				token = n.enableAuth()
			}

			ctx, cancel := context.WithCancel(t.Context())
			var clients sync.WaitGroup
			defer clients.Wait()
			defer cancel()
			var logins atomic.Int64
			for _, url := range []string{"nats://" + cfg.NATS.Listen, "nats://" + cfg.NATS.Listen, "ws://" + cfg.WebSocket.Listen} {
				clients.Go(func() {
					for sleep.For(ctx, time.Millisecond) {
						conn, err := nats.Connect(url, nats.Token(token), nats.NoReconnect())
						if assert.NotErrorIs(t, err, nats.ErrAuthorization) && err == nil {
							logins.Add(1)
							conn.Close()
						}
					}
				})
			}

			for range 3 {
				restarted.Stop()
				before := logins.Load()
				restarted.Start()
				wait.For(t, "a client logs in", func() bool { return logins.Load() > before })
			}
		})
	}
}

// A reload checks every connection again, even one that has sent no credential yet.
func TestReloadRejectsNoClientBeforeItsLogin(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, func(*configs.Config) {})
	n.enableAuth()
	door := server.Find[*broker.Door](n.app)

	silent, err := net.Dial("tcp", n.app.NATSAddr().String())
	require.NoError(t, err)
	defer silent.Close()
	wait.For(t, "the server knows the connection", func() bool { return door.ClientAddresses()[silent.LocalAddr().String()] })
	require.NoError(t, door.Reload())

	lines := bufio.NewReader(silent)
	_, err = lines.ReadString('\n') // INFO
	require.NoError(t, err)
	rest, _ := io.ReadAll(lines)
	require.NotContains(t, string(rest), "Authorization Violation")
}

// The race detector finds a reload that reads credentials while they are parsed.
func TestLoginsDuringReloads(t *testing.T) {
	t.Parallel()
	cfg := nodes.Config(t)
	cfg.NATS.Listen = freeAddr(t)
	started := nodes.New(t, cfg, server.Deps{}).Start()

	ctx, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer cancel()
	var logins atomic.Int64
	for range 8 {
		clients.Go(func() {
			for ctx.Err() == nil {
				conn, err := nats.Connect(cfg.NATS.Listen, nats.NoReconnect())
				if assert.NotErrorIs(t, err, nats.ErrAuthorization) && err == nil {
					logins.Add(1)
					conn.Close()
				}
			}
		})
	}

	for range 30 {
		require.NoError(t, server.Find[*broker.Door](started.App).Reload())
		before := logins.Load()
		wait.For(t, "a client logs in", func() bool { return logins.Load() > before })
	}
}

func requireTemporaryFailure(t *testing.T, n *node, o ...nats.Option) {
	t.Helper()
	_, err := dialNATS(n.app.NATSAddr().String(), o...)
	require.Error(t, err)
	require.NotErrorIs(t, err, nats.ErrAuthorization)
}

func TestNodeWithoutItsUsersRejectsNobodyForGood(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	server.Find[*access.Service](n.app).Insist() // like a new node of a secure cluster
	requireTemporaryFailure(t, n, nats.UserInfo("root", "a password"))
}

func TestThrottledLoginsAreNotRejectedForGood(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	n.enableAuth()

	_, err := dialNATS(n.app.NATSAddr().String(), nats.UserInfo("alice", "wrong"))
	for guess := 0; errors.Is(err, nats.ErrAuthorization); guess++ {
		require.Less(t, guess, 100, "a throttled login still gets the error for a wrong password")
		_, err = dialNATS(n.app.NATSAddr().String(), nats.UserInfo("alice", fmt.Sprint("guess", guess)))
	}
	require.Error(t, err)
}

func TestNameWithColons(t *testing.T) {
	t.Parallel()
	n := startNode(t, server.Deps{}, nil)
	n.enableAuth()
	logIn := func(name, password string) (err error) {
		// If a busy machine needs two seconds for the password, nats.go fails at the server's first ping.
		wait.For(t, "the login ends before the first ping", func() bool {
			var conn *nats.Conn
			if conn, err = dialNATS(n.app.NATSAddr().String(), nats.UserInfo(name, password)); err == nil {
				conn.Close()
			}
			return err == nil || !strings.Contains(err.Error(), "got 'PING'")
		})
		return err
	}

	for name, password := range map[string]string{"a": "b:c", "a:b": "d"} {
		_, err := client.Call(t.Context(), n.client, &accessapi.SetUser, &accessapi.SetUserRequest{User: name, Password: &password})
		require.NoError(t, err)
		require.NoError(t, logIn(name, password))
	}
	require.ErrorIs(t, logIn("a:b", "c"), nats.ErrAuthorization)
	require.ErrorIs(t, logIn("a", "b:d"), nats.ErrAuthorization)
}

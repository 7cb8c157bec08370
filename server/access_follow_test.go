package server_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/server"
	"nekoq/services/access"
	"nekoq/services/access/api"
	"nekoq/services/clock"
	"nekoq/services/operation"
)

// steppedClock is its own ticker. It reports on idle each time that its reader waits for a tick.
type steppedClock struct {
	clock.Clock
	idle  chan struct{}
	ticks chan time.Time
}

func (c steppedClock) NewTicker(time.Duration) clock.Ticker { return c }
func (c steppedClock) Stop()                                { close(c.idle) }

func (c steppedClock) C() <-chan time.Time {
	c.idle <- struct{}{}
	return c.ticks
}

// step returns when the reader has handled one tick.
func (c steppedClock) step() {
	c.ticks <- c.Now()
	<-c.idle
}

// While authentication is disabled, every connection looks like one from before it was enabled.
func TestUncheckedClientsReconnectOnlyWhileAuthenticationIsEnabled(t *testing.T) {
	a := startInProcess(t, server.Deps{})
	stepped := steppedClock{clock.System(), make(chan struct{}), make(chan time.Time)}
	service, reconnects := access.New(access.DefaultConfig(), stepped, nil), 0
	service.OnEnabled(func() { reconnects++ })
	service.Attach(a.Replica())

	ctx, stop := context.WithCancel(t.Context())
	go service.Run(ctx)
	<-stepped.idle
	defer func() { stop(); <-stepped.idle }()

	// No tick sees authentication disabled, as on a node that joins a secure cluster.
	_, err := service.Identify(ctx, "", "")
	require.NoError(t, err)
	_, err = client.Call(ctx, dial(t, a, ""), &api.Enable, &api.EnableRequest{Password: "secret"})
	require.NoError(t, err)
	stepped.step()
	require.Equal(t, 1, reconnects)

	_, err = client.Call(ctx, dial(t, a, basic("root", "secret")), &api.Disable, &operation.Empty{})
	require.NoError(t, err)
	stepped.step()
	require.Equal(t, 1, reconnects)
}

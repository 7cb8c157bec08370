package main

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestDelayLineDelaysEachLinkInOrder(t *testing.T) {
	start, line := time.Unix(0, 0), delayLine{far: 2}
	send := func(from, to int, payload string) {
		header := append([]byte{0: 0x45, 15: 0}, net.ParseIP(hostIP(to)).To4()...)
		line.add(start, from, append(header, payload...))
	}

	send(0, 2, "to far")
	send(2, 1, "from far")
	send(0, 1, "near")
	send(0, maxHosts, "to nobody")
	line.add(start, 0, []byte{0: 0x60, 19: 1, 39: 0}) // IPv6
	line.far = noHost
	send(0, 2, "behind a far packet")

	delays := map[string]time.Duration{}
	for now := start; now.Sub(start) < time.Second; {
		now = line.release(now, func(p packet) { delays[string(p.data[20:])] = now.Sub(start) })
	}
	require.Equal(t, map[string]time.Duration{
		"near": nearRoundTrip / 2, "to far": farRoundTrip / 2, "from far": farRoundTrip / 2, "behind a far packet": farRoundTrip / 2,
	}, delays)
}

func TestProbesKeepTheirPaceDuringAStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stop := make(chan struct{})
		time.AfterFunc(time.Second+time.Microsecond, func() { close(stop) })
		stalled := func(context.Context, int) error { <-stop; return nil }
		failing := func(context.Context, int) error { return errors.New("rejected") }

		latencies := sendProbes(stop, stalled, failing)
		require.Len(t, latencies[0], probesPerSecond)
		require.InDelta(t, 0.5, latencies[0][probesPerSecond/2].Seconds(), 0.01)
		require.Equal(t, probeTimeout, latencies[1][0])
	})
}

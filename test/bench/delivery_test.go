package main

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

const fakeLatency = 7 * time.Millisecond

// fakeTransport delivers and confirms each message after fakeLatency.
type fakeTransport struct {
	copies map[int64]int // how often the nth message is stored, if not once
	handle func([]byte)

	sent, held atomic.Int64
}

func (f *fakeTransport) dialSender(context.Context, int) (sender, error) {
	return func(_ context.Context, body []byte) (func() error, error) {
		copies, faulty := f.copies[f.sent.Add(1)]
		if !faulty {
			copies = 1
		}

		body, stored := slices.Clone(body), make(chan error)
		time.AfterFunc(fakeLatency, func() {
			for range copies {
				f.store(body)
			}
			close(stored)
		})
		return func() error { return <-stored }, nil
	}, nil
}

func (f *fakeTransport) store(body []byte) {
	if f.handle == nil {
		f.held.Add(1)
		return
	}
	f.handle(body)
}

func (f *fakeTransport) consume(_ context.Context, _, _ int, handle func([]byte)) (func() error, error) {
	f.handle = handle
	return func() error { return nil }, nil
}

func (f *fakeTransport) purge(context.Context) (int, error) { return int(f.held.Swap(0)), nil }

func (f *fakeTransport) close() {}

func runFakeRound(t *testing.T, load deliveryLoad, copies map[int64]int) (m measurement, err error) {
	synctest.Test(t, func(t *testing.T) {
		fake := &fakeTransport{copies: copies}
		send, _ := fake.dialSender(t.Context(), leaderNode)
		r := deliveryRun{newDeployment("nekoq", 3, plainShape), fake, []sender{send}, newMessageLedger()}
		m, err = r.round(t.Context(), load, time.Second, unobserved)
	})
	return m, err
}

func TestPacedProducerDoesNotWaitForConfirms(t *testing.T) {
	m, err := runFakeRound(t, pacedLoad(500), nil)
	require.NoError(t, err)
	require.InDelta(t, 500, m.rate(), 1)
	require.Equal(t, fakeLatency, m.p50)
}

func TestLostOrDuplicatedMessageFailsItsRound(t *testing.T) {
	publishOnly := deliveryLoad{size: smallMessage, window: 1}
	for name, c := range map[string]struct {
		load   deliveryLoad
		copies map[int64]int
		want   string
	}{
		"lost":                    {pacedLoad(100), map[int64]int{5: 0}, "were not delivered"},
		"duplicated":              {pacedLoad(100), map[int64]int{5: 2}, "message 4 was delivered twice"},
		"one of each":             {pacedLoad(100), map[int64]int{5: 0, 6: 2}, "were not delivered"},
		"lost with no consumer":   {publishOnly, map[int64]int{5: 0}, "but the queue held"},
		"copied with no consumer": {publishOnly, map[int64]int{5: 2}, "but the queue held"},
	} {
		_, err := runFakeRound(t, c.load, c.copies)
		require.ErrorContains(t, err, c.want, name)
	}
}

func TestChartShowsLostLatencyRowsAndNoneWithoutAPeer(t *testing.T) {
	runs := func(p50 time.Duration) []measurement {
		return []measurement{{ops: 500, took: time.Second, paced: true, p50: p50}}
	}
	path := filepath.Join(t.TempDir(), "chart.svg")
	require.NoError(t, writeChart(path, []clientResult{
		{clientRow: clientRow{work: "amqp latency", peer: amqpPeer}, ours: runs(4 * time.Millisecond), theirs: runs(time.Millisecond)},
		{clientRow: clientRow{work: "native latency", peer: noPeer}, ours: runs(time.Millisecond)},
	}))

	svg, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Contains(t, string(svg), ">0.25<")
	require.NotContains(t, string(svg), "native")
}

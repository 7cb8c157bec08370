package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"

	"nekoq/client"
	"nekoq/services/testkit/process"
)

// The noisy neighbour is a client at noisyAddr whose noisyCallers goroutines send requests without pause.
// Its rate limit, if set, is noisyRate requests per second. The measured client has regularCallers
// goroutines.
const (
	noisyAddr      = "127.0.0.5"
	noisyCallers   = 800
	noisyRate      = 500
	regularCallers = 8
)

// measureNoisyNeighbour measures how much throughput a client loses to a noisy neighbour. If the
// neighbour is rate-limited, the loss should be at most a fifth.
func (s *settings) measureNoisyNeighbour(ctx context.Context) error {
	printHeader(fmt.Sprintf("%d callers alone and beside %d that have %d requests a second", regularCallers, noisyCallers, noisyRate))
	for _, limited := range []bool{true, false} {
		set, label := append([]string{}, s.set...), "no limit"
		if limited {
			set, label = append(set, fmt.Sprintf(`limits.rules=["%d/s from %s"]`, noisyRate, noisyAddr)), "limit"
		}
		if err := s.compareWithNoise(ctx, label, set); err != nil {
			return err
		}
	}
	return nil
}

func (s *settings) compareWithNoise(ctx context.Context, label string, set []string) error {
	dir := filepath.Join(s.dir, "noisy")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	node, err := startNekoq(ctx, process.Options{Bin: s.nekoq, Dir: dir, Nodes: 1, Set: set})
	if err != nil {
		return err
	}
	defer node.close()
	value := make([]byte, 256)
	if err := node.put(ctx, "polite", value); err != nil {
		return err
	}
	noisyClient, err := client.New(client.Config{
		Endpoints: process.Endpoints(node.nodes),
		Dialer: func(ctx context.Context, addr string) (net.Conn, error) {
			d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(noisyAddr)}}
			return d.DialContext(ctx, "tcp", addr)
		},
	})
	if err != nil {
		return err
	}
	defer noisyClient.Close()

	get := func(ctx context.Context, _, _ int) error { return node.get(ctx, "polite") }
	put := func(ctx context.Context, w, _ int) error { return node.put(ctx, fmt.Sprint("polite/", w), value) }
	noise := func(do func(ctx context.Context, w int) error) func(context.Context) func() {
		return func(ctx context.Context) func() {
			ctx, cancel := context.WithCancel(ctx)
			var callers sync.WaitGroup
			for w := range noisyCallers {
				callers.Go(func() {
					for ctx.Err() == nil {
						_ = do(ctx, w) // rejections are expected
					}
				})
			}
			return func() { cancel(); callers.Wait() }
		}
	}

	noisyGets := noise(func(ctx context.Context, _ int) error { _, err := noisyClient.KV().Get(ctx, "polite"); return err })
	noisyPuts := noise(func(ctx context.Context, w int) error {
		_, err := noisyClient.KV().Put(ctx, fmt.Sprint("noisy/", w), value)
		return err
	})
	if err := s.compareWithBackground(ctx, "get, "+label, regularCallers,
		side{"beside", get, node.cpu}, side{"alone", get, node.cpu}, noisyGets); err != nil {
		return err
	}
	return s.compareWithBackground(ctx, "put, "+label, regularCallers, side{"beside", put, node.cpu}, side{"alone", put, node.cpu}, noisyPuts)
}

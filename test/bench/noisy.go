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

// The noisy neighbour: so many callers ask as fast as they can, and may make noisyRate requests a second.
const (
	noisyAddr    = "127.0.0.5"
	noisyCallers = 800
	noisyRate    = 500
	politeOnes   = 8
)

// noisy measures what a client loses beside one that asks without pause. With a rate limit for
// that one, others should lose a fifth of their throughput at most.
func (s *settings) noisy(ctx context.Context) error {
	printHeader(fmt.Sprintf("%d callers alone and beside %d that have %d requests a second", politeOnes, noisyCallers, noisyRate))
	for _, limited := range []bool{true, false} {
		set, word := append([]string{}, s.set...), "no limit"
		if limited {
			set, word = append(set, fmt.Sprintf(`limits.rules=["%d/s from %s"]`, noisyRate, noisyAddr)), "limit"
		}
		if err := s.besideNoise(ctx, word, set); err != nil {
			return err
		}
	}
	return nil
}

func (s *settings) besideNoise(ctx context.Context, word string, set []string) error {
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
	loud, err := client.New(client.Config{
		Endpoints: process.Endpoints(node.nodes),
		Dialer: func(ctx context.Context, addr string) (net.Conn, error) {
			d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(noisyAddr)}}
			return d.DialContext(ctx, "tcp", addr)
		},
	})
	if err != nil {
		return err
	}
	defer loud.Close()

	get := func(ctx context.Context, _, _ int) error { return node.get(ctx, "polite") }
	put := func(ctx context.Context, w, _ int) error { return node.put(ctx, fmt.Sprint("polite/", w), value) }
	noise := func(do func(ctx context.Context, w int) error) func(context.Context) func() {
		return func(ctx context.Context) func() {
			ctx, cancel := context.WithCancel(ctx)
			var callers sync.WaitGroup
			for w := range noisyCallers {
				callers.Go(func() {
					for ctx.Err() == nil {
						_ = do(ctx, w) // it is refused now and then
					}
				})
			}
			return func() { cancel(); callers.Wait() }
		}
	}

	loudGet := noise(func(ctx context.Context, _ int) error { _, err := loud.KV().Get(ctx, "polite"); return err })
	loudPut := noise(func(ctx context.Context, w int) error {
		_, err := loud.KV().Put(ctx, fmt.Sprint("noisy/", w), value)
		return err
	})
	if err := s.compareWithBackground(ctx, "get, "+word, politeOnes, side{"beside", get, node.cpu}, side{"alone", get, node.cpu}, loudGet); err != nil {
		return err
	}
	return s.compareWithBackground(ctx, "put, "+word, politeOnes, side{"beside", put, node.cpu}, side{"alone", put, node.cpu}, loudPut)
}

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"
)

// proberEnv is the environment variable that makes this program run runProber against the given addresses.
const proberEnv = "NEKOQ_BENCH_PROBER"

const (
	probesPerSecond = 200 // of each kind
	probeTimeout    = 10 * time.Second
)

// probeResult holds sorted latencies. A probe that failed counts as probeTimeout.
type probeResult struct{ Puts, Renewals []time.Duration }

// prober is a child process that times key writes and lease renewals through etcd's client. In the load
// generator's process, they would wait for its goroutines.
type prober struct {
	cmd     *exec.Cmd
	control io.WriteCloser // a byte begins the probes, and closing it ends them
	output  *json.Decoder
}

// startProber returns when the child has connected. The child ends with ctx at the latest.
func startProber(ctx context.Context, addrs []string) (*prober, error) {
	cmd := exec.CommandContext(ctx, ownProgram)
	cmd.Env, cmd.Stderr = append(os.Environ(), proberEnv+"="+strings.Join(addrs, ",")), os.Stderr
	control, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	output, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}

	p := &prober{cmd, control, json.NewDecoder(output)}
	if err := p.output.Decode(new(probeResult)); err != nil {
		return nil, fmt.Errorf("start the prober: %w", errors.Join(err, cmd.Wait()))
	}
	return p, nil
}

// measure probes for d or until ctx ends, and then ends the child.
func (p *prober) measure(ctx context.Context, d time.Duration) (r probeResult, err error) {
	_, err = p.control.Write([]byte{0})
	pause(ctx, d)
	err = errors.Join(err, p.control.Close(), p.output.Decode(&r), p.cmd.Wait())
	if err == nil && (len(r.Puts) == 0 || len(r.Renewals) == 0) {
		err = errNoOperations
	}
	return r, err
}

// runProber is the child process of startProber. It prints an empty result when it is ready.
func runProber(addrs []string) error {
	server, err := dialEtcdAPI("", addrs, 1, nil)
	if err != nil {
		return err
	}
	defer server.close()
	c, output := server.clients[0], json.NewEncoder(os.Stdout)

	ctx, cancel := context.WithTimeout(context.Background(), probeTimeout)
	defer cancel()
	lease, err := c.Grant(ctx, 60)
	if err != nil {
		return err
	}

	var r probeResult
	if err := output.Encode(r); err != nil {
		return err
	}
	if _, err := os.Stdin.Read(make([]byte, 1)); err != nil {
		return err
	}

	put := func(ctx context.Context, n int) error { return etcdPut(ctx, c, 0, n) }
	renew := func(ctx context.Context, _ int) error {
		_, err := c.KeepAliveOnce(ctx, lease.ID)
		return err
	}
	stop := make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		close(stop)
	}()

	latencies := sendProbes(stop, put, renew)
	return output.Encode(probeResult{latencies[0], latencies[1]})
}

// sendProbes starts the kinds of probe in turn, and returns the sorted latencies of each. It keeps its pace
// while responses are late, so that a stall counts for as many requests as it would delay.
func sendProbes(stop <-chan struct{}, kinds ...func(ctx context.Context, n int) error) [][]time.Duration {
	var (
		running   sync.WaitGroup
		mu        sync.Mutex
		latencies = make([][]time.Duration, len(kinds))
	)
	probe := func(kind, n int) {
		began := time.Now()
		ctx, cancel := context.WithTimeout(context.Background(), probeTimeout)
		defer cancel()
		took := probeTimeout
		if kinds[kind](ctx, n) == nil {
			took = time.Since(began)
		}

		mu.Lock()
		defer mu.Unlock()
		latencies[kind] = append(latencies[kind], took)
	}

	due := time.Now()
	for n := 0; ; n++ {
		due = due.Add(time.Second / time.Duration(probesPerSecond*len(kinds)))
		select {
		case <-time.After(time.Until(due)):
			running.Go(func() { probe(n%len(kinds), n) })
		case <-stop:
			running.Wait()
			for _, list := range latencies {
				slices.Sort(list)
			}
			return latencies
		}
	}
}

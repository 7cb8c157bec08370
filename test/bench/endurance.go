package main

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"time"
)

// checkEndurance shows whether a steady load of one user meets a limit, and whether memory and disk level off.
func (s *settings) checkEndurance(ctx context.Context) error {
	prepare := s.prepareTypeScript
	if s.sdk.enduranceInPython {
		prepare = s.preparePython
	}
	l, err := prepare(ctx)
	if err != nil {
		return err
	}

	servers, err := s.startNekoqBackend(ctx, 1, startSecureNekoq, "warehouse.compact_mode=revision")
	if err != nil {
		return err
	}
	servers.env = append(servers.env, fmt.Sprintf("BENCH_KEYS=%d", putKeys))
	c, err := s.startSDKClient(ctx, l, "nekoq", servers, smallTask)
	if err != nil {
		return err
	}
	defer c.close()

	fmt.Printf("\n## 50 callers of one user in %s, on one node with TLS and authentication\n\n", l.name)
	fmt.Println("| operation | calls | ops/s | p99 | RssAnon, MiB | data directory, MiB |\n|---|---|---|---|---|---|")
	if s.opSelected("enqueue") {
		if err := s.endureEnqueues(ctx, c); err != nil {
			return err
		}
	}
	if !s.opSelected("put") {
		return nil
	}
	if _, err := c.program.call(request{Operation: "put", Callers: 1, Calls: 1}); err != nil {
		return err
	}
	return s.endure(ctx, c, "put", c.measurePuts)
}

func (s *settings) endureEnqueues(ctx context.Context, c *sdkClient) error {
	consumer, err := c.language.start(ctx, c.side, "consumer", c.env)
	if err != nil {
		return err
	}
	defer consumer.stop()

	return s.endure(ctx, c, "enqueue", func(r request) (measurement, error) {
		m, err := c.measure(r)
		if err == nil {
			_, err = c.awaitHandled(ctx, consumer, m.ops)
		}
		return m, err
	})
}

// endure prints a row for each tenth of the calls. measure fails if one of its calls was lost.
func (s *settings) endure(ctx context.Context, c *sdkClient, operation string, measure func(request) (measurement, error)) error {
	for tenth, done := 1, 0; tenth <= 10; tenth++ {
		m, err := measure(request{Operation: operation, Callers: 50, Calls: s.sdk.enduranceCalls*tenth/10 - done})
		if err == nil {
			err = c.nekoq.checkNoRejections(ctx)
		}
		if err != nil {
			return fmt.Errorf("%s, after %d calls: %w", operation, done, err)
		}
		done += m.ops

		_, memory := c.nekoq.nodes[0].Memory()
		fmt.Printf("| %s | %d | %.0f | %s | %d | %d |\n",
			operation, done, m.rate(), m.p99.Round(time.Millisecond), memory>>20, c.nekoq.diskUsage()>>20)
	}
	return nil
}

// requestCounter matches the counters of messaging and keys that are above zero. Its group is the status class.
var requestCounter = regexp.MustCompile(`(?m)^nekoq_http_requests_total\{class="(\w+)",.*route="/v1/(?:mq|warehouse)/.*\} [1-9].*$`)

// checkNoRejections asks the node, because a caller does not see a rejection that the SDK has retried.
func (s *nekoqSide) checkNoRejections(ctx context.Context) error {
	metrics, err := s.nodes[0].Get(ctx, "/metrics")
	if err != nil {
		return err
	}

	counters := requestCounter.FindAllStringSubmatch(string(metrics), -1)
	if len(counters) == 0 {
		return fmt.Errorf("no metric matches %s", requestCounter)
	}
	for _, counter := range counters {
		// A long poll that the consumer has cancelled counts as 4xx too.
		if counter[1] != "2xx" && !strings.Contains(counter[0], `/take"`) {
			return fmt.Errorf("the node has rejected requests: %s", counter[0])
		}
	}
	return nil
}

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"nekoq/hosts/api"
)

const rolloutHosts, rolloutCallers = 5, 8

// measureRollout counts the requests through a sidecar that fail during a rolling update, in the middle of
// which the leader is killed.
func (s *settings) measureRollout(ctx context.Context) error {
	f, err := s.startFleet(ctx, "rollout", 3)
	if err != nil {
		return err
	}
	defer f.close()
	if err := errors.Join(f.addHosts(ctx, "provider", rolloutHosts), f.addHosts(ctx, "caller", 1)); err != nil {
		return err
	}
	spec, err := ordersSpec("old")
	if err != nil {
		return err
	}
	if err := f.deploy(ctx, "orders", "provider", spec); err != nil {
		return err
	}
	addr, err := f.deployCaller(ctx, "caller")
	if err != nil {
		return err
	}

	traffic := startTraffic(ctx, "http://"+addr)
	began := time.Now()
	spec.Env[appEnv] = "new"
	updated, err := f.updateAndKillLeader(ctx, spec)
	traffic.stop()
	if err != nil {
		return err
	}

	fmt.Printf("\n## Rolling update of %d hosts, one at a time; leader killed after %d\n\n", rolloutHosts, updated)
	fmt.Printf("%d callers, half GET and half POST, for %v: %d responses of the old release, %d of the new one, %d failed requests; slowest %v\n",
		rolloutCallers, time.Since(began).Round(100*time.Millisecond), traffic.byRelease["old"], traffic.byRelease["new"], traffic.failed,
		traffic.slowest.Round(time.Millisecond))
	if traffic.firstError != nil {
		fmt.Println("first failure:", traffic.firstError)
	}
	return nil
}

// updateAndKillLeader returns the number of hosts that had the release when the leader was killed.
func (f *fleet) updateAndKillLeader(ctx context.Context, spec api.AppSpec) (updated int, err error) {
	release, err := f.startRelease(ctx, "orders", "provider", spec)
	if err != nil {
		return 0, err
	}

	killErr := errors.New("the rollout ended before the leader was killed")
	err = f.awaitRelease(ctx, "orders", release, func(app api.App) {
		if updated > 0 || app.Rollout == nil || app.Rollout.Updated < rolloutHosts/2 {
			return
		}
		updated = app.Rollout.Updated
		leader, err := f.leader(ctx)
		killErr = err
		if err == nil {
			leader.Kill()
		}
	})
	if err != nil {
		return 0, err
	}
	return updated, killErr
}

// traffic is a steady HTTP load that continues after failed requests. Read its results only after stop.
type traffic struct {
	stop func()

	mu         sync.Mutex
	byRelease  map[string]int
	failed     int
	firstError error
	slowest    time.Duration
}

func startTraffic(ctx context.Context, url string) *traffic {
	ctx, cancel := context.WithCancel(ctx)
	c := &http.Client{Timeout: 20 * time.Second, Transport: &http.Transport{MaxIdleConnsPerHost: rolloutCallers}}
	var callers sync.WaitGroup
	t := &traffic{byRelease: map[string]int{}, stop: func() { cancel(); callers.Wait(); c.CloseIdleConnections() }}

	for i := range rolloutCallers {
		send := func() (*http.Response, error) { return c.Get(url) }
		if i%2 == 1 {
			send = func() (*http.Response, error) { return c.Post(url, "text/plain", strings.NewReader("order")) }
		}
		callers.Go(func() {
			for ; ctx.Err() == nil; pause(ctx, 2*time.Millisecond) {
				began := time.Now()
				release, err := readRelease(send())
				t.record(release, err, time.Since(began))
			}
		})
	}
	return t
}

func readRelease(res *http.Response, err error) (string, error) {
	if err != nil {
		return "", err
	}
	defer res.Body.Close()

	body, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", res.Request.Method, res.Status, body)
	}
	return string(bytes.TrimSpace(body)), err
}

func (t *traffic) record(release string, err error, took time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.slowest = max(t.slowest, took)
	if err == nil {
		t.byRelease[release]++
		return
	}
	if t.failed++; t.failed == 1 {
		t.firstError = err
	}
}

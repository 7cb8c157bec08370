package workloads_test

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
	mq "nekoq/mq/api"
	"nekoq/pipelines/api"
	alerts "nekoq/services/alerts/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
)

// watchPipelines creates the rules "failed" and "stalled", which fire after five minutes.
func (s *site) watchPipelines() {
	s.declare("alerts")
	for name, on := range map[string]string{"failed": alerts.PipelineFailed, "stalled": alerts.PipelineStalled} {
		_, err := s.root.Alerts().SetRule(s.t.Context(), name, alerts.Rule{On: on, For: operation.Duration(5 * time.Minute), Topic: "alerts"})
		require.NoError(s.t, err)
	}
}

func (s *site) firingRules() (rules []string) {
	for _, alert := range succeed(s.t, s.root, &alerts.List, &operation.Empty{}).Alerts {
		if alert.State == alerts.Firing {
			rules = append(rules, alert.Rule)
		}
	}
	slices.Sort(rules)
	return rules
}

// keepsFiring checks the rules that fire every five seconds for a time.
func (s *site) keepsFiring(period time.Duration, rules ...string) {
	s.t.Helper()
	for elapsed := time.Duration(0); elapsed < period; elapsed += 5 * time.Second {
		require.Equal(s.t, rules, s.firingRules(), "after %s: %+v", elapsed, s.do(&api.Get, "p").Status)
		time.Sleep(5 * time.Second)
	}
}

// brokenEndpoint returns a sink that responds with fault until healed is set.
func brokenEndpoint(t *testing.T, healed *atomic.Bool, fault http.HandlerFunc) string {
	endpoint := loopback.Server(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		if !healed.Load() {
			fault(w, r)
		}
	}))
	return fmt.Sprintf(`"sink":{"http":{"url":{"value":%q}}}`, endpoint.URL)
}

func respondNever(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

func respondWithError(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) }

func respondBusy(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Retry-After", "2")
	w.WriteHeader(http.StatusTooManyRequests)
}

func TestPipelineAlertsLastUntilAWriteSucceeds(t *testing.T) {
	for name, c := range map[string]struct {
		fault http.HandlerFunc
		rules []string
	}{
		"errors":   {respondWithError, []string{"failed", "stalled"}},
		"timeouts": {respondNever, []string{"failed", "stalled"}},
		"busy":     {respondBusy, []string{"stalled"}},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			var healed atomic.Bool
			s := startSite(t)
			s.watchPipelines()
			s.declare("in")
			s.apply("p", `"source":{"queue":"in"}`, brokenEndpoint(t, &healed, c.fault))
			s.publish("in", "{}")

			s.keepsFiring(4 * time.Minute)
			time.Sleep(4 * time.Minute)
			s.keepsFiring(3*time.Minute, c.rules...)

			// The new task knows nothing of the failure, as on another runtime.
			s.do(&api.Restart, "p")
			s.keepsFiring(4*time.Minute, c.rules...)

			healed.Store(true)
			time.Sleep(3 * time.Minute)
			require.Empty(t, s.firingRules())
			require.EqualValues(t, 1, s.await("p", api.Running, "").Counts.Written)
			require.EqualValues(t, 2*len(c.rules), succeed(t, s.root, &mq.GetQueue, &mq.GetQueueRequest{Queue: "alerts"}).Groups[0].Published)
		})
	}
}

func TestPipelineStaysFailedUntilNothingWaits(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startSite(t)
		s.declare("in")
		s.apply("p", `"source":{"queue":"in"}`, brokenEndpoint(t, new(atomic.Bool), respondNever))
		s.publish("in", "{}")

		time.Sleep(3 * time.Minute)
		for range 60 {
			require.Equal(t, api.Failed, s.do(&api.Get, "p").State)
			require.Contains(t, s.attention(), "Pipeline p has failed")
			time.Sleep(5 * time.Second)
		}

		succeed(t, s.root, &mq.DeleteQueue, &mq.DeleteQueueRequest{Queue: "in"})
		s.bind("in")
		time.Sleep(4 * time.Minute)
		require.Equal(t, api.Running, s.do(&api.Get, "p").State)
	})
}

func TestBadRecordIsAFailureAndNoStall(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startSite(t)
		s.watchPipelines()
		s.declare("in")
		s.declare("out")
		s.apply("p", `"source":{"queue":"in"},"sink":{"topic":"out"},"steps":[{"template":{"n":"${$.data.n}"}}]`)
		s.publish("in", "{}")

		time.Sleep(6 * time.Minute)
		s.keepsFiring(time.Minute, "failed")
		succeed(t, s.root, &api.Skip, skipOf(s.awaitBadRecord()))
		time.Sleep(2 * time.Minute)
		require.Empty(t, s.firingRules())
	})
}

func TestAlertsOnAPipelineThatHasLostItsSourceTopic(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const members = `"source":{"topic":"in"},"sink":{"file":{"path":"out"}}`
		dir := t.TempDir()
		s := startSite(t, func(c *configs.Config) { c.Pipelines.RuntimeDir = dir })
		s.watchPipelines()
		s.declare("in")
		s.apply("p", members)
		s.await("p", api.Running, "")
		succeed(t, s.root, &mq.DeleteTopic, &mq.DeleteTopicRequest{Topic: "in"})
		succeed(t, s.root, &mq.SetTopic, &mq.SetTopicRequest{Topic: "in"})

		time.Sleep(6 * time.Minute)
		s.keepsFiring(time.Minute, "failed", "stalled")
		s.apply("p", members)
		time.Sleep(time.Minute)
		require.Empty(t, s.firingRules())
	})
}

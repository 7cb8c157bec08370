package workloads_test

import (
	"testing"
	"time"

	"nekoq/configs"
	"nekoq/pipelines"
	"nekoq/pipelines/api"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/wait"
)

func TestStepThatKeepsExceedingItsLimitsNeedsAttention(t *testing.T) {
	slow.Test(t, "it computes for seconds")
	t.Parallel()
	s := startSite(t, func(c *configs.Config) {
		c.Pipelines.Runtime, c.Pipelines.HeartbeatInterval, c.Pipelines.Lease = pipelines.RuntimeOn, 50*time.Millisecond, time.Hour
	})
	const route = `"parallel":2,"source":{"queue":"in"},"sink":{"topic":"out"},"on_error":{"topic":"bad"}`
	s.declare("in")
	s.declare("out")
	s.apply("p", route, `"steps":[{"jq":"last(repeat(1))"}]`)

	s.publish("in", "1")
	s.publish("in", "2")
	s.await("p", api.Running, "steps[0].jq: the program ran for more than 1s")
	s.awaitAlert("pipeline_exceeds_limits")

	s.apply("p", route, `"steps":[{"jq":"1"}]`)
	wait.For(t, "the reason is gone", func() bool { return s.do(&api.Get, "p").Reason == "" })
}

package workloads_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	mq "nekoq/mq/api"
	"nekoq/pipelines/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
)

func (s *site) attention() string {
	_, body := s.http("GET", "/v1/system/attention", "")
	return body
}

func TestPipelineReportsWhatWasDeletedUnderIt(t *testing.T) {
	deleteTopic := func(s *site, name string) { succeed(s.t, s.root, &mq.DeleteTopic, &mq.DeleteTopicRequest{Topic: name}) }
	deleteQueue := func(s *site, name string) { succeed(s.t, s.root, &mq.DeleteQueue, &mq.DeleteQueueRequest{Queue: name}) }
	members := []string{`"source":{"topic":"in"},"sink":{"queue":"out"},"on_error":{"topic":"bad"}`}

	for name, c := range map[string]struct {
		damage         func(*site)
		field, message string
		beforeApply    func(*site)
	}{
		"source topic": {
			func(s *site) { deleteTopic(s, "in") }, "source.topic", "was deleted",
			func(s *site) { succeed(s.t, s.root, &mq.SetTopic, &mq.SetTopicRequest{Topic: "in"}) },
		},
		"source topic, declared again": {
			func(s *site) {
				deleteTopic(s, "in")
				succeed(s.t, s.root, &mq.SetTopic, &mq.SetTopicRequest{Topic: "in"})
			}, "source.topic", "is not bound to topic", nil,
		},
		"binding": {
			func(s *site) {
				succeed(s.t, s.root, &mq.Unbind, &mq.UnbindRequest{Binding: mq.Binding{Topic: "in", Queue: "pipeline-p"}})
			}, "source.topic", "is not bound to topic", nil,
		},
		"own queue":   {func(s *site) { deleteQueue(s, "pipeline-p") }, "source.topic", "was deleted", nil},
		"error topic": {func(s *site) { deleteTopic(s, "bad"); deleteQueue(s, "bad") }, "on_error.topic", "not found", nil},
		"error queue": {func(s *site) { deleteQueue(s, "bad") }, "on_error.topic", "has no queue", func(s *site) { s.bind("bad") }},
		"sink queue":  {func(s *site) { deleteQueue(s, "out") }, "sink.queue", "not found", func(s *site) { s.bind("out") }},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			s := startSite(t)
			s.declare("in")
			s.declare("out")
			s.apply("p", members...)
			s.await("p", api.Running, "")
			require.NotContains(t, s.attention(), "Pipeline p")

			c.damage(s)
			time.Sleep(5 * time.Second) // a task that loses its queue fails once
			if c.field == "source.topic" {
				s.await("p", api.Pending, c.message)
			}
			problems := succeed(t, s.root, &api.Check, &pipelineP).Problems
			require.Len(t, problems, 1)
			require.Equal(t, c.field, problems[0].Field)
			require.Contains(t, problems[0].Message, c.message)
			s.awaitAlert(c.message)

			if c.beforeApply != nil {
				c.beforeApply(s)
			}
			s.apply("p", members...)
			s.await("p", api.Running, "")
			require.Empty(t, succeed(t, s.root, &api.Check, &pipelineP).Problems)
			s.publish("in", "{}")
			taken := succeed(t, s.root, &mq.Take, &mq.TakeRequest{Queue: "out", Wait: operation.Duration(time.Minute)})
			require.Len(t, taken.Messages, 1)
			require.NotContains(t, s.attention(), "Pipeline p")
		})
	}
}

func TestStoppedPipelineReportsALostBinding(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startPipelines(t)
		s.declare("in")
		s.apply("p", `"source":{"topic":"in"},"sink":{"file":{"path":"out"}}`)
		s.do(&api.Stop, "p")
		succeed(t, s.root, &mq.DeleteTopic, &mq.DeleteTopicRequest{Topic: "in"})

		s.await("p", api.Stopped, "was deleted")
		s.awaitAlert("Pipeline p misses the messages of its source")
	})
}

func TestApplyWarnsOfLoops(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startPipelines(t)
		s.enableAuthentication()
		for _, name := range []string{"a", "b", "c", "d"} {
			s.declare(name)
		}
		require.Empty(t, s.apply("ab", `"source":{"topic":"a"},"sink":{"topic":"b"}`).Warnings)
		require.Empty(t, s.apply("bc", `"source":{"queue":"b"},"sink":{"queue":"c"}`).Warnings)
		require.Empty(t, s.apply("ca", `"source":{"queue":"c"},"sink":{"topic":"d"}`).Warnings)
		require.Empty(t, s.apply("other", `"source":{"topic":"c"},"sink":{"topic":"a"}`).Warnings, "a queue does not feed its topic")

		closing := definition(t, "ca", `"source":{"queue":"c"},"sink":{"topic":"a"}`)
		for _, closing.DryRun = range []bool{true, false} {
			warnings := succeed(t, s.root, &api.Apply, closing).Warnings
			require.Len(t, warnings, 1)
			require.Contains(t, warnings[0], "(ca -> ab -> bc -> ca)")
		}

		ann := s.grant("ann", "allow * pipeline/ca", "allow read pipeline/bc", "allow * queue/c", "allow * topic/a")
		require.Contains(t, succeed(t, ann, &api.Apply, closing).Warnings[0], "(ca -> (hidden) -> bc -> ca)")
		require.Contains(t, s.apply("self", `"source":{"queue":"d"},"sink":{"topic":"d"}`).Warnings[0], "(self -> self)")
	})
}

func TestApplyWarnsOfAnAlternateTopicThatGetsNothing(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startPipelines(t)
		s.declare("spare")
		_, err := s.root.MQ().CreateTopic(t.Context(), "in", client.TopicSpec{Alternate: "spare"})
		require.NoError(t, err)
		s.bind("in")

		const sink = `"sink":{"file":{"path":"out"}}`
		require.Empty(t, s.apply("queue", `"source":{"queue":"in"}`, sink).Warnings)
		require.Contains(t, s.apply("topic", `"source":{"topic":"in"}`, sink).Warnings[0], "its alternate topic gets nothing")
	})
}

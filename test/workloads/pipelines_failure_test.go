package workloads_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	mq "nekoq/mq/api"
	"nekoq/pipelines/api"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

func (f *fakeRuntime) fail(t api.Task, reason string, needsReset bool) {
	f.t.Helper()
	succeed(f.t, f.client, &api.Fail, &api.FailRequest{Lease: *f.lease(t), Revision: t.Revision, Reason: reason, NeedsReset: needsReset})
}

func TestWhatEndsAStoredFailure(t *testing.T) {
	for _, c := range []struct {
		name               string
		action             func(*site)
		endsError, endsGap bool
	}{
		{"nothing", func(*site) {}, false, false},
		{"restart", func(s *site) { s.do(&api.Restart, "p") }, true, false},
		{"stop and start", func(s *site) { s.do(&api.Stop, "p"); s.do(&api.Start, "p") }, true, false},
		{"new steps", func(s *site) { s.apply("p", withSecret, `"steps":[{"constant":1}]`) }, true, false},
		{"new secret", func(s *site) { s.publishSecret("url", "https://ann:other@one.invalid") }, true, false},
		{"reset", func(s *site) { s.do(&api.Reset, "p") }, true, true},
	} {
		for needsReset, ends := range map[bool]bool{false: c.endsError, true: c.endsGap} {
			t.Run(fmt.Sprint(c.name, " ", needsReset), func(t *testing.T) {
				virtual.Test(t, func(t *testing.T) {
					s := startPipelines(t)
					s.publishSecret("url", "https://ann:first@one.invalid")
					s.apply("p", withSecret)
					r := s.runtime("r")
					r.fail(r.task("p"), "broken", needsReset)
					r.leave()
					require.False(t, s.await("p", api.Failed, "broken").LastErrorAt.IsZero())

					c.action(s)
					time.Sleep(time.Second)
					next := s.runtime("next")
					if ends {
						next.resume(next.task("p"))
					} else {
						failWith(t, errs.FailedPrecond, "broken", s.root, &api.Resume, next.lease(next.task("p")))
					}
				})
			})
		}
	}
}

func TestLateFailureOfAnOldDefinitionIsNotStored(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startPipelines(t)
		s.apply("p", fileCopy)
		r := s.runtime("r")
		task := r.task("p")
		s.apply("p", fileCopy, `"on_error":{"topic":"bad"}`)

		r.fail(task, "bad record", false)
		r.resume(task)
		r.fail(task, "gap", true)
		s.await("p", api.Failed, "gap")
	})
}

func TestBadRecordFitsIntoOnError(t *testing.T) {
	for _, c := range []struct{ limit, raised, size, parts int }{{0, 0, 2_000_000, 2}, {4096, 0, 10_000, 3}, {1024, 60_000, 100_000, 2}} {
		t.Run(strconv.Itoa(c.limit), func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				dir, line := t.TempDir(), strings.Repeat("x", c.size)
				require.NoError(t, os.WriteFile(filepath.Join(dir, "in"), []byte("before\n"+line+"\nafter\n"), 0o600))
				s := startSite(t, func(c *configs.Config) { c.Pipelines.RuntimeDir = dir })
				for _, name := range []string{"out", "bad"} {
					_, err := s.root.MQ().CreateTopic(t.Context(), name, client.TopicSpec{MaxMessageBytes: int64(c.limit)})
					require.NoError(t, err)
					s.bind(name)
				}

				const route = `"source":{"file":{"path":"in"}},"mode":"copy","sink":{"topic":"out"}`
				s.apply("p", route)
				s.await("p", api.Failed, "accepts at most")
				s.apply("p", route, `"on_error":{"topic":"bad"}`)
				if c.raised > 0 { // it needs too many parts
					s.await("p", api.Failed, "exceeds 64 messages of 1024 bytes")
					bad := succeed(t, s.root, &mq.GetTopic, &mq.GetTopicRequest{Topic: "bad"})
					bad.MaxMessageBytes = int64(c.raised)
					succeed(t, s.root, &mq.SetTopic, &mq.SetTopicRequest{Topic: "bad", TopicSpec: bad.TopicSpec, IfRevision: &bad.Revision})
					s.do(&api.Restart, "p")
				}
				require.Equal(t, api.Counts{Read: 3, Written: 2, Errors: 1}, s.await("p", api.Complete, "").Counts)

				var data []byte
				for i := range c.parts {
					m := succeed(t, s.root, &mq.Take, &mq.TakeRequest{Queue: "bad"}).Messages[0]
					require.Contains(t, m.Headers.Get("nekoq-error"), "accepts at most")
					require.Regexp(t, fmt.Sprintf(`^%d/\d+$`, i+1), m.Headers.Get("nekoq-part"))
					require.Equal(t, strconv.Itoa(c.size), m.Headers.Get("nekoq-size"))
					data = append(data, m.Bytes()...)
				}
				require.Empty(t, succeed(t, s.root, &mq.Take, &mq.TakeRequest{Queue: "bad"}).Messages)
				require.Equal(t, line, string(data))
			})
		})
	}
}

func TestBadRecordWithTheLargestHeadersFits(t *testing.T) {
	many := mq.Headers{}
	for i := range 4096 {
		many = append(many, mq.Header{Name: fmt.Sprint("h", i), Value: "v"})
	}
	for name, headers := range map[string]mq.Headers{"many": many, "long": {{Name: "h", Value: strings.Repeat("v", 1<<20-30)}}} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				s := startSite(t)
				s.declare("in")
				s.declare("out")
				_, err := s.root.MQ().Publish(t.Context(), "in", mq.NewMessage{Headers: headers, Content: mq.Content{Data: []byte("data")}})
				require.NoError(t, err)
				s.publish("in", "next")
				s.apply("p", `"source":{"queue":"in"},"sink":{"topic":"out"},"on_error":{"topic":"bad"}`)

				wait.For(t, "both have passed", func() bool { return s.do(&api.Get, "p").Counts == api.Counts{Read: 2, Written: 1, Errors: 1} })
				m := succeed(t, s.root, &mq.Take, &mq.TakeRequest{Queue: "bad"}).Messages[0]
				require.Equal(t, "data", string(m.Bytes()))
				require.NotEmpty(t, m.Headers.Get("ce-id"))
				require.NotEmpty(t, m.Headers.Get("nekoq-omitted-headers"))
			})
		})
	}
}

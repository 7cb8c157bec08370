package connect

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/services/testkit/virtual"
)

func TestOneLine(t *testing.T) {
	for text, want := range map[string]string{
		"":                    "",
		`column "a  b"`:       `column "a  b"`,
		"first\r\n\nsecond\n": "first; second",
		"It failed.\nRetry":   "It failed. Retry",
		"at\tmain.go":         "at main.go",

		"failed to connect:\n\ta: refused\n\ta: refused\n\tb: timeout": "failed to connect: a: refused; b: timeout",
	} {
		assert.Equal(t, want, oneLine(text))
	}
}

func TestErrorIsReportedOnOneLineWithoutSecrets(t *testing.T) {
	sink := &api.HTTPSink{Secret: &api.Credential{Value: "a\tb\tc"}}
	failed := &task{runtime: &runtime{}, overruns: &overruns{}, pacer: &pacer{}}
	failed.spec.Store(&api.Task{Spec: api.Spec{Sink: api.Sink{HTTP: sink}}})
	failed.status.set(api.Failed, "rejected:\n\tkey a\tb\tc")

	status := failed.report().Status
	assert.Equal(t, "rejected: key (hidden)", status.Reason)
	assert.Equal(t, status.Reason, status.LastError)
}

// silentSink lets each write time out.
type silentSink struct{}

func (silentSink) Close() error { return nil }

func (silentSink) Write(context.Context, connector.Batch) (int, error) {
	time.Sleep(slowWriteTime)
	return 0, errors.New("timed out")
}

// waitingSource holds its records back.
type waitingSource struct{ connector.Source }

func (waitingSource) Progress() api.Progress { return api.Progress{Waiting: "waiting for a broker"} }

// A heartbeat between the end of an attempt and the state failed must not report a healthy task.
func TestWaitOutlastsAFailedAttempt(t *testing.T) {
	for want, wait := range map[string]func(*testing.T, *shipment){
		"waiting for the sink to finish a write": func(t *testing.T, s *shipment) {
			s.sinks = []connector.Sink{silentSink{}, silentSink{}}
			s.reservation, _ = s.runtime.input.Reserve(t.Context(), "", 0)
			require.ErrorContains(t, s.deliver(t.Context(), s.batch), "timed out")
		},
		"waiting for a broker": func(_ *testing.T, s *shipment) { s.status.setSource(waitingSource{}) },
	} {
		virtual.Run(t, want, func(t *testing.T) {
			s := shipmentOf(t, "1", "a")
			s.overruns = &overruns{}
			s.setState(api.Running, "")

			wait(t, s)
			assert.Contains(t, s.report().Status.Waiting, want, "before the connectors close")
			s.close()
			assert.Contains(t, s.report().Status.Waiting, want, "after the connectors have closed")

			s.setState(api.Failed, "timed out")
			assert.Empty(t, s.report().Status.Waiting, "once the task has failed")

			s.status.clearWaits()
			s.setState(api.Running, "")
			assert.Empty(t, s.report().Status.Waiting, "in the next attempt")
		})
	}
}

package connect

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"nekoq/pipelines/api"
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

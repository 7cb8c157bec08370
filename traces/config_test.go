package traces_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/traces"
)

func TestInvalidForwardingSettingsShowNoSecret(t *testing.T) {
	for _, change := range []func(*traces.Config){
		func(c *traces.Config) { c.ForwardEndpoint = "https://me:hunter2@collector" },
		func(c *traces.Config) { c.ForwardEndpoint = "collector:4318" },
		func(c *traces.Config) { c.ForwardEndpoint = "https://collector/v1/traces" },
		func(c *traces.Config) { c.ForwardHeaders = "Authorization: hunter2" },
		func(c *traces.Config) { c.ForwardHeaders = "X-Key=hunter2%0d%0aHost: a" },
		func(c *traces.Config) { c.ForwardOnly = true },
	} {
		cfg := traces.DefaultConfig()
		change(&cfg)
		problems := cfg.Validate()
		require.Len(t, problems, 1)
		assert.NotContains(t, problems[0].Error(), "hunter2")
	}
}

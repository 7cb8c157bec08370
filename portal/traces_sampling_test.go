package portal_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/portal/portaltest"
)

// The page polls slowly, so it may learn of the other change only when it saves.
func TestSamplingRateOfAnotherUserIsNotOverwritten(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.Do("PUT", "/v1/traces/sampling", `{"service": "shop", "rate": 0.5}`)

	page := server.Open("/portal/traces/service?name=shop")
	page.Click("Set sampling …")
	page.Fill("Percentage of traces to record", "0.7")
	server.Do("PUT", "/v1/traces/sampling", `{"service": "shop", "rate": 0.25}`)
	page.Eval(`document.querySelector('dialog form').requestSubmit()`)
	waitIn(page, ".conflict .add", "25")
	require.Contains(t, server.Do("GET", "/v1/traces/sampling", ""), `"rate":0.25`)

	page.Click("Continue with my changes")
	submit(page)
	require.Contains(t, server.Do("GET", "/v1/traces/sampling", ""), `"rate":0.007}`)
}

package portal_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/portal/portaltest"
)

// failures stands in for a test, and keeps what would have failed it.
type failures struct {
	testing.TB
	messages []string
}

func (f *failures) Errorf(format string, args ...any) {
	f.messages = append(f.messages, fmt.Sprintf(format, args...))
}

const rejectedWrite = `(await import('/portal/ui/server.js')).call('DELETE', '/v1/auth/roles/%s')`

// Every browser test relies on these two checks, so they must be able to fail, even where a test expects the status.
func TestSilentFailuresFailATest(t *testing.T) {
	t.Parallel()
	server, recorded := portaltest.Start(t), &failures{}

	t.Run("page", func(t *testing.T) {
		recorded.TB = t
		page := portaltest.At(recorded, server.URL).Open("/portal/ids")
		page.Expect("404")

		page.Eval("(async () => {" + fmt.Sprintf(rejectedWrite, "unhandled") + "})()")
		waitIn(page, ".toasts [role=alert]", "role not found")
		page.Eval(fmt.Sprintf(rejectedWrite, "swallowed") + ".catch(() => {})")
	})

	require.Len(t, recorded.messages, 2, strings.Join(recorded.messages, "\n"))
	require.Contains(t, recorded.messages[0], "Uncaught (in promise)")
	require.Contains(t, recorded.messages[1], "does not show that this write failed: DELETE /v1/auth/roles/swallowed")
}

func TestActionOnSeveralItemsNamesThoseThatFailed(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.Do("PUT", "/v1/auth/roles/shop", `{"rules":[]}`)
	page := server.Open("/portal/access?show=roles")
	page.Expect("/v1/auth/roles/")

	page.Click("Select shop")
	page.Click("Select system:reader")
	page.Click("Delete …")
	waitIn(page, "dialog", "shop system:reader")
	page.Click("Delete")
	waitIn(page, "dialog [role=alert]", "1 of 2 failed. system:reader: ")
	require.NotContains(t, server.Do("GET", "/v1/auth/roles", ""), "shop")

	// A second attempt does not blame the role that is gone.
	page.Click("Delete")
	waitIn(page, "dialog [role=alert]", "1 of 2 failed. system:reader: ")
}

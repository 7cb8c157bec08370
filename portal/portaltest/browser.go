package portaltest

import (
	"context"
	"os"
	"os/exec"
	"sync"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/wait"
)

// shared is the one browser of a test binary; tests have sessions of their own in it.
var shared struct {
	sync.Mutex
	ctx  context.Context
	stop func()
}

// Main runs the tests of a package and ends the browser after them. Call it from TestMain.
func Main(m *testing.M) {
	code := m.Run()
	shared.Lock()
	if shared.stop != nil {
		shared.stop()
	}
	shared.Unlock()
	os.Exit(code)
}

// browser starts Chromium when the first test needs it, always with the same pixels, hinting and language.
func browser(t testing.TB) context.Context {
	t.Helper()
	shared.Lock()
	defer shared.Unlock()
	if shared.ctx != nil {
		return shared.ctx
	}

	path, err := exec.LookPath("chromium")
	if err != nil {
		path, err = exec.LookPath("google-chrome")
	}
	require.NoError(t, err, "the portal's tests need Chromium: make deps installs it")

	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(path), chromedp.WSURLReadTimeout(wait.Timeout),
		chromedp.Flag("allow-pre-commit-input", true), // or input is dropped until a page has painted
		// Each window would start renderers for a toolbar that nobody sees.
		chromedp.Flag("disable-features", "Translate,InitialWebUI,PreloadTopChromeWebUI,WebUIOmniboxPopup,WebUIOmniboxAimPopup,WebUIReloadButton"),
		chromedp.Flag("disable-dev-shm-usage", true), chromedp.Flag("disable-quic", true), chromedp.Flag("font-render-hinting", "none"),
		chromedp.Flag("force-device-scale-factor", "1"), chromedp.Flag("hide-scrollbars", true), chromedp.Flag("lang", "en"),
		chromedp.Flag("ignore-certificate-errors", true)) // of servers with an authority of their own
	if os.Geteuid() == 0 {
		options = append(options, chromedp.NoSandbox) // root has no sandbox
	}
	alloc, stop := chromedp.NewExecAllocator(context.Background(), options...)
	ctx, cancel := chromedp.NewContext(alloc)
	require.NoError(t, chromedp.Do(ctx)) // the browser ends with the context of its first Do
	shared.ctx, shared.stop = ctx, func() { cancel(); stop() }
	return ctx
}

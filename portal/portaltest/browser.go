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

// shared is the browser that all tests of a binary share. Each test has its own session.
var shared struct {
	sync.Mutex
	ctx  context.Context
	stop func()
}

// Main runs the tests of a package and then closes the browser. Call it from TestMain.
func Main(m *testing.M) {
	code := m.Run()
	shared.Lock()
	if shared.stop != nil {
		shared.stop()
	}
	shared.Unlock()
	os.Exit(code)
}

// browser returns the shared Chromium, and starts it on first use with a fixed scale factor, font hinting
// and language.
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
		chromedp.Flag("disable-features",
			"Translate,InitialWebUI,PreloadTopChromeWebUI,WebUIOmniboxPopup,WebUIOmniboxAimPopup,WebUIReloadButton"),
		chromedp.Flag("disable-dev-shm-usage", true), chromedp.Flag("disable-quic", true), chromedp.Flag("font-render-hinting", "none"),
		chromedp.Flag("force-device-scale-factor", "1"), chromedp.Flag("hide-scrollbars", true), chromedp.Flag("lang", "en"),
		// Chromium blocks this one of the ports that package ports reserves.
		chromedp.Flag("explicitly-allowed-ports", "10080"),
		chromedp.Flag("ignore-certificate-errors", true)) // test servers have their own CA
	if os.Geteuid() == 0 {
		options = append(options, chromedp.NoSandbox) // the sandbox does not work as root
	}
	alloc, stop := chromedp.NewExecAllocator(context.Background(), options...)
	ctx, cancel := chromedp.NewContext(alloc)
	require.NoError(t, chromedp.Do(ctx)) // the browser ends with the context of its first Do
	shared.ctx, shared.stop = ctx, func() { cancel(); stop() }
	return ctx
}

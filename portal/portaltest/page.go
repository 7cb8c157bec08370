package portaltest

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	cdplog "github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/wait"
)

// Look selects a page's viewport size, colour scheme and language. The zero value is 1440 x 900, light, English.
type Look struct {
	Width, Height int64
	Dark          bool
	Language      string // "zh" for Chinese
}

// Page is a tab with a session of its own.
type Page struct {
	t      testing.TB
	ctx    context.Context
	close  func()
	server string
	look   Look

	checkedDialogs []string

	mu         sync.Mutex
	pageErrors []string // failed requests, and other errors that the browser has logged
	faults     []string // exceptions and console.error calls, which Expect does not allow
	recoveries []string
	expected   []string
	warnings   int
}

// Open opens a path in a new browser session, and waits until the page has loaded.
func (s *Server) Open(path string, look ...Look) *Page {
	s.t.Helper()
	p := s.newSession(look...)
	p.Go(path)
	return p
}

func (s *Server) newSession(look ...Look) *Page {
	s.t.Helper()
	display := Look{}
	if len(look) > 0 {
		display = look[0]
	}
	if display.Width == 0 {
		display.Width, display.Height = 1440, 900
	}

	p := newPage(browser(s.t), s.t, s.URL, chromedp.WithNewBrowserContext())
	p.look = display

	scheme := "light"
	if display.Dark {
		scheme = "dark"
	}
	p.do(chromedp.EmulateViewport(display.Width, display.Height), chromedp.Func(func(ctx context.Context, _ *chromedp.Target) error {
		_, err := chromedp.Call(ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{
			{Name: "prefers-color-scheme", Value: scheme}, {Name: "prefers-reduced-motion", Value: "reduce"},
		}})
		return err
	}))
	if display.Language != "" {
		p.runOnLoad(fmt.Sprintf("localStorage.setItem('language', %q)", display.Language))
	}
	return p
}

// OpenTab opens a path in a new tab of the same session, which shares cookies and storage with p.
func (p *Page) OpenTab(path string) *Page {
	p.t.Helper()
	tab := newPage(p.ctx, p.t, p.server)
	tab.look = p.look
	tab.do(chromedp.EmulateViewport(p.look.Width, p.look.Height))
	tab.Go(path)
	return tab
}

// newPage opens an empty tab, which closes when the test ends.
func newPage(parent context.Context, t testing.TB, server string, options ...chromedp.ContextOption) *Page {
	t.Helper()
	ctx, cancel := chromedp.NewContext(parent, options...)
	p := &Page{t: t, ctx: ctx, close: cancel, server: server}
	require.NoError(t, chromedp.Do(ctx)) // the tab ends with the context of its first Do
	t.Cleanup(func() {
		p.awaitRejections()
		cancel()
		p.checkErrors()
	})

	require.NoError(t, chromedp.Listen(ctx, p.recordErrors))
	require.NoError(t, chromedp.Listen(ctx, p.acceptWarning))
	p.runOnLoad(rejectionsScript)
	p.runOnLoad(dialogsScript)
	p.runOnLoad(actionsScript)
	return p
}

//go:embed rejections.js
var rejectionsScript string

// awaitRejections gives the page its time to show the writes that have failed. The tab may be closed or loading.
func (p *Page) awaitRejections() {
	ctx, cancel := context.WithTimeout(p.ctx, wait.Timeout)
	defer cancel()
	_ = execute(ctx, "window.portaltestRejections?.()")
}

// acceptWarning lets the page go when the browser asks whether to leave it.
func (p *Page) acceptWarning(event any) {
	if _, ok := event.(*page.EventJavascriptDialogOpening); !ok {
		return
	}

	p.mu.Lock()
	p.warnings++
	p.mu.Unlock()
	go func() { // a listener must not wait for the browser
		_, _ = chromedp.Call(p.ctx, page.HandleJavaScriptDialog, page.HandleJavaScriptDialogParams{Accept: true})
	}()
}

// LeaveWarnings returns how often the browser has warned that leaving the page loses something.
func (p *Page) LeaveWarnings() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.warnings
}

// Close leaves the portal and closes the tab.
func (p *Page) Close() {
	p.t.Helper()
	p.navigate("/manual/")
	p.close()
}

// runOnLoad runs a script in each document that the tab loads, before the document's own.
func (p *Page) runOnLoad(script string) {
	p.t.Helper()
	p.do(chromedp.Func(func(ctx context.Context, _ *chromedp.Target) error {
		_, err := chromedp.Call(ctx, page.AddScriptToEvaluateOnNewDocument, page.AddScriptToEvaluateOnNewDocumentParams{Source: script})
		return err
	}))
}

// Go loads a path in the same tab, as an external link would.
func (p *Page) Go(path string) {
	p.t.Helper()
	p.navigate(path)
	p.Settle()
}

func (p *Page) navigate(path string) {
	p.t.Helper()
	p.awaitRejections()
	p.do(chromedp.Navigate(p.server + path))
}

// Settle waits until the fonts have loaded and the page shows no loading indicator.
func (p *Page) Settle() {
	p.t.Helper()
	p.WaitFor(`document.fonts.status === 'loaded' && document.querySelector('main')?.childElementCount > 0 && !document.querySelector('main [aria-busy=true], main .wait')`)
}

// WaitFor waits until a JavaScript expression is true. An exception, as for a missing element, counts as false.
func (p *Page) WaitFor(expression string) {
	p.t.Helper()
	p.poll(expression, func(ctx context.Context) error {
		ok, err := evaluate[bool](ctx, "!!("+expression+")")
		if err == nil && !ok {
			return errors.New("it is false")
		}
		return err
	})
}

// poll calls try until it succeeds, or fails the test with the last reason.
func (p *Page) poll(what string, try func(context.Context) error) {
	p.t.Helper()
	succeeded := false
	defer func() {
		if !succeeded {
			p.t.Logf("The page says:\n%s", p.text())
		}
	}()

	wait.NoError(p.t, what, func() error {
		ctx, cancel := context.WithTimeout(p.ctx, wait.Timeout)
		defer cancel()
		err := try(ctx)
		if err != nil {
			time.Sleep(pollInterval)
		}
		return err
	})
	succeeded = true
}

// pollInterval is about one frame. Each poll forces a layout, so faster polling would slow the page down.
const pollInterval = 16 * time.Millisecond

// WaitText waits until the page shows a text.
func (p *Page) WaitText(text string) {
	p.t.Helper()
	p.WaitFor("document.body.innerText.includes(" + quote(text) + ")")
}

// WaitGone waits until the page no longer shows a text.
func (p *Page) WaitGone(text string) {
	p.t.Helper()
	p.WaitFor("!document.body.innerText.includes(" + quote(text) + ")")
}

// Eval evaluates a script and returns its result.
func Eval[T any](p *Page, script string) T {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, wait.Timeout)
	defer cancel()
	value, err := evaluate[T](ctx, script)
	require.NoError(p.t, err, "%s", script)
	return value
}

// Eval runs a script.
func (p *Page) Eval(script string) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, wait.Timeout)
	defer cancel()
	require.NoError(p.t, execute(ctx, script), "%s", script)
}

// evaluate returns the value of an expression, or of the promise that it creates.
func evaluate[T any](ctx context.Context, expression string) (T, error) {
	return chromedp.Run(ctx, chromedp.Evaluate[T](expression, chromedp.EvalAwaitPromise))
}

// execute is evaluate for an expression whose value does not matter.
func execute(ctx context.Context, expression string) error {
	_, err := evaluate[bool](ctx, "(async () => { await ("+strings.TrimSuffix(expression, ";")+"); return true; })()")
	return err
}

// HoldResponsesUntil keeps the page from seeing any response, even to a request that it has already sent,
// until it sends a write whose URL contains path.
func (p *Page) HoldResponsesUntil(path string) {
	p.t.Helper()
	p.Eval("portaltest.holdResponsesUntil(" + quote(path) + ")")
}

// Picture saves a screenshot as name.png in the directory $PICTURES, if that variable is set.
func (p *Page) Picture(name string) {
	p.t.Helper()
	if dir := os.Getenv("PICTURES"); dir != "" {
		ctx, cancel := context.WithTimeout(p.ctx, wait.Timeout)
		defer cancel()
		png, err := chromedp.Run(ctx, chromedp.CaptureScreenshot())
		require.NoError(p.t, err)
		require.NoError(p.t, os.WriteFile(filepath.Join(dir, name+".png"), png, 0o644))
	}
}

//go:embed testdata/axe.min.js
var axe string

// CheckAccess runs the accessibility rules of axe-core, and fails the test on serious or critical violations.
func (p *Page) CheckAccess() {
	p.t.Helper()
	if !Eval[bool](p, "'axe' in window") {
		p.do(chromedp.Func(func(ctx context.Context, _ *chromedp.Target) error { // the debugger is exempt from the content security policy
			_, err := chromedp.Call(ctx, runtime.Evaluate, runtime.EvaluateParams{Expression: axe})
			return err
		}))
	}
	found := Eval[[]string](p, `axe.run(document, {resultTypes: ['violations']}).then(r => r.violations
		.filter(v => ['serious', 'critical'].includes(v.impact)).flatMap(v => v.nodes.map(n => v.id + ' ' + n.target + ' ' + n.failureSummary)))`)
	require.Empty(p.t, found, "axe-core")
}

// ExpectRecovery allows a write whose URL contains path to fail without an alert, because the page then takes another way.
func (p *Page) ExpectRecovery(path string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.recoveries = append(p.recoveries, path)
}

// Expect allows failed requests whose error or URL contains text, for a test that provokes them.
func (p *Page) Expect(text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.expected = append(p.expected, text)
}

func (p *Page) do(steps ...chromedp.Action[chromedp.Void]) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, wait.Timeout)
	defer cancel()
	require.NoError(p.t, chromedp.Do(ctx, steps...))
}

// text returns the page's text for a failure message. It never fails the test itself.
func (p *Page) text() string {
	ctx, cancel := context.WithTimeout(p.ctx, 5*time.Second)
	defer cancel()
	text, err := chromedp.Run(ctx, chromedp.Evaluate[string]("document.body.innerText"))
	if err != nil {
		return err.Error()
	}
	return text
}

// recordErrors records exceptions, console.error calls, errors that the browser logs, and requests to other origins.
func (p *Page) recordErrors(event any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch ev := event.(type) {
	case *runtime.EventExceptionThrown:
		text := ev.ExceptionDetails.Text
		if ev.ExceptionDetails.Exception != nil {
			preview, _ := json.Marshal(ev.ExceptionDetails.Exception.Preview)
			text += " " + ev.ExceptionDetails.Exception.Description + " " + string(preview)
		}
		p.faults = append(p.faults, text)
	case *runtime.EventConsoleAPICalled:
		if ev.Type == "error" {
			args, _ := json.Marshal(ev.Args)
			p.faults = append(p.faults, "console.error "+string(args))
		}
	case *cdplog.EventEntryAdded:
		if ev.Entry.Level == "error" {
			p.pageErrors = append(p.pageErrors, ev.Entry.Text+" "+ev.Entry.URL)
		}
	case *network.EventRequestWillBeSent:
		if url := ev.Request.URL; !strings.HasPrefix(url, p.server+"/") && !strings.HasPrefix(url, "data:") && !strings.HasPrefix(url, "blob:") {
			p.faults = append(p.faults, "a request to "+url)
		}
	}
}

func (p *Page) checkErrors() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, message := range p.pageErrors {
		if !slices.ContainsFunc(p.expected, func(text string) bool { return strings.Contains(message, text) }) {
			p.t.Errorf("the browser logged an error: %s", message)
		}
	}
	for _, message := range p.faults {
		if !slices.ContainsFunc(p.recoveries, func(path string) bool { return strings.Contains(message, path) }) {
			p.t.Errorf("the page has a fault: %s", message)
		}
	}
}

func quote(s string) string {
	b, _ := json.Marshal(s)
	return string(b)
}

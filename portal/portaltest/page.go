package portaltest

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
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

// Look is how a page is opened. The zero value is 1440 x 900, light, English.
type Look struct {
	Width, Height int64
	Dark          bool
	Language      string // "zh" for Chinese
}

// Page is a tab with a session of its own.
type Page struct {
	t      testing.TB
	ctx    context.Context
	server string

	mu       sync.Mutex
	said     []string // errors of the page
	expected []string
}

// Open opens an address of the portal and waits until nothing there is loading.
func (s *Server) Open(path string, look ...Look) *Page {
	s.t.Helper()
	how := Look{}
	if len(look) > 0 {
		how = look[0]
	}
	if how.Width == 0 {
		how.Width, how.Height = 1440, 900
	}

	p := newPage(browser(s.t), s.t, s.URL, chromedp.WithNewBrowserContext())

	scheme := "light"
	if how.Dark {
		scheme = "dark"
	}
	p.do(chromedp.EmulateViewport(how.Width, how.Height), chromedp.Func(func(ctx context.Context, _ *chromedp.Target) error {
		_, err := chromedp.Call(ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{
			{Name: "prefers-color-scheme", Value: scheme}, {Name: "prefers-reduced-motion", Value: "reduce"},
		}})
		return err
	}))
	if how.Language != "" {
		p.runOnLoad(fmt.Sprintf("localStorage.setItem('language', %q)", how.Language))
	}
	p.Go(path)
	return p
}

// OpenTab opens an address in another tab of the same window: it shares what tabs of a browser share.
func (p *Page) OpenTab(path string) *Page {
	p.t.Helper()
	tab := newPage(p.ctx, p.t, p.server)
	tab.Go(path)
	return tab
}

// newPage opens an empty tab, which closes when the test ends.
func newPage(parent context.Context, t testing.TB, server string, options ...chromedp.ContextOption) *Page {
	t.Helper()
	ctx, cancel := chromedp.NewContext(parent, options...)
	p := &Page{t: t, ctx: ctx, server: server}
	require.NoError(t, chromedp.Do(ctx)) // the tab ends with the context of its first Do
	t.Cleanup(func() { cancel(); p.checkErrors() })

	require.NoError(t, chromedp.Listen(ctx, p.listen))
	p.runOnLoad(actionsScript)
	return p
}

// runOnLoad runs a script in each document that the tab loads, before the document's own.
func (p *Page) runOnLoad(script string) {
	p.t.Helper()
	p.do(chromedp.Func(func(ctx context.Context, _ *chromedp.Target) error {
		_, err := chromedp.Call(ctx, page.AddScriptToEvaluateOnNewDocument, page.AddScriptToEvaluateOnNewDocumentParams{Source: script})
		return err
	}))
}

// Go opens another address in the same tab, as a link from elsewhere does.
func (p *Page) Go(path string) {
	p.t.Helper()
	p.do(chromedp.Navigate(p.server + path))
	p.Settle()
}

// Settle waits until fonts are there and nothing is loading.
func (p *Page) Settle() {
	p.t.Helper()
	p.WaitFor(`document.fonts.status === 'loaded' && document.querySelector('main')?.childElementCount > 0 && !document.querySelector('main [aria-busy=true], main .wait')`)
}

// WaitFor waits until a JavaScript expression is true. An expression that throws, as on an element that is not there, is not true yet.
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
			time.Sleep(frame)
		}
		return err
	})
	succeeded = true
}

// frame paces polls: each one forces a layout, and takes time from the page that it waits for.
const frame = 16 * time.Millisecond

// WaitText waits until the page shows a text.
func (p *Page) WaitText(text string) {
	p.t.Helper()
	p.WaitFor("document.body.innerText.includes(" + quote(text) + ")")
}

// WaitGone waits until the page shows a text no more.
func (p *Page) WaitGone(text string) {
	p.t.Helper()
	p.WaitFor("!document.body.innerText.includes(" + quote(text) + ")")
}

// Eval runs a script and gives what it makes.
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

// Picture writes what the page looks like to a file of $PICTURES, if that names a folder.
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

// CheckAccess runs axe-core's rules and refuses serious findings.
func (p *Page) CheckAccess() {
	p.t.Helper()
	if !Eval[bool](p, "'axe' in window") {
		p.do(chromedp.Func(func(ctx context.Context, _ *chromedp.Target) error { // by the debugger, which the page's policy does not bind
			_, err := chromedp.Call(ctx, runtime.Evaluate, runtime.EvaluateParams{Expression: axe})
			return err
		}))
	}
	found := Eval[[]string](p, `axe.run(document, {resultTypes: ['violations']}).then(r => r.violations
		.filter(v => ['serious', 'critical'].includes(v.impact)).flatMap(v => v.nodes.map(n => v.id + ' ' + n.target + ' ' + n.failureSummary)))`)
	require.Empty(p.t, found, "axe-core")
}

// Expect names an error that the page may say, since the test provokes it.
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

// text is for messages, so it doesn't fail.
func (p *Page) text() string {
	ctx, cancel := context.WithTimeout(p.ctx, 5*time.Second)
	defer cancel()
	text, err := chromedp.Run(ctx, chromedp.Evaluate[string]("document.body.innerText"))
	if err != nil {
		return err.Error()
	}
	return text
}

// listen notes exceptions, console.error, what the browser itself refuses, and requests to others.
func (p *Page) listen(event any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch ev := event.(type) {
	case *runtime.EventExceptionThrown:
		text := ev.ExceptionDetails.Text
		if ev.ExceptionDetails.Exception != nil {
			text += " " + ev.ExceptionDetails.Exception.Description
		}
		p.said = append(p.said, text)
	case *runtime.EventConsoleAPICalled:
		if ev.Type == "error" {
			args, _ := json.Marshal(ev.Args)
			p.said = append(p.said, "console.error "+string(args))
		}
	case *cdplog.EventEntryAdded:
		if ev.Entry.Level == "error" {
			p.said = append(p.said, ev.Entry.Text+" "+ev.Entry.URL)
		}
	case *network.EventRequestWillBeSent:
		if url := ev.Request.URL; !strings.HasPrefix(url, p.server+"/") && !strings.HasPrefix(url, "data:") && !strings.HasPrefix(url, "blob:") {
			p.said = append(p.said, "a request to "+url)
		}
	}
}

func (p *Page) checkErrors() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, said := range p.said {
		known := false
		for _, e := range p.expected {
			known = known || strings.Contains(said, e)
		}
		if !known {
			p.t.Errorf("the page said an error: %s", said)
		}
	}
}

func quote(s string) string {
	b, _ := json.Marshal(s)
	return string(b)
}

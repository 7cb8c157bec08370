package portaltest

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/chromedp/cdproto/dom"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"
)

//go:embed actions.js
var actionsScript string

// Click clicks a button, link, field or row by its name: its whole label or text, or the first line or cell of that.
func (p *Page) Click(name string) {
	p.t.Helper()
	p.click(locator("control", name))
}

// ClickOn clicks the first visible and enabled element of a CSS selector.
func (p *Page) ClickOn(selector string) {
	p.t.Helper()
	p.click(locator("first", selector))
}

func (p *Page) click(target string) {
	p.t.Helper()
	p.act("a click on "+target, func(ctx context.Context) (input, error) {
		p.checkNewDialog(ctx)
		at, err := evaluate[[2]float64](ctx, "portaltest.aimClick("+target+")")
		return chromedp.MouseClickXY(at[0], at[1]), err
	})
}

// Fill focuses the field with the given label, and types text over its content.
func (p *Page) Fill(label, text string) {
	p.t.Helper()
	target := locator("field", label)
	p.act("typing into "+target, func(ctx context.Context) (input, error) {
		return chromedp.KeyEvent(text), execute(ctx, fmt.Sprintf("portaltest.aimFill(%s, %d)", target, utf8.RuneCountInString(text)))
	})
}

// Upload selects a file in the file input with the given label.
func (p *Page) Upload(label, file string) {
	p.t.Helper()
	target := locator("field", label)
	p.act("an upload to "+target, func(ctx context.Context) (input, error) {
		field, err := evaluate[*runtime.RemoteObject](ctx, "portaltest.aimUpload("+target+")")
		return chromedp.Func(func(ctx context.Context, _ *chromedp.Target) error {
			_, err := chromedp.Call(ctx, dom.SetFileInputFiles, dom.SetFileInputFilesParams{Files: []string{file}, ObjectID: field.ObjectID})
			return err
		}), err
	})
}

// Choose sets a select to one of its options, by the option's text.
func (p *Page) Choose(label, option string) {
	p.t.Helper()
	script := fmt.Sprintf("portaltest.choose(%s, %s)", locator("field", label), quote(option))
	p.poll(script, func(ctx context.Context) error { return execute(ctx, script) })
}

// Type sends key presses to the focused element. Special keys are those of github.com/chromedp/chromedp/kb.
func (p *Page) Type(keys string) {
	p.t.Helper()
	p.Press(keys)
}

// Press presses a key with modifiers, as in Press("s", chromedp.ModifierCtrl).
func (p *Page) Press(key string, modifiers ...chromedp.Modifier) {
	p.t.Helper()
	p.act("the keys "+quote(key), func(ctx context.Context) (input, error) {
		return chromedp.KeyEvent(key, chromedp.KeyModifiers(modifiers...)), execute(ctx, "portaltest.aimKeys()")
	})
}

// locator returns a JavaScript function that finds an element with a function of actions.js.
func locator(by, argument string) string {
	return fmt.Sprintf("() => portaltest.%s(%s)", by, quote(argument))
}

// input is what the browser receives from its user: mouse events, keys or files.
type input = chromedp.Action[chromedp.Void]

// act sends input until its target has received it. aim locates the target and returns the input. If the
// page changes before the input arrives, actions.js intercepts it, so it is safe to retry.
func (p *Page) act(what string, aim func(context.Context) (input, error)) {
	p.t.Helper()
	p.poll(what, func(ctx context.Context) error {
		events, err := aim(ctx)
		if err != nil {
			return err
		}
		require.NoError(p.t, chromedp.Do(ctx, events), what)

		var missed string
		p.poll("the outcome of "+what, func(ctx context.Context) (err error) { // the input may have started a navigation
			missed, err = evaluate[string](ctx, "window.portaltest?.outcome() ?? ''")
			return err
		})
		if missed != "" {
			p.t.Logf("aiming %s again: %s", what, missed)
			return errors.New(missed)
		}
		return nil
	})
}

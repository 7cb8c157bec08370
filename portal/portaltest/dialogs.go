package portaltest

import (
	"context"
	_ "embed"
	"fmt"
	"slices"
	"strings"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/assert"
)

//go:embed dialogs.js
var dialogsScript string

// smallWindows are those of a phone and of a laptop.
var smallWindows = []Look{{Width: 360, Height: 640}, {Width: 1366, Height: 650}}

const dialogTitle = "window.portaltestDialogs?.title() ?? ''"

// checkDialog fails the test unless a user reaches the main button of the open dialog in each small window.
func (p *Page) checkDialog(name string) {
	p.t.Helper()
	for _, window := range smallWindows {
		p.do(chromedp.EmulateViewport(window.Width, window.Height))
		assert.Empty(p.t, Eval[string](p, "portaltestDialogs.obstacle()"), "%s, at %d x %d", name, window.Width, window.Height)
	}
	p.do(chromedp.EmulateViewport(p.look.Width, p.look.Height))
}

// checkNewDialog checks each dialog once, before the test first clicks in it. That covers those which only a rare state offers.
func (p *Page) checkNewDialog(ctx context.Context) {
	p.t.Helper()
	title, err := evaluate[string](ctx, dialogTitle)
	if err != nil || title == "" || slices.Contains(p.checkedDialogs, title) {
		return
	}

	p.checkedDialogs = append(p.checkedDialogs, title)
	p.checkDialog(fmt.Sprintf("the dialog %q", title))
}

// A DialogTour opens the dialogs of pages, and checks that a user reaches their main button in a small window.
type DialogTour struct {
	page *Page

	// Opened has the labels of the buttons that have opened a dialog.
	Opened map[string]bool
}

// TourDialogs returns a tour that uses this tab.
func (p *Page) TourDialogs() *DialogTour {
	return &DialogTour{page: p, Opened: map[string]bool{}}
}

// VisitPage opens each dialog that a button or a row of the current page leads to. It confirms none.
func (d *DialogTour) VisitPage() {
	d.page.t.Helper()
	d.tryOpeners(Eval[string](d.page, address), nil)
}

// Rest waits until the page has no request open. Charts and summaries load without an indicator.
func (p *Page) Rest() {
	p.t.Helper()
	p.Eval("portaltestDialogs.rest()")
}

const address = "location.pathname + location.search"

// tryOpeners tries the controls of the page or dialog that the steps have led to.
func (d *DialogTour) tryOpeners(path string, steps []string) {
	d.page.t.Helper()
	for i, name := range Eval[[]string](d.page, "portaltestDialogs.names()") {
		if i > 0 {
			d.returnTo(path, steps)
		}
		if !d.open(name) {
			continue
		}

		d.Opened[name] = true
		d.page.WaitFor("!document.querySelector('dialog[open] :is([aria-busy=true], .wait)')")
		d.page.checkDialog(fmt.Sprintf("%s: %s", path, strings.Join(append(steps, name), " > ")))
		if len(steps) == 0 {
			d.tryOpeners(path, []string{name})
		}
	}
}

func (d *DialogTour) returnTo(path string, steps []string) {
	d.page.t.Helper()
	d.page.Eval("portaltestDialogs.close()")
	if Eval[string](d.page, address) != path {
		d.page.Go(path)
	}

	d.page.Eval("portaltestDialogs.names()")
	for _, name := range steps {
		d.open(name)
	}
}

// open clicks a control, and reports whether a dialog has opened. A row may lead to another page instead.
func (d *DialogTour) open(name string) bool {
	d.page.t.Helper()
	before := Eval[string](d.page, dialogTitle)
	if !Eval[bool](d.page, "portaltestDialogs.click("+quote(name)+")") {
		return false // the page has changed meanwhile
	}

	after := Eval[string](d.page, dialogTitle)
	return after != before && after != ""
}

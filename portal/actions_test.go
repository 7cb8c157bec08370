package portal_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/portal/portaltest"
)

const actionsPage = `<!doctype html><link rel="icon" href="data:,"><main>
	<p><button id="ask">Delete …</button> <button id="save">Save</button></p>
	<p><input id="title" aria-label="Title"> <input id="other" aria-label="Other"> <input id="file" type="file" aria-label="File"></p>
</main><script>
	const seen = [], $ = (id) => document.getElementById(id);
	for (const type of ['click', 'input']) addEventListener(type, (e) => seen.push(type + ' ' + e.target.id));
</script>`

// The page changes after an action has aimed and before its input arrives. Only the target may see the input.
func TestActionsReachOnlyTheirTarget(t *testing.T) {
	t.Parallel()
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		_, _ = io.WriteString(w, actionsPage)
	}))
	t.Cleanup(site.Close)
	page := portaltest.At(t, site.URL).Open("/")
	file := filepath.Join(t.TempDir(), "upload")
	require.NoError(t, os.WriteFile(file, nil, 0o600))

	save := func() { page.Click("Save") }
	for _, c := range []struct {
		name, aim, change string
		act               func()
		want              []string
	}{
		{"moved", "aimClick", `$('ask').before($('save'))`, save, []string{"click save"}},
		{"relabelled", "aimClick", `($('ask').innerText = 'Save', $('save').innerText = 'Drop')`, save, []string{"click ask"}},
		{"focus taken", "aimFill", `$('other').focus()`, func() { page.Fill("Title", "ab") }, []string{"input title", "input title"}},
		{"replaced", "aimUpload", `$('file').replaceWith($('file').cloneNode())`, func() { page.Upload("File", file) }, []string{"input file"}},
	} {
		page.Go("/")
		page.Eval(fmt.Sprintf(`portaltest.%[1]s = ((aim) => (...args) => aim(...args).finally(() => { portaltest.%[1]s = aim; %[2]s; }))(portaltest.%[1]s)`, c.aim, c.change))
		c.act()
		require.Equal(t, c.want, portaltest.Eval[[]string](page, "seen"), c.name)
	}

	// The button of a dialog that has not opened yet is not the one that opens it.
	require.False(t, portaltest.Eval[bool](page, "Boolean(portaltest.control('Delete'))"))
}

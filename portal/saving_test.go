package portal_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/portal/portaltest"
)

// holdReads keeps the responses of GET requests from the page until it calls releaseReads, as a slow link would.
const holdReads = `{
	const send = window.fetch, {promise, resolve} = Promise.withResolvers();
	window.releaseReads = resolve;
	window.fetch = (url, options) => options?.method === 'GET' ? promise.then(() => send(url, options)) : send(url, options);
}`

func TestTypingRightAfterASaveContinuesTheSavedText(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	const item = configAPI + "/items/default/shop/greeting"
	server.Do("POST", item+"/publish", `{"content":"old"}`)
	page := server.Open("/portal/config/shop/greeting?area=default")

	overwrite(page, "saved")
	page.Eval("(() => " + holdReads + ")()")
	page.Click("Save as draft")
	page.WaitText("was saved")
	edit(page)
	page.Type("typed after ")
	waitInEditor(page, "typed after saved")

	page.Eval("releaseReads()")
	page.Rest()
	page.WaitGone("Somebody changed this")
	page.Click("Save as draft")
	page.WaitText("Draft by")
	require.Contains(t, server.Do("GET", item+"?which=draft", ""), `"content":"typed after saved"`)
}

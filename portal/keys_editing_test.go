package portal_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/portal/portaltest"
	"nekoq/services/testkit/loopback"
)

func TestBinaryValuesAreRestoredByteForByte(t *testing.T) {
	t.Parallel()
	const image = "\x89PNG\x00\xff\xfe\x01\x80"
	server := portaltest.Start(t)
	server.Do("PUT", "/v1/warehouse/kv/logo", image)
	server.Do("PUT", "/v1/warehouse/kv/logo", "text")
	page := server.Open("/portal/keys/logo")
	overwrite(page, "unsaved")

	page.Click("Revision 2")
	page.WaitText("The values differ.")
	page.Click("Restore …")
	page.Picture("keys-restore")
	page.Click("Save")
	page.WaitText("Revision 2 was restored.")
	require.Equal(t, image, valueOf(server, "logo"))

	waitValue(page, "unsaved")
	page.Click("Discard")
	page.WaitText("Binary value, 9 B")
	page.Click("Expiry …")
	page.Click("Expire after a TTL")
	page.Click("Save")
	page.WaitText("unless renewed")
	require.Equal(t, image, valueOf(server, "logo"))

	page.Go("/portal/keys?tab=changes")

	// As text, both values would be the same replacement characters.
	server.Do("PUT", "/v1/warehouse/kv/logo", strings.Replace(image, "\xff", "\xfd", 1))
	page.WaitFor(`document.querySelectorAll('.key tbody tr').length === 5`)
	page.Click("Undo the change to logo")
	page.WaitText("The values differ.")
	page.Click("Undo")
	page.WaitText("The change was undone.")
	require.Equal(t, image, valueOf(server, "logo"))
}

func TestUnsavedKeyOutlastsItsTab(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.Do("PUT", "/v1/warehouse/kv/app/a", "stored")
	other := server.Open("/portal/keys/app/a")
	closed := other.OpenTab("/portal/keys/app/a")
	overwrite(closed, "of the closed tab")

	other.Go("/portal/keys/app/a")
	waitValue(other, "stored")
	overwrite(other, "of the other tab")
	other.Click("Review and save")
	other.Click("Save")
	other.WaitText("The key was saved.")
	closed.Close()

	// It even follows the rename of its folder, and still knows on what it was based.
	other.Go("/portal/keys/app/")
	other.Click("Rename …")
	other.Fill("New name", "new/")
	other.Click("Next")
	other.Click("Rename 1 key")
	other.WaitText("1 key was renamed.")
	other.Go("/portal/keys/new/a")
	waitValue(other, "of the closed tab")
	other.WaitText("changed this key while you were editing")
	require.Equal(t, "of the other tab", valueOf(server, "new/a"))
}

// keepTasksRunning makes a task look unfinished until the server has accepted the request to stop it.
const keepTasksRunning = `((send, stopped) => {
	window.fetch = async (path, options) => {
		const response = await send(path, options);
		if (stopped || !response.ok || !String(path).startsWith('/v1/system/tasks/')) return response;

		stopped = options.method === 'DELETE';
		return Response.json({...await response.json(), state: 'running'});
	};
})(fetch, false)`

func TestKeysWithRightsToOnePrefix(t *testing.T) {
	t.Parallel()
	server := portaltest.StartCluster(t)[1].Server
	server.Do("PUT", "/v1/warehouse/kv/shop/a", "stored")
	server.Do("PUT", "/v1/warehouse/kv/docs/a", "only to read")
	server.EnableAuth()
	server.AddUser("ann", "allow read,write key/shop/* from 127.0.0.0/8", "allow read key/docs/*")
	page := server.OpenAs("ann", "/portal/keys/shop/a")
	page.Expect("/v1/watch")

	// An unsaved text follows a rename, which is no conflict.
	overwrite(page, "edited")
	page.Click("Rename …")
	page.Fill("New name", "shop/b")
	page.Click("Next")
	page.Click("Rename 1 key")
	page.WaitText("1 key was renamed.")
	page.WaitFor(`document.querySelector('h1').innerText === 'b'`)
	page.Click("Review and save")
	page.WaitText("Save this change?")
	page.WaitGone("while you were editing")
	page.Click("Save")
	page.WaitText("The key was saved.")
	require.Equal(t, "edited", valueOf(server, "shop/b"))

	page.Click("Copy …")
	page.Fill("New name", "shop/c")
	page.Click("Next")
	page.Eval(keepTasksRunning)
	page.Click("Copy 1 key")
	page.WaitFor(`document.querySelector('footer .task')?.innerText.includes('Copy or rename')`)
	page.ClickOn("dialog .task button")
	page.WaitText("1 key was copied.")

	page.Go("/portal/keys/shop/?tab=changes")
	page.WaitText("updated")
	page.Click("Delete …")
	page.Fill("Type delete to confirm", "delete")
	page.Click("Delete")
	page.WaitText("2 keys were deleted.")
	page.ClickOn(".note[role=status] button")
	page.Click("Roll back")
	page.WaitText("The keys were rolled back")
	require.Equal(t, "shop/b shop/c", keysOf(server, "shop/"))

	page.Go("/portal/keys/docs/a")
	waitValue(page, "only to read")
	page.WaitGone("Delete …")
	page.WaitGone("Upload …")
}

func TestLeasesSayWhatDependsOnThem(t *testing.T) {
	t.Parallel()
	address := loopback.Addr(t)
	server := portaltest.StartNode(t, func(c *configs.Config) { c.NATS.Listen, c.MQTT.Listen = loopback.Addr(t), address })
	subscribeMQTT(t, address, "sensor", "commands/+")

	// The holder has the greater ID, so its claim is not the first in the order of keys.
	for _, lease := range []string{"2", "1"} {
		server.Do("POST", "/v1/warehouse/leases", `{"id":"`+lease+`","ttl":"1h"}`)
		server.Do("PUT", "/v1/warehouse/locks/deploy", `{"holder":"host`+lease+`","lease":"`+lease+`","stay":true}`)
	}

	page := server.Open("/portal/keys?show=leases")
	page.WaitText("MQTT connections of node " + server.ID)
	page.Picture("keys-server-leases")
	for filter, effect := range map[string]string{
		"waits:deploy": "1 It stops waiting for: deploy.",
		"holds:deploy": "2 These will be released: deploy.",
		"mqtt":         "This closes all MQTT connections of node " + server.ID,
	} {
		page.Go("/portal/keys?show=leases&filter=" + filter)
		page.Click("Revoke …")
		page.WaitFor(`document.querySelector('dialog').innerText.replace(/\s+/g, ' ').includes('` + effect + `')`)
	}
}

func TestQuotaEditKeepsAnotherChange(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.Do("PUT", "/v1/warehouse/quotas", `{"prefix":"app/","max_keys":10}`)
	page := server.Open("/portal/keys?show=quotas")
	page.Click("Edit …")
	page.Fill("Maximum keys", "20")
	server.Do("PUT", "/v1/warehouse/quotas", `{"prefix":"app/","max_keys":10,"write_rate":5}`)
	page.Click("Continue with my changes")
	page.Click("Save")
	page.WaitText("0 of 20")
	require.Contains(t, server.Do("GET", "/v1/warehouse/quotas", ""), `"max_keys":20,"write_rate":5`)

	page.Click("Remove …")
	page.Click("Remove")
	page.WaitText("No quotas.")
}

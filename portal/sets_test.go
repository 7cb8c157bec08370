package portal_test

import (
	"encoding/json"
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/manifest/api"
	"nekoq/manifest/manifestfile"
	"nekoq/portal/portaltest"
)

// markedPage is a page with the number of marks that it shows for one list.
type markedPage struct {
	path  string
	marks int
}

// markedPages has the pages that show the items of everything.yaml, by list.
var markedPages = map[string][]markedPage{
	"alerts":           {{"alerts/rules", 1}},
	"apps":             {{"hosts/apps", 1}, {"hosts/apps/eu-west/web", 1}},
	"areas":            {{"config?show=areas", 2}},
	"bindings":         {{"messages/topics/orders", 2}, {"messages/queues/work", 2}},
	"calendars":        {{"jobs/rules", 1}},
	"config":           {{"config/shop/url?area=eu", 1}, {"config/shop/host?area=default", 1}},
	"config_groups":    {{"config", 2}, {"config/shop", 1}},
	"generators":       {{"ids", 2}, {"ids/generators/flakes", 1}},
	"instances":        {{"services/Checkout?area=eu-west", 1}, {"services/db", 1}},
	"jobs":             {{"jobs", 3}, {"jobs/eu-west/first", 1}},
	"limits":           {{"jobs/rules", 1}},
	"pipelines":        {{"pipelines", 1}, {"pipelines/large", 1}},
	"policies":         {{"messages/policies?vhost=staging", 2}},
	"queues":           {{"messages", 2}, {"messages/queues/amq.vhost%2Fstaging%2Fwork", 1}},
	"quotas":           {{"keys?show=quotas", 2}},
	"roles":            {{"access?show=roles", 1}},
	"sampling":         {{"traces/service?name=checkout", 1}, {"traces/service?name=other", 1}},
	"scopes":           {{"config?show=areas", 1}},
	"service_accounts": {{"access?show=accounts", 1}},
	"services":         {{"services", 1}, {"services/Checkout?area=eu-west", 1}},
	"topics":           {{"messages/topics", 2}, {"messages/topics/orders", 1}},
	"user_groups":      {{"access?show=groups", 1}},
	"users":            {{"access", 1}},
	"virtual_hosts":    {{"messages/vhosts", 1}},
	"webhooks":         {{"messages/webhooks", 1}},
}

// markedDialogs has the dialogs that show or edit an item of everything.yaml, with the control that opens each.
var markedDialogs = []struct{ list, path, control string }{
	{"alerts", "alerts/rules", "Edit …"},
	{"areas", "config?show=areas", "Edit eu"},
	{"calendars", "jobs/rules", "holidays"},
	{"config_groups", "config/shop", "Settings …"},
	{"limits", "jobs/rules", "db"},
	{"sampling", "traces/service?name=checkout", "Set sampling …"},
	{"quotas", "keys?show=quotas", "Edit …"},
}

// markedRows has the pages on which a click on an item's row opens such a dialog, by list.
var markedRows = map[string]string{
	"instances":        "services/db",
	"roles":            "access?show=roles",
	"service_accounts": "access?show=accounts",
	"user_groups":      "access?show=groups",
	"users":            "access",
}

// setRequests counts the requests for sets that a page has completed.
const setRequests = `performance.getEntriesByType('resource').filter((e) => e.name.includes('/v1/sets')).length`

func waitMarks(page *portaltest.Page, list string, count int) {
	page.WaitFor(fmt.Sprintf(`document.querySelectorAll('.managed[data-list=%s] a').length === %d`, list, count))
}

func TestEveryListIsMarked(t *testing.T) {
	t.Parallel()
	data, err := os.ReadFile("../server/testdata/everything.yaml")
	require.NoError(t, err)
	var files manifestfile.Files
	require.NoError(t, files.Parse("everything.yaml", data))
	body, err := json.Marshal(files.Manifest)
	require.NoError(t, err)

	server := portaltest.Start(t)
	server.Do("POST", "/v1/apply", string(body))
	page := server.Open("/portal/sets?set=shop")
	page.WaitText("queues/work")

	for list := range new(api.Manifest).Lists() {
		require.NotEmpty(t, markedPages[list], "no page marks the items of %s", list)
		for _, marked := range markedPages[list] {
			t.Log(list, "on", marked.path)
			page.Go("/portal/" + marked.path)
			waitMarks(page, list, marked.marks)
		}
	}

	for _, dialog := range markedDialogs {
		page.Go("/portal/" + dialog.path)
		page.Click(dialog.control)
		page.WaitFor("document.querySelector('dialog .explained[data-list=" + dialog.list + "]')")
	}
	for list, path := range markedRows {
		page.Go("/portal/" + path)
		page.ClickOn("td:has(.managed) > .mono")
		page.WaitFor("document.querySelector('dialog .explained[data-list=" + list + "]')")
		page.Picture("sets-dialog-" + list)
	}
}

// The portal composes some names as the server does, which quotes their parts.
func TestMarksOfQuotedNames(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.Do("POST", "/v1/apply", `{"set": "odd", "topics": [{"name": "orders"}], "queues": [{"name": "work"}],
		"bindings": [{"topic": "orders", "queue": "work", "headers": {"9": "<a> \"b\"", "10": "\u2028"}}],
		"policies": [{"name": "short lived", "pattern": ".*", "definition": {"message-ttl": 1000}}],
		"quotas": [{"prefix": "a \"b\"/", "max_keys": 1}]}`)

	page := server.Open("/portal/messages/topics/orders")
	waitMarks(page, "bindings", 1)
	page.Go("/portal/messages/policies")
	waitMarks(page, "policies", 1)
	page.Go("/portal/keys?show=quotas")
	waitMarks(page, "quotas", 1)
}

// An operator follows a mark to its set, and forgets that set.
func TestForgetSet(t *testing.T) {
	t.Parallel()
	const set = "<b>a</b> & b"
	server := portaltest.Start(t)
	server.Do("POST", "/v1/apply", `{"set": "`+set+`", "queues": [{"name": "work"}, {"name": "shared"}, {"name": "gone"}]}`)
	server.Do("POST", "/v1/apply", `{"set": "other", "queues": [{"name": "shared"}]}`)
	server.Do("POST", "/v1/apply", `{"set": "`+set+`", "prune": true, "queues": [{"name": "work"}, {"name": "gone"}]}`)
	server.Do("DELETE", "/v1/mq/queues/gone", "")
	server.Do("PUT", "/v1/mq/queues/by-hand", "{}")

	const names = `[...document.querySelectorAll('tbody td:first-child')].map((cell) => cell.textContent.trim())`
	page := server.Open("/portal/messages")
	waitMarks(page, "queues", 2)
	require.Equal(t, []string{"by-hand", "shared managed by other", "work managed by " + set}, portaltest.Eval[[]string](page, names))
	require.Equal(t, 1, portaltest.Eval[int](page, setRequests))
	page.Picture("sets-marks")

	page.Go("/portal/messages/queues/work")
	page.WaitText("The set's next apply undoes changes made by hand.")
	page.CheckAccess()
	page.Picture("sets-mark")
	page.Click("managed by " + set)
	page.WaitText("dropped: pruned here, but kept for another set")
	page.WaitText("missing: deleted in another way")
	require.Equal(t, []string{"queues/gone", "queues/shared", "queues/work"}, portaltest.Eval[[]string](page, names))
	page.CheckAccess()
	page.Picture("sets-set")

	page.Click("Forget …")
	page.WaitText("Nothing is deleted.")
	page.Click("Forget")
	page.WaitText("Number of items")
	require.Equal(t, []string{"other"}, portaltest.Eval[[]string](page, names))

	page.Click("Messages")
	waitMarks(page, "queues", 1)
	require.Equal(t, []string{"by-hand", "shared managed by other", "work"}, portaltest.Eval[[]string](page, names))
}

// A page does not depend on its request for sets, however that ends.
func TestPageWorksWithoutSets(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.Do("POST", "/v1/apply", `{"set": "shop", "queues": [{"name": "work"}]}`)
	page := server.Open("/portal/ids")

	for _, response := range []string{
		`new Promise(() => {})`, `Promise.reject(new TypeError('offline'))`,
		`new Response('{}', {status: 401})`, `new Response('{}', {status: 503})`,
	} {
		t.Log(response)
		page.Go("/portal/ids")
		page.Eval(`((send) => {
			window.fetch = async (path, options) => {
				if (!String(path).startsWith('/v1/sets')) return send(path, options);
				window.askedForSets = true;
				return ` + response + `;
			};
		})(fetch)`)
		page.Click("Messages")
		page.WaitFor("window.askedForSets")
		page.Click("work")
		page.WaitText("Purge …")
		require.Zero(t, portaltest.Eval[int](page, `document.querySelectorAll('.managed, [role=alert], dialog').length`))
	}
}

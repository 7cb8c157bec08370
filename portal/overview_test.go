package portal_test

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/portal/portaltest"
	"nekoq/services/localswitch"
	"nekoq/services/peer/api"
	"nekoq/services/testkit/fakeclock"
	"nekoq/services/testkit/wait"
)

// startWith runs a LocalSwitch behind a handler of the test's own.
func startWith(t *testing.T, o localswitch.Options, around func(http.Handler) http.Handler) *portaltest.Server {
	o.Change = func(c *configs.Config) { c.Portal.Files = os.Getenv("PORTAL_FILES") }
	sw, err := localswitch.Start(t.Context(), o)
	require.NoError(t, err)
	door := httptest.NewServer(around(sw.Handler()))
	t.Cleanup(func() {
		door.CloseClientConnections()
		_ = sw.Stop(t.Context())
		door.Close()
	})
	return portaltest.At(t, door.URL)
}

// Problems are listed first with their remedy, changes appear live, and times show their zone.
func TestOverviewShowsProblemsFirst(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	page := server.Open("/portal/")
	page.WaitText("The node is up")
	page.WaitText("Times in UTC")
	page.WaitText("The key-value store is empty.")

	server.Do("PUT", "/v1/warehouse/quotas", `{"prefix":"shop/","max_keys":1}`)
	server.Do("PUT", "/v1/warehouse/kv/shop/first", "1")
	page.WaitText("shop/first")
	server.Do("POST", "/v1/warehouse/config/items/default/shop/greeting/publish", `{"content":"hello"}`)
	page.WaitText("default/shop/greeting")
	page.Go("/portal/")
	page.WaitText("default/shop/greeting") // also from before
	page.WaitText("The quota for keys with prefix shop/ is exhausted, and new keys are rejected: 1 of 1 keys")
	page.WaitText("1 issue needs attention")
	page.WaitFor(`document.querySelector('.todo a[href="/manual/build/kv.html#limits"]').innerText === 'Runbook'`)
	page.Click("Delete unused keys, or raise the quota")
	page.WaitFor(`location.pathname === "/portal/keys"`)
}

// The overview counts services, queues and jobs, and a warning about any of them changes the headline.
func TestOverviewCountsAndWarns(t *testing.T) {
	t.Parallel()
	broken := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusGone) }))
	defer broken.Close()
	server := portaltest.Start(t)
	server.Do("POST", "/v1/naming/instances", `{"instances": [{"service": "shop", "addresses": ["127.0.0.1"], "port": 8080, "persistent": true}]}`)
	bindQueue(server, "mail")
	server.Do("POST", "/v1/mq/topics/orders/messages", `{"messages": [{"key": "order.created", "text": "a"}]}`)
	server.Do("POST", "/v1/mq/queues/mail/receipts/reject", `{"receipts": ["`+receive(t, server, "mail")+`"], "reason": "no address"}`)

	page := server.Open("/portal/")
	page.WaitFor(`document.querySelector('h1').innerText === '1 issue needs attention'`)
	page.WaitFor(`/Services\s+1\s+1 instance, 1 healthy\s+Queues\s+1\s+0 messages ready\s+1 dead letter\s+Jobs\s+0\s/.test(document.querySelector('.summary').innerText)`)

	// A failing job, a failing webhook and a service without a healthy instance.
	server.Do("PUT", "/v1/scheduling/jobs/report", `{"target": {"http": {"url": "`+broken.URL+`"}}}`)
	server.Do("POST", "/v1/scheduling/jobs/report/run", "{}")
	bindQueue(server, "hooks")
	server.Do("PUT", "/v1/mq/queues/hooks/webhook", `{"url": "`+broken.URL+`"}`)
	server.Do("POST", "/v1/mq/topics/orders/messages", `{"messages": [{"key": "order.created", "text": "b"}]}`)
	server.Do("POST", "/v1/naming/instances", fmt.Sprintf(`{"instances": [{"service": "search", "addresses": ["127.0.0.1"], "port": %d, "persistent": true,
		"checks": [{"type": "http", "target": "/health", "initial": "critical"}]}]}`, broken.Listener.Addr().(*net.TCPAddr).Port))
	wait.For(t, "all three notices", func() bool {
		server.Do("GET", "/v1/scheduling", "") // refreshes the counts that the rule reads
		notices := server.Do("GET", "/v1/system/attention", "")
		return strings.Contains(notices, "jobs_failing") && strings.Contains(notices, "webhook_failing") && strings.Contains(notices, "service_down")
	})

	page.Go("/portal/")
	page.WaitText("4 issues need attention")
	page.WaitText("1 job is failing")
	page.WaitText("1 service has no healthy instance")
	page.CheckAccess()
	page.Picture("overview-issues")
}

// The counts need the user's permissions, so the page requests those again after a failure.
func TestOverviewRecoversFromAFailedPermissionsRequest(t *testing.T) {
	t.Parallel()
	var available atomic.Bool
	var rejected atomic.Int64
	server := startWith(t, localswitch.Options{}, func(h http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/v1/auth" && !available.Load() {
				rejected.Add(1)
				w.WriteHeader(http.StatusServiceUnavailable)
				return
			}
			h.ServeHTTP(w, r)
		})
	})
	page := server.Open("/portal/")
	page.Expect("503")
	wait.For(t, "the request is rejected", func() bool { return rejected.Load() > 0 })

	available.Store(true)
	waitIn(page, ".summary", "Services 0")
}

// A disabled service is not an outage.
func TestOverviewWithDisabledServices(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t, func(c *configs.Config) { c.Services.MQ, c.Services.Scheduling, c.Services.Hosts = false, false, false })
	page := server.Open("/portal/")
	page.Expect("503")
	page.Expect("404")
	page.WaitFor(`/Services\s+0\s.*\s+Queues\s+–\s+Disabled on this node\s+Jobs\s+–\s+Disabled on this node\s+Hosts\s+–\s+Disabled on this node/.test(document.querySelector('.summary').innerText)`)
	page.WaitText("The node is up")
	page.WaitFor(`document.querySelector('footer [role=status]').innerText === 'Live'`)

	page.Click("Hosts")
	page.WaitText("services.hosts = false")
}

// The chart keeps updating for every time range.
func TestChartsKeepUpdating(t *testing.T) {
	t.Parallel()
	clock := fakeclock.New(time.Now())
	server := startWith(t, localswitch.Options{Clock: clock}, func(h http.Handler) http.Handler { return h })
	points := func() int {
		var h api.History
		require.NoError(t, json.Unmarshal([]byte(server.Do("GET", "/v1/system/history?series=writes", "")), &h))
		return len(h.Series["time"])
	}
	step := func() {
		before := points()
		clock.Advance(10 * time.Second)
		wait.For(t, "the history grows", func() bool { return points() > before })
	}
	for range 3 {
		step()
	}

	var pages []*portaltest.Page
	for _, minutes := range []int{10, 30, 60} {
		page := server.Open(fmt.Sprintf("/portal/?range=%d", minutes))
		page.WaitFor(`document.querySelectorAll(".chart canvas").length === 4`)
		pages = append(pages, page)
	}
	for i := range 70 {
		server.Do("PUT", fmt.Sprintf("/v1/warehouse/kv/k%d", i), "1")
	}
	step()
	for _, page := range pages {
		page.WaitFor(`document.querySelector(".chart [role=img]").getAttribute("aria-label").startsWith("Writes: 7 per second,")`)
	}
}

func TestSlowCallDoesNotBlockThePage(t *testing.T) {
	t.Parallel()
	release := make(chan struct{})
	defer close(release)
	server := startWith(t, localswitch.Options{}, func(h http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.HasPrefix(r.URL.Path, "/v1/system/history") {
				select {
				case <-release:
				case <-r.Context().Done():
				}
				return
			}
			h.ServeHTTP(w, r)
		})
	})
	page := server.Open("/portal/")
	page.WaitText("The node is up")
	server.Do("PUT", "/v1/warehouse/kv/meanwhile", "1")
	page.WaitText("meanwhile")
	page.Click("Cluster")
	page.WaitText("Consistency check")
}

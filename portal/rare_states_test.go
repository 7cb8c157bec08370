package portal_test

import (
	"io"
	"net/http"
	"testing"

	"nekoq/portal/portaltest"
	"nekoq/services/localswitch"
)

// rareStates has responses, by path, that a real server gives only after a fault or a long time.
var rareStates = map[string]string{
	"/v1/warehouse/space": `{"used_bytes": 9, "limit_bytes": 9, "alarms": ["no_space"]}`,
	"/v1/auth/tokens": `{"tokens": [
		{"id": "a", "name": "old", "user": "ann", "created": "2020-01-01T00:00:00Z", "expires": "2020-01-02T00:00:00Z"},
		{"id": "b", "name": "valid", "user": "ann", "created": "2020-01-01T00:00:00Z", "expires": "2200-01-01T00:00:00Z"}]}`,
	configAPI + "/listeners": `{"total": 2, "behind": 1, "left_off": 3, "listeners": [
		{"client": "ann", "area": "default", "group": "shop", "hash": "b", "since": "2020-01-01T00:00:00Z", "gray": ["default/shop/greeting/vip"]},
		{"client": "bob", "area": "default", "group": "shop", "hash": "a", "since": "2020-01-01T00:00:00Z", "gray": ["default/shop/greeting/vip"],
			"behind": true}]}`,
}

// startWithResponses runs a server that has fixed responses for some paths.
func startWithResponses(t *testing.T, responses map[string]string) *portaltest.Server {
	return startWith(t, localswitch.Options{}, func(h http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/v1/watch" { // it would replace these states with the real ones
				<-r.Context().Done()
				return
			}
			if body, ok := responses[r.URL.Path]; ok {
				w.Header().Set("Content-Type", "application/json")
				_, _ = io.WriteString(w, body)
				return
			}
			h.ServeHTTP(w, r)
		})
	})
}

func TestRareStatesDoNotLookHealthy(t *testing.T) {
	t.Parallel()
	server := startWithResponses(t, rareStates)

	page := server.Open("/portal/keys?show=quotas")
	page.WaitText("The store is full.")

	page.Go("/portal/access?show=tokens")
	page.WaitFor(`[...document.querySelectorAll('tbody tr')].map((row) => row.innerText.includes('expired')).join() === 'true,false'`)

	page.Go("/portal/config?show=listeners")
	page.WaitText("3 more clients on other nodes are not counted.")

	server.Do("POST", configAPI+"/items/default/shop/greeting/publish", `{"content": "Hello"}`)
	server.Do("PUT", configAPI+"/items/default/shop/greeting/gray/vip", `{"rule": {"percent": 100}, "content": "Hi"}`)
	page.Go("/portal/config/shop/greeting?area=default")
	page.WaitText("Received by 1 of 2 listeners: ann")
}

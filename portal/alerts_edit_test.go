package portal_test

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/portal/portaltest"
	"nekoq/services/alerts/api"
)

func TestAlertRuleEditKeepsSecretsAndOtherChanges(t *testing.T) {
	t.Parallel()
	const rule = "/v1/alerts/rules/errors"
	server := portaltest.Start(t)
	url, headers := secretReceiver(t)
	fields := fmt.Sprintf(`"on": "error_rate", "above": 0.3333333333333333, "url": %q, "secret": "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"}`, url)
	server.Do("PUT", rule, `{`+fields)

	page := server.Open("/portal/alerts/rules")
	page.Expect("409")
	page.Click("Edit …")
	page.Fill("Reminder interval", "4h")
	server.Do("PUT", rule, `{"target": "shop", `+fields)
	waitIn(page, ".conflict", "shop")
	page.Picture("alerts-conflict")
	page.Click("Continue with my changes")
	submit(page)

	var stored api.Rule
	require.NoError(t, json.Unmarshal([]byte(server.Do("GET", rule, "")), &stored))
	require.Equal(t, "shop", stored.Target)
	require.EqualValues(t, 4*time.Hour, stored.Repeat)
	require.Equal(t, 0.3333333333333333, stored.Above)

	page.Click("Send test")
	page.WaitText("The test notification of errors was sent.")
	require.NotEmpty(t, (<-headers).Get("Webhook-Signature"))
}

// The user has rights to some rules only.
func TestAlertsOfOneRuleAreSilencedSeparately(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t, func(c *configs.Config) { c.Alerts.Interval = 50 * time.Millisecond })
	server.EnableAuth()
	server.AddUser("ann", "allow read,write alert/shop-*", "allow read queue/*")
	server.AddUser("bob", "allow read,write alert/shop-*")
	server.Do("PUT", "/v1/mq/topics/ops", `{"keep_messages": 10}`)
	server.Do("PUT", "/v1/mq/topics/orders", `{}`)
	for _, queue := range []string{"mail", "print"} {
		server.Do("PUT", "/v1/mq/queues/"+queue, `{}`)
		server.Do("POST", "/v1/mq/bindings", `{"topic": "orders", "queue": "`+queue+`"}`)
	}
	server.Do("POST", "/v1/mq/topics/orders/publish", `{}`)
	server.Do("PUT", "/v1/alerts/rules/shop-backlog", `{"on": "backlog", "topic": "ops"}`)
	silences := func() []api.Silence {
		var list api.SilenceList
		require.NoError(t, json.Unmarshal([]byte(server.Do("GET", "/v1/alerts/silences", "")), &list))
		return list.Silences
	}

	page := server.OpenAs("ann", "/portal/alerts")
	page.WaitText("2 alerts are firing.")
	for silenced := range 2 {
		page.WaitFor(fmt.Sprintf(`document.querySelectorAll('tbody a[href$=silences]').length === %d`, silenced))
		page.Click("Silence …")
		submit(page)
	}
	before := silences()
	require.Len(t, before, 2)
	require.ElementsMatch(t, []string{"mail", "print"}, []string{before[0].Target, before[1].Target})

	// An edit keeps the exact period.
	page.Click("Silences")
	page.Click("Edit …")
	page.Fill("Comment", "known fault")
	page.Picture("alerts-silence")
	submit(page)
	after := silences()[0]
	require.Equal(t, "known fault", after.Comment)
	require.Equal(t, before[0].Starts, after.Starts)
	require.Equal(t, before[0].Ends, after.Ends)

	// A user who may not read the queues gets a mask for their names, which no alert would match.
	for _, silence := range before {
		server.Do("DELETE", "/v1/alerts/silences/"+silence.Name, "")
	}
	page = server.OpenAs("bob", "/portal/alerts")
	page.Click("Silence …")
	page.WaitText("all alerts of the rule are silenced")
	submit(page)
	require.Empty(t, silences()[0].Target)
}

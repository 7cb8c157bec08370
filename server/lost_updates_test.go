package server_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/server"
	audit "nekoq/services/audit/api"
	"nekoq/services/testkit/virtual"
)

// respondsWith sends "METHOD PATH BODY", and returns the body of the response.
func respondsWith(t *testing.T, a *server.App, status int, format string, args ...any) string {
	t.Helper()
	request := fmt.Sprintf(format, args...)
	parts := strings.SplitN(request+" ", " ", 3)
	rec := serveBody(a, parts[0], parts[1], strings.NewReader(strings.TrimSpace(parts[2])))
	require.Equal(t, status/100, rec.Code/100, "%s: %s", request, rec.Body)
	if status != http.StatusOK {
		require.Equal(t, status, rec.Code, "%s: %s", request, rec.Body)
	}
	return rec.Body.String()
}

func revisionIn(t *testing.T, body string) string {
	t.Helper()
	match := regexp.MustCompile(`"revision":(\d+)`).FindStringSubmatch(body)
	require.NotNil(t, match, body)
	return match[1]
}

// updates has a change for each operation of creations. SEEN in it stands for the revision that read returns.
var updates = map[string]struct{ read, change string }{
	"auth.role_set":       {"", `PUT /v1/auth/roles/a {"rules":[],"if_rules":["allow read key/a/*"]}`},
	"auth.user_set":       {"", `PUT /v1/auth/users/a {"roles":[],"if_roles":["a"]}`},
	"auth.group_set":      {"", `PUT /v1/auth/groups/a {"roles":[],"if_roles":["a"]}`},
	"auth.account_set":    {"", `PUT /v1/auth/services/a {"roles":[],"if_roles":["a"]}`},
	"warehouse.quota_set": {"", `PUT /v1/warehouse/quotas {"prefix":"a/","max_keys":8,"if_limits":[0,9,0,0]}`},
	"config.group_put":    {"warehouse/config/groups", `PUT /v1/warehouse/config/groups/a?if_revision=SEEN {"description":"y"}`},
	"config.scope_put":    {"warehouse/config/scopes", `PUT /v1/warehouse/config/scopes/a?if_revision=SEEN {"area":"default","rule":{"percent":6}}`},
	"naming.service_set":  {"naming/services", `PUT /v1/naming/services/web?if_revision=SEEN {"owner":"you"}`},
	"naming.edit": {
		"naming/services/web/instances?disabled=true", `PUT /v1/naming/services/web/instances/i/edit?if_revision=SEEN {"weight":2}`,
	},
	"mq.webhook_set": {
		"mq/webhooks", `PUT /v1/mq/queues/work/webhook?if_revision=SEEN {"url":"http://127.0.0.1:1/b","group":"a","disabled":true}`,
	},
	"scheduling.calendar_set": {"scheduling/calendars", `PUT /v1/scheduling/calendars/a?if_revision=SEEN {"days":["12-26"]}`},
	"scheduling.limit_set":    {"scheduling/limits", `PUT /v1/scheduling/limits/a?if_revision=SEEN {"most":3}`},
	"scheduling.alarm_set":    {"scheduling/alarms", `PUT /v1/scheduling/alarms/a?if_revision=SEEN {"topic":"alerts","failures":2}`},
	"alerts.rule_set":         {"alerts/rules", `PUT /v1/alerts/rules/a?if_revision=SEEN {"on":"host_offline","topic":"alerts","for":"1m"}`},
}

// neverEdited lists the operations of creations to which no command or page sends what it has read. The
// exception is naming.register, before which the portal reads the instance again.
var neverEdited = []string{"naming.register", "mq.group_set", "apps.apply", "traces.sampling_set", "alerts.silence_set"}

func TestAnUpdateOfWhatHasChangedIsRejected(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		a := inProcess(t, nil)
		respondsWith(t, a, 200, "PUT /v1/mq/queues/work {}")
		respondsWith(t, a, 200, "PUT /v1/mq/topics/alerts {}")

		for _, c := range creations {
			respondsWith(t, a, 200, "%s %s", c.request, c.body)
			u, ok := updates[c.operation]
			if !ok {
				assert.True(t, slices.Contains(neverEdited, c.operation), "give %s a condition with replica.Conditional", c.operation)
				continue
			}

			if u.read != "" {
				u.change = strings.Replace(u.change, "SEEN", revisionIn(t, respondsWith(t, a, 200, "GET /v1/%s", u.read)), 1)
			}
			respondsWith(t, a, 200, "%s", u.change)
			assert.Contains(t, respondsWith(t, a, 409, "%s", u.change), "revision_mismatch")
		}
		respondsWith(t, a, 409, "DELETE /v1/naming/services/web/instances/i/edit?if_revision=1")

		seen := revisionIn(t, respondsWith(t, a, 200, "GET /v1/hosts/apps/a"))
		respondsWith(t, a, 200, "POST /v1/hosts/apps/a/stop {}")
		assert.Contains(t, respondsWith(t, a, 409, `POST /v1/hosts/apps/a/rollback?if_revision=%s {"release":1}`, seen), "revision_mismatch")
	})
}

func TestRollbackTakesEitherRevision(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const rollback = `POST /v1/warehouse/rollback {"prefix":"a/",%s}`
		a := inProcess(t, nil)
		for i := range 5 { // the key revisions 2 to 6, between changes of another service
			respondsWith(t, a, 200, "PUT /v1/mq/topics/t%d {}", i)
			respondsWith(t, a, 200, "PUT /v1/warehouse/kv/a/k%d v", i)
		}
		entries := func() []audit.Line {
			var page audit.Lines
			require.NoError(t, json.Unmarshal([]byte(respondsWith(t, a, 200, "GET /v1/audit?kind=key&prefix=a/")), &page))
			slices.SortFunc(page.Lines, func(a, b audit.Line) int { return cmp.Compare(a.Number, b.Number) })
			return page.Lines
		}
		toStoreRevision := func(status int, revision uint64) string {
			return respondsWith(t, a, status, rollback, fmt.Sprintf(`"store_revision":%d,"dry_run":true`, revision))
		}

		lines := entries()
		require.Len(t, lines, 5)
		for i, l := range lines {
			assert.EqualValues(t, i+2, l.KeyRevision)
			assert.Contains(t, toStoreRevision(200, l.Revision), fmt.Sprintf(`"deleted":%d`, 4-i))
			assert.Contains(t, toStoreRevision(200, l.Revision-1), fmt.Sprintf(`"deleted":%d`, 5-i))
		}

		for _, request := range []string{
			fmt.Sprintf(rollback, `"store_revision":9999`), fmt.Sprintf(rollback, `"revision":2,"if_unchanged_since":9999`),
			`POST /v1/warehouse/copy {"from":"a/","to":"b/","if_unchanged_since":9999}`, "GET /v1/audit?revision=9999",
		} {
			assert.Contains(t, respondsWith(t, a, 400, "%s", request), "future_revision")
		}
		respondsWith(t, a, 400, "GET /v1/audit/export?after=9999")
		respondsWith(t, a, 400, rollback, `"revision":2,"store_revision":2`)

		respondsWith(t, a, 200, "DELETE /v1/warehouse/kv/a/k0")
		respondsWith(t, a, 409, rollback, `"revision":5,"if_unchanged_since":6`)
		respondsWith(t, a, 200, "PUT /v1/warehouse/kv/other v")
		respondsWith(t, a, 200, rollback, `"revision":5,"if_unchanged_since":7`)

		respondsWith(t, a, 200, `POST /v1/warehouse/compact {"revision":4}`)
		assert.Contains(t, toStoreRevision(410, lines[1].Revision), "compacted")
		assert.Contains(t, toStoreRevision(200, lines[3].Revision), `"deleted":0`)
		assert.Zero(t, entries()[1].KeyRevision)
	})
}

package rabbitmq

import (
	"cmp"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/services/errs"
)

func TestAddresses(t *testing.T) {
	for want, o := range map[string]migrate.Options{
		"h:5672 http://h:15672  guest:guest":        {URL: "amqp://h"},
		"h:1 http://h:15672 / a:p@":                 {URL: "amqp://a:p%40@h:1//"},
		"[::1]:5671 https://[::1]:15671 a/b u:flag": {URL: "amqps://a:b@[::1]/a%2Fb", User: "u", Password: "flag"},
		"h:5672 https://m/prefix / guest:guest":     {URL: "amqp://h/%2F", Management: "https://m/prefix"},
		" http://h:8 shop guest:guest":              {URL: "http://h:8/shop"},
	} {
		a, err := parseAddress(o)
		require.NoError(t, err)
		require.Equal(t, want, fmt.Sprintf("%s %s %s %s:%s", a.amqp, a.management, a.virtualHost, a.user, a.password))
	}

	for _, o := range []migrate.Options{
		{URL: "h:5672"},
		{URL: "nats://h"},
		{URL: "amqp://h", Into: "one"},
		{URL: "amqp://h/a/b"},
		{URL: "amqp://h?password=secret"},
		{URL: "amqp://u:1/secret@h"},
		{URL: "amqp://u:%secret@h"},
		{URL: "amqp://h", Token: "secret"},
		{URL: "amqp://h", TLS: &tls.Config{}},
		{URL: "amqp://h", Management: "http://u:secret@h"},
		{URL: "http://h", Management: "http://m"},
	} {
		_, err := parseAddress(o)
		require.Equal(t, errs.InvalidArgument, errs.CodeOf(err), o)
		require.NotContains(t, err.Error(), "secret")
	}
}

func TestMigrationUnderWayKeepsItsTarget(t *testing.T) {
	for _, c := range []struct {
		recorded    string
		given, want scope
	}{
		{"/shop", scope{"shop", ""}, scope{"shop", "/"}},
		{"/%2F", scope{}, scope{"/", "/"}},
		{"/shop/shop", scope{"shop", ""}, scope{"shop", ""}},
		{"/*", scope{}, scope{}},
	} {
		c.given.resume(c.recorded)
		require.Equal(t, c.want, c.given)
		require.Equal(t, c.recorded, c.given.identity())
	}

	for _, other := range []scope{{}, {"*", "/"}, {"staging", ""}, {"shop", "new"}} {
		other.resume("/shop")
		require.NotEqual(t, "/shop", other.identity())
	}
}

func TestWaitingDelayedMessagesAreLeft(t *testing.T) {
	shown := map[string]string{"/api/exchanges/v/busy": `{"messages_delayed": 2}`, "/api/exchanges/v/idle": `{"messages_delayed": 0}`, "/api/exchanges/v/unknown": `{}`}
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, shown[r.URL.Path]) }))
	defer api.Close()
	s, err := New(migrate.Options{URL: api.URL})
	require.NoError(t, err)

	for name, left := range map[string]int{"busy": 1, "idle": 0, "unknown": 1} {
		for nodes, risks := range map[string]int{"[{}]": 0, "[{}, {}]": 1 - left} {
			shown["/api/nodes"] = nodes
			report := migrate.NewReport()
			require.NoError(t, s.(*source).reportDelayed(t.Context(), report, []resource{{VHost: "v", Name: name, Type: delayedExchange}}))
			require.Len(t, report.Left, left, name)
			require.Len(t, report.Risks, risks, name)
		}
	}
}

func TestNullQueueIsAnError(t *testing.T) {
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "[null]") }))
	defer api.Close()
	s, err := New(migrate.Options{URL: api.URL})
	require.NoError(t, err)

	_, err = s.(*source).listQueues(t.Context(), nil)
	require.ErrorContains(t, err, "contains null")
}

func TestQueueWithoutAReturnToSpareIsNotRead(t *testing.T) {
	q := &queue{overrides: arguments{"x-delivery-limit": json.Number("3")}}
	for r, safe := range map[returns]bool{
		{Count: 2}: true, {Count: 3}: false, {Count: 2, RejectedAt: 100}: false, {Count: 2, RejectedAt: 50}: true, {Count: 3, RejectedAt: 50}: false,
	} {
		require.Equal(t, safe, r.risk(q, 100) == "", r)
	}
}

func decodeText[T any](t *testing.T, text string) (value T) {
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	require.NoError(t, decoder.Decode(&value))
	return value
}

func TestPolicyPrecedenceInRabbitMQ4(t *testing.T) {
	for _, c := range []struct{ kind, declared, user, operator, want string }{
		{classic, `"x-max-length": 1, "x-expires": 9`, `"max-length": 2, "expires": 3`, `"expires": 5`, `"x-expires": 3`},
		{classic, `"x-dead-letter-exchange": ""`, `"dead-letter-exchange": "a", "dead-letter-routing-key": "k"`, ``, `"x-dead-letter-routing-key": "k"`},
		{classic, `"x-overflow": "drop-head"`, `"overflow": "reject-publish", "dead-letter-routing-key": "k"`, ``, ``},
		{quorum, `"x-overflow": "drop-head"`, `"overflow": "reject-publish"`, ``, `"x-overflow": "reject-publish", "x-delivery-limit": 20`},
		{quorum, `"x-delivery-limit": -1`, ``, ``, ``},
		{quorum, `"x-delivery-limit": -1`, `"delivery-limit": 50`, `"delivery-limit": -1`, `"x-delivery-limit": 50`},
	} {
		all := decodeText[export](t, fmt.Sprintf(`{"rabbit_version": "4.1.0",
			"policies": [{"apply-to": "%s_queues", "definition": {%s}}, {"apply-to": "streams", "priority": 1}],
			"parameters": [{"component": "operator_policy", "value": {"apply-to": "queues", "definition": {%s}}}]}`, c.kind, c.user, c.operator))
		q := decodeText[queue](t, fmt.Sprintf(`{"type": %q, "arguments": {%s}}`, c.kind, c.declared))

		overrides := newPolicies(migrate.NewReport(), &all, "").ofQueue(&q)
		require.JSONEq(t, "{"+c.want+"}", cmp.Or(string(overrides.encode()), "{}"), c)
	}
}

func TestMovedPoliciesCoverTheSameQueues(t *testing.T) {
	all := decodeText[export](t, `{"rabbit_version": "3.10.8", "policies": [
		{"name": "a", "apply-to": "all", "definition": {"max-length-bytes": 1, "max-age": "1D"}},
		{"name": "b", "apply-to": "all", "definition": {"max-length": 1, "queue-leader-locator": "balanced"}},
		{"name": "c", "apply-to": "all", "definition": {"ha-mode": "all", "federation-upstream": "u"}},
		{"name": "d", "apply-to": "streams", "definition": {"max-length-bytes": 1}}]}`)

	var moved []string
	for _, p := range newPolicies(migrate.NewReport(), &all, "").translate("/") {
		moved = append(moved, fmt.Sprintf("%s %s %s", p.Name, p.ApplyTo, p.Definition))
	}
	require.Equal(t, []string{`b quorum_queues {"max-length":1}`, `c all {"ha-mode":"all"}`}, moved)
}

func TestWhatIsLeftIsNamedWithoutSecrets(t *testing.T) {
	all := decodeText[export](t, `{"vhosts": [{"name": "/"}, {"name": "shop"}, {"name": "other"}],
		"parameters": [{"vhost": "shop", "component": "shovel", "name": "out", "value": {"src-uri": "amqp://a:secret@h"}}],
		"policies": [{"vhost": "shop", "name": "federated", "definition": {"federation-upstream": "u", "ha-mode": "all"}},
			{"vhost": "shop", "name": "recursive", "pattern": "(?R)"}]}`)
	report := migrate.NewReport()
	scope{virtualHost: "shop"}.reportSurroundings(report, &all)
	newPolicies(report, &all, "shop")

	var names []string
	for _, left := range report.Left {
		names = append(names, left.Kind+" "+left.Name)
		require.NotContains(t, left.Reason, "secret")
	}
	require.Equal(t, []string{"shovel out", "policy federated", "policy recursive"}, names)
}

func TestQuorumQueueByDefaultKeepsItsType(t *testing.T) {
	q := decodeText[queue](t, `{"name":"q","type":"quorum","arguments":{"x-queue-type":"undefined"}}`)
	require.JSONEq(t, `{"x-queue-type":"quorum"}`, string(q.definition().Arguments))
}

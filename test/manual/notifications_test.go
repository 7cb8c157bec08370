package manual

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/ports"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
)

// startAlertRecipe creates the topic and the rule on which the recipes for notifications build.
func startAlertRecipe(t *testing.T) recipe {
	binDir := installBinary(t)
	r := newRecipe(t, binDir, harness.StartLocalSwitch(t, filepath.Join(binDir, "nekoq"), "alerts.interval=200ms"))
	r.do(r.block("topics create notifications"))
	r.do("nekoq mq topics create work; nekoq mq queues create work; nekoq mq bind work work")
	return r
}

func TestSlackRecipe(t *testing.T) {
	slow.Test(t, "needs the built binary")
	bodies := make(chan string, 1)
	slack := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		bodies <- r.Header.Get("Content-Type") + " " + string(body)
	}))
	defer slack.Close()

	r := startAlertRecipe(t)
	r.do("SLACK_WEBHOOK_URL=" + slack.URL + "\n" + r.block("name: slack"))
	r.do("nekoq alert test dead-letters")
	require.Equal(t, `application/json {"text":"[test] dead-letters: This is a test of the alert rule dead-letters"}`,
		wait.Receive(t, "the test", bodies))

	r.do(`nekoq mq pub notifications '{"state": "firing", "rule": "a", "text": "<!channel> & more"}'`)
	var message struct{ Text string }
	require.NoError(t, json.Unmarshal([]byte(strings.TrimPrefix(wait.Receive(t, "the alert", bodies), "application/json")), &message))
	require.Equal(t, "[firing] a: &lt;!channel&gt; &amp; more", message.Text)
}

func TestAlertmanagerGetsNekoQsAlerts(t *testing.T) {
	slow.Test(t, "needs the built binary and Alertmanager")
	alertmanager := startAlertmanager(t)
	r := startAlertRecipe(t)
	r.do(r.block("name: alertmanager", "alertmanager:9093", alertmanager.address))

	r.do("nekoq alert set work --queue work --backlog 0 --topic notifications")
	r.do("nekoq mq pub work a")
	alertmanager.awaitNotification("firing work")

	// A later alert without an end shows that resolve_timeout has passed.
	r.do("nekoq alert test dead-letters")
	alertmanager.awaitNotification("firing dead-letters")
	alertmanager.awaitNotification("resolved dead-letters")
	require.Equal(t, []string{"work"}, alertmanager.active())

	alertmanager.Kill()
	alertmanager.start()
	r.do("nekoq alert set work --queue work --backlog 0 --topic notifications --repeat 1s")
	alertmanager.awaitNotification("firing work")

	r.do("nekoq mq sub work -n 1")
	alertmanager.awaitNotification("resolved work")
	require.Empty(t, alertmanager.active())
}

func TestAlertmanagerGetsTheShippedRulesFromPrometheus(t *testing.T) {
	slow.Test(t, "needs the built binary, Prometheus and Alertmanager")
	alertmanager := startAlertmanager(t)
	binDir := installBinary(t)
	c := harness.StartCluster(t, filepath.Join(binDir, "nekoq"), process.StableLeader()...)
	r := newRecipe(t, binDir, c)
	r.page = "docs/run/monitoring.md"

	rules, err := filepath.Abs(filepath.Join(root, "deploy/monitoring/alerts.yaml"))
	require.NoError(t, err)
	r.do(r.block("auth role set metrics") + " > nekoq-token")
	r.do(fmt.Sprintf("cp %q nekoq-ca.pem; sed 's/for: 2m/for: 1s/' %q > alerts.yaml", c.CAFile, rules))

	config := r.block("scrape_configs", "10.0.0.1:9310", c.Nodes[0].HTTP, "10.0.0.2:9310", c.Nodes[1].HTTP, "10.0.0.3:9310", c.Nodes[2].HTTP) +
		"\nglobal: {scrape_interval: 2s, evaluation_interval: 1s}" +
		"\nalerting: {alertmanagers: [{static_configs: [{targets: ['" + alertmanager.address + "']}]}]}"
	r.do("cat > prometheus.yml <<'END'\n" + config + "\nEND")

	address := ports.Addr(t)
	r.do("prometheus --config.file=prometheus.yml --storage.tsdb.path=data --web.listen-address=" + address + " &> server.log &")
	r.await("curl -s "+address+"/api/v1/query -d 'query=sum(up)' | jq -r '\"up: \" + .data.result[0].value[1]'", "up: 3")
	r.await("curl -s "+address+"/api/v1/rules | jq -c '[.data.groups[].rules[].health] | unique'", `["ok"]`)

	follower := c.Follower()
	follower.Kill()
	alertmanager.awaitNotification("firing NekoQNodeDown")
	c.Restart(follower)
	alertmanager.awaitNotification("resolved NekoQNodeDown")
}

// alertmanager is Debian's Alertmanager, with a webhook as its receiver.
type alertmanager struct {
	*process.Process
	t             *testing.T
	dir, address  string
	notifications chan string // such as "firing NAME"
}

const alertmanagerConfig = `global: {resolve_timeout: 5s}
route: {receiver: test, group_by: [alertname], group_wait: 0s, group_interval: 1s}
receivers: [{name: test, webhook_configs: [{url: %q}]}]
`

func startAlertmanager(t *testing.T) *alertmanager {
	a := &alertmanager{t: t, dir: t.TempDir(), address: ports.Addr(t), notifications: make(chan string, 1000)}
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var group struct {
			Status      string
			GroupLabels map[string]string
		}
		if json.NewDecoder(r.Body).Decode(&group) == nil {
			a.notifications <- group.Status + " " + group.GroupLabels["alertname"]
		}
	}))
	t.Cleanup(receiver.Close)

	require.NoError(t, os.WriteFile(filepath.Join(a.dir, "config.yml"), fmt.Appendf(nil, alertmanagerConfig, receiver.URL), 0o600))
	a.start()
	t.Cleanup(func() { a.Kill() })
	return a
}

// start runs Alertmanager without any stored state, and without its cluster port.
func (a *alertmanager) start() {
	var err error
	a.Process, err = process.Start(a.dir, "alertmanager", nil, "prometheus-alertmanager", "--config.file="+filepath.Join(a.dir, "config.yml"),
		"--storage.path="+a.t.TempDir(), "--web.listen-address="+a.address, "--cluster.listen-address=")
	require.NoError(a.t, err)
}

// awaitNotification skips the notifications before the wanted one.
func (a *alertmanager) awaitNotification(want string) {
	a.t.Helper()
	for got := ""; got != want; {
		got = wait.Receive(a.t, want, a.notifications)
	}
}

// active returns the names of the alerts that are not resolved.
func (a *alertmanager) active() (names []string) {
	response, err := http.Get("http://" + a.address + "/api/v2/alerts")
	require.NoError(a.t, err)
	defer response.Body.Close()

	var alerts []struct{ Labels map[string]string }
	require.NoError(a.t, json.NewDecoder(response.Body).Decode(&alerts))
	for _, alert := range alerts {
		names = append(names, alert.Labels["alertname"])
	}
	slices.Sort(names)
	return names
}

package install_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestDebianPackage(t *testing.T) {
	t.Parallel()
	deb, h := distFile(t, packageName), newHost(t)
	assert.Contains(t, h.run("dpkg", "--install", deb), "systemctl enable --now nekoq")
	assert.Equal(t, "nekoq:nekoq 700", h.run("stat", "--format", "%U:%G %a", "/var/lib/nekoq"))
	assert.Empty(t, h.run("dpkg", "--verify", "nekoq"))

	// The threshold is systemd's exposure score times ten; an unhardened service has over 90.
	assert.NotContains(t, h.sh("systemd-analyze verify --man=no nekoq.service 2>&1"), "nekoq.service")
	h.run("systemd-analyze", "security", "--offline=yes", "--threshold=20", unitFile)

	// A setting in the conffile applies.
	h.sh("echo NEKOQ_HTTP__LISTEN=127.0.0.1:8080 >>/etc/nekoq/nekoq.env")
	wait := startUnit(h)
	h.awaitHTTP("http://127.0.0.1:8080/readyz")
	h.putAndGet("greeting")
	assert.Equal(t, "nekoq", h.run("stat", "--format", "%U", "/var/lib/nekoq/state.db"))

	// An upgrade keeps the conffile and the running server.
	assert.Contains(t, h.run("dpkg", "--install", deb), "was not restarted")
	assert.Contains(t, h.run("cat", "/etc/nekoq/nekoq.env"), "127.0.0.1:8080")
	h.get("greeting")
	h.terminate()
	wait()

	// A purge removes everything but the data, which a new installation opens.
	h.run("systemctl", "--root=/", "enable", "nekoq")
	assert.Contains(t, h.run("dpkg", "--purge", "nekoq"), "The data in /var/lib/nekoq and the user nekoq were kept")
	assert.Empty(t, h.run("find", "/etc", "/usr/bin", "/usr/lib/systemd", "-name", "nekoq*"))
	h.run("dpkg", "--install", deb)
	startUnit(h)
	h.get("greeting")
}

func TestDebianCluster(t *testing.T) {
	t.Parallel()
	operator, hosts := newNetwork(t, 3)
	for _, h := range append(hosts, operator) {
		h.run("dpkg", "--install", distFile(t, packageName))
	}

	first := hosts[0]
	const start = "Start it:\n\n  sudo systemctl enable --now nekoq"
	out := first.run(as("nekoq", "nekoq", "nekoq", "cluster", "init", "--data-dir", "/var/lib/nekoq", "--advertise", first.address)...)
	assert.Contains(t, out, start)
	assert.NotContains(t, out, "nekoq serve")
	startUnit(first)

	joins := regexp.MustCompile(`sudo -u nekoq (.*)`).FindAllStringSubmatch(out, -1)
	require.Len(t, joins, 2)
	for i, h := range hosts[1:] {
		assert.Contains(t, h.await(as("nekoq", "nekoq", strings.Fields(joins[i][1])...)...), start)
		startUnit(h)
	}

	operator.login("10.0.0.1:9313,10.0.0.2:9313,10.0.0.3:9313", first.run("cat", "/var/lib/nekoq/secrets/ca.pem"), regexp.MustCompile(`nqt_\S+`).FindString(out))
	operator.awaitVoters(3)
	operator.putAndGet("greeting")
	assert.Equal(t, "401", operator.await("curl", "--silent", "--cacert", "/run/ca.pem", "--output", "/dev/null", "--write-out", "%{http_code}", "https://10.0.0.1:9310/v1/warehouse/kv/greeting"))

	// The unit serves no other directory.
	assert.Contains(t, operator.sh("nekoq cluster init --advertise 127.0.0.1 --data-dir /run/other"), "nekoq serve --data-dir '/run/other'")
	assert.Contains(t, operator.sh("nekoq cluster init --advertise 127.0.0.1 --data-dir /var/lib/nekoq/"), start)
}

const unitFile = "/usr/lib/systemd/system/nekoq.service"

// startUnit does what systemd does with the installed unit, apart from the sandbox.
func startUnit(h *host) (wait func()) {
	unit := map[string]string{}
	for line := range strings.Lines(h.run("cat", unitFile)) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		unit[key] = value
	}

	prepare := "set -a; . " + strings.TrimPrefix(unit["EnvironmentFile"], "-") + "; cd " + unit["WorkingDirectory"] + "; umask " + unit["UMask"] + `; exec "$@"`
	return h.start(append([]string{"sh", "-ec", prepare, "sh"}, as(unit["User"], unit["Group"], strings.Fields(unit["ExecStart"])...)...)...)
}

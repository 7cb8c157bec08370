package policy_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/hosts/agent/internal/policy"
	"nekoq/hosts/api"
)

const sample = `
[apps]
allow = ["prod/*", "default/shop"]
users = ["shop"]

[commands.reload]
run = ["/usr/bin/systemctl", "reload"]
args = ["nginx|nginx-debug|haproxy"]
user = "root"

[commands.uptime]
run = ["/usr/bin/uptime"]
`

func parse(t *testing.T, text string) *policy.Policy {
	t.Helper()
	p, err := policy.Parse([]byte(text))
	require.NoError(t, err)
	return p
}

func TestPatternsMatchWholeArguments(t *testing.T) {
	p := parse(t, sample)
	reload := p.Commands["reload"]
	for _, arg := range []string{"nginx", "nginx-debug", "haproxy"} {
		assert.NoError(t, reload.CheckArgs([]string{arg}))
	}
	for _, arg := range []string{"", "nginx2", "xhaproxy", "nginx haproxy", "nginx\n", "nginx; reboot", "--help"} {
		assert.ErrorContains(t, reload.CheckArgs([]string{arg}), "does not match the pattern", "%q", arg)
	}

	assert.ErrorContains(t, reload.CheckArgs(nil), "requires 1")
	assert.ErrorContains(t, reload.CheckArgs([]string{"nginx", "nginx"}), "requires 1")
	assert.ErrorContains(t, p.Commands["uptime"].CheckArgs([]string{"-p"}), "requires 0")
}

func TestAppsAndUsers(t *testing.T) {
	p := parse(t, sample)
	assert.NoError(t, p.AllowApp(api.AppRef{Area: "prod", Name: "web"}, "shop"))
	assert.NoError(t, p.AllowApp(api.AppRef{Name: "shop"}, "shop"))

	assert.ErrorContains(t, p.AllowApp(api.AppRef{Name: "shop2"}, "shop"), "default/shop2")
	assert.ErrorContains(t, p.AllowApp(api.AppRef{Area: "preprod", Name: "web"}, "shop"), "preprod/web")
	assert.ErrorContains(t, p.AllowApp(api.AppRef{Name: "shop"}, "root"), `"root"`)
	assert.ErrorContains(t, p.AllowApp(api.AppRef{Name: "shop"}, ""), policy.CurrentUser(), "the agent's own user must be listed too")
	assert.Error(t, policy.Default().AllowApp(api.AppRef{Name: "shop"}, ""))
}

func TestInitialFileAllowsTheCurrentUser(t *testing.T) {
	text, err := policy.Initial([]string{"default/*"})
	require.NoError(t, err)
	p := parse(t, string(text))
	assert.NoError(t, p.AllowApp(api.AppRef{Name: "shop"}, ""))
	assert.Empty(t, p.Commands)

	_, err = policy.Initial([]string{"shop"})
	assert.ErrorContains(t, err, "AREA/NAME")
}

func TestFileFromWindows(t *testing.T) {
	p := parse(t, "\ufeff"+strings.ReplaceAll(sample, "\n", "\r\n"))
	assert.Equal(t, "root", p.Commands["reload"].User)
}

func TestMistakesAreNamed(t *testing.T) {
	for text, want := range map[string]string{
		"[apps]\nalow = []": "line 2: unknown key apps.alow",
		"[commands.a]\nrun = ['/bin/true']\nshell = true": "line 3: unknown key commands.a.shell",
		"[commands.a]\nrun = '/bin/true'":                 "line 2: commands.a.run must be a list",
		"[commands.a]":                                    "commands.a: run is missing",
		"[commands.a]\nrun = ['true']":                    "absolute path",
		"[commands.a]\nrun = ['/a']\nargs = ['a)|(b']":    "regular expression",
		"[commands.Up]\nrun = ['/a']":                     "lowercase",
		"address = '10.0.0.1:80'":                         "without a port",
		"endpoints = ['10.0.0.1']":                        "host:port",
		"max_commands = '4'":                              "max_commands must be a whole number",
		"max_commands =\u00a04":                           "no-break space",
		"address = 10":                                    "address must be a string",
		"max_commands = 0":                                "1 to 256",
		"ca_file = 'ca.pem'":                              "absolute path",
		"\n[apps":                                         "line 2",
		"\xff\xfe[\x00a":                                  "UTF-16",
	} {
		_, err := policy.Parse([]byte(text))
		assert.ErrorContains(t, err, want, text)
	}
}

func TestFileThatOthersMayWriteIsRejected(t *testing.T) {
	path := filepath.Join(t.TempDir(), "agent.toml")
	require.NoError(t, os.WriteFile(path, []byte(sample), 0o644))
	_, err := policy.Load(path)
	require.NoError(t, err)

	for _, mode := range []os.FileMode{0o664, 0o646} {
		require.NoError(t, os.Chmod(path, mode))
		_, err = policy.Load(path)
		assert.ErrorContains(t, err, "chmod go-w")
	}

	if os.Geteuid() == 0 {
		require.NoError(t, os.Chmod(path, 0o600))
		require.NoError(t, os.Chown(path, 12345, -1))
		_, err = policy.Load(path)
		assert.ErrorContains(t, err, "belongs to user ID 12345")
	}
}

func TestShipLogs(t *testing.T) {
	for text, want := range map[string]bool{"": true, "[apps]\nallow = ['*']": true, "[apps]\nship_logs = false": false} {
		p, err := policy.Parse([]byte(text))
		require.NoError(t, err)
		require.Equal(t, want, p.Apps.ShipLogs, text)
	}
	_, err := policy.Parse([]byte("[apps]\nship_logs = 'no'"))
	require.ErrorContains(t, err, "true or false")
}

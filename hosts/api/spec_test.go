package api_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
)

func TestValidateSpec(t *testing.T) {
	for fields, mistake := range map[string]string{
		`"user": "shop"`:                                      "",
		`"command": [], "uses": ["orders"]`:                   "",
		`"command": []`:                                       "command",
		`"command": [], "uses": ["a"], "user": "shop"`:        "",
		`"command": [], "uses": ["a"], "service": {}`:         "service.port",
		`"command": ["bin/shop"]`:                             "command",
		`"command": ["a/../../shop"]`:                         "command",
		`"hosts": {"Role": "web"}`:                            "hosts",
		`"package": {"linux": ""}`:                            "package",
		`"package": {"any": "shop.tar.gz"}`:                   "package.any",
		`"env": {"A=B": ""}`:                                  "env",
		`"env": {"A": "${HOME}"}`:                             "env.A",
		`"env": {"A": "${shop/db"}`:                           "env.A",
		`"service": {"port": 65536}`:                          "service.port",
		`"service": {"check": {"http": "http://x/"}}`:         "service.check.http",
		`"service": {"check": {"interval": "1ms"}}`:           "service.check.interval",
		`"restart": {"memory": "512"}`:                        "restart.memory",
		`"restart": {"unhealthy": 3}`:                         "restart.unhealthy",
		`"restart": {"on_change": ["shop.conf"]}`:             "restart.on_change",
		`"uses": ["a-b", "a.b"]`:                              "uses",
		`"restart": {"on_change": ["/etc/*.conf"]}`:           "restart.on_change",
		`"env": {"NEKOQ_APP": ""}`:                            "env",
		`"env": {"PORT": "", "NEKOQ_TOKEN": ""}`:              "",
		`"env": {"PORT": ""}, "service": {}`:                  "env",
		`"env": {"A_B_URL": ""}, "uses": ["a-b"]`:             "env",
		`"stop": {"signal": "QUIT", "grace": "1s"}`:           "",
		`"stop": {"signal": "SIGSTOP"}`:                       "stop.signal",
		`"stop": {"grace": "25h"}`:                            "stop.grace",
		`"command":[],"uses":["a"],"stop":{"grace": "1s"}`:    "command",
		`"package_file": "shop"`:                              "package_file",
		`"files": {"a/b": "$${A} ${a/b}", "a/bc": ""}`:        "",
		`"files": {"/etc/a": ""}`:                             "files",
		`"files": {"a/../../b": ""}`:                          "files",
		`"files": {"a": "", "a/b": ""}`:                       "files",
		`"files": {"a": "${HOME}"}`:                           "files.a",
		`"command": [], "uses": ["a"], "files": {"a": ""}`:    "command",
		`"service":{"check":{"https":"/","host":"a:1"}}`:      "",
		`"service":{"check":{"https":"@other/"}}`:             "service.check.https",
		`"service":{"check":{"https":"/","http":"/"}}`:        "service.check",
		`"service":{"check":{"http":"/","command":["/a"]}}`:   "service.check",
		`"service":{"check":{"http":"/","host":"a\nb"}}`:      "service.check.host",
		`"service":{"check":{"host":"a"}}`:                    "service.check.host",
		`"service":{"check":{"command":[]}}`:                  "service.check.command",
		`"service":{"check":{"command":["../a"]}}`:            "service.check.command",
		`"handles": ["a", "a"]`:                               "handles",
		`"handles": ["command"]`:                              "handles",
		`"update": {"promote": "manual"}`:                     "update.canary",
		`"update": {"batch": "0%"}`:                           "update.batch",
		`"update": {"healthy_for": "10m", "deadline": "10m"}`: "update.deadline",
	} {
		spec := api.AppSpec{Command: []string{"/bin/shop"}}
		require.NoError(t, json.Unmarshal([]byte("{"+fields+"}"), &spec))
		err := spec.Validate()
		if mistake == "" {
			require.NoError(t, err, fields)
		} else {
			require.ErrorContains(t, err, mistake+":", fields)
		}
	}
}

func TestExpandEnv(t *testing.T) {
	spec := api.AppSpec{Env: map[string]string{"A": "$HOME $$ $${a/b} $$${a/b}${c/d.e}"}}
	env, err := spec.ExpandEnv(func(item string) (string, error) { return "${" + strings.ToUpper(item) + "}", nil })
	require.NoError(t, err)
	require.Equal(t, "$HOME $ ${a/b} $${A/B}${C/D.E}", env["A"], "values are not expanded again")
}

func TestParseSize(t *testing.T) {
	for text, want := range map[string]int64{"512MiB": 512 << 20, "1.5 GB": 15e8, "7": 7, "": 0, "-1MiB": 0, "1mib": 0, "1,5GB": 0, "9999999999TiB": 0} {
		got, err := api.ParseSize(text)
		require.Equal(t, want, got, text)
		require.Equal(t, want == 0, err != nil, text)
	}
}

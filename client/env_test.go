package client_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
)

func TestConfigFromEnv(t *testing.T) {
	for variables, want := range map[string]string{
		"CONTEXT=default;URL=http://127.0.0.1:9310":    "[127.0.0.1:9313]",
		"ENDPOINTS=a:1, b:2;URL=c:3;TOKEN=t;TIMEOUT=2": "[a:1 b:2] t 2s <nil>",
		"USER=a:b":           "Basic YTpi",
		"USER=a":             "NAME:PASSWORD",
		"URL=https://a:9310": "set NEKOQ_ENDPOINTS",
		"CONTEXT=prod":       "set NEKOQ_ENDPOINTS",
		"TIMEOUT=0":          "NEKOQ_TIMEOUT",
		"CA=env_test.go":     "a PEM file",
		"CERT=env_test.go":   "NEKOQ_CERT",
		"CERT_KEY=key.pem":   "requires NEKOQ_CERT",
	} {
		for setting := range strings.SplitSeq("ENDPOINTS;URL;CONTEXT;TOKEN;USER;TIMEOUT;CA;CERT;CERT_KEY;"+variables, ";") {
			name, value, _ := strings.Cut(setting, "=")
			t.Setenv("NEKOQ_"+name, value)
		}

		cfg, err := client.ConfigFromEnv()
		require.Contains(t, fmt.Sprintln(cfg.Endpoints, cfg.Token, cfg.Timeout, err), want, variables)
	}
}

package server_test

import (
	"bytes"
	"encoding/json"
	"flag"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/auth/authtest"
	"nekoq/services/httpapi"
	"nekoq/services/httpapi/httpapitest"
)

var update = flag.Bool("update", false, "rewrite docs/openapi.json")

// docs/openapi.json is the document that is served.
func TestOpenAPIDocumentIsGolden(t *testing.T) {
	a := inProcess(t, nil)
	doc, err := a.HTTP().Document()
	require.NoError(t, err)
	var pretty bytes.Buffer
	require.NoError(t, json.Indent(&pretty, doc, "", " "))
	pretty.WriteByte('\n')
	const path = "../docs/openapi.json"
	if *update {
		require.NoError(t, os.WriteFile(path, pretty.Bytes(), 0o644))
	}
	have, err := os.ReadFile(path)
	require.NoError(t, err)
	require.True(t, bytes.Equal(have, pretty.Bytes()), "docs/openapi.json differs from the served document; run make fix-golden")
}

// Every route is in the document and every documented route is served.
func TestEveryRouteIsDocumented(t *testing.T) {
	httpapitest.CheckDocument(t, inProcess(t, nil, theatre).HTTP())
}

// Every route that is not public asks the authorizer before it acts.
func TestEveryRouteIsAuthorizedFirst(t *testing.T) {
	httpapitest.CheckAsks(t, func(deny *authtest.Recorder) *httpapi.Server { return inProcess(t, deny).HTTP() },
		map[string]string{"POST /v1/traces": "{}", "POST /v1/logs": "{}"},
		"GET /sampling", "POST /v1/metrics",
		"GET /healthz", "GET /readyz", "GET /openapi.json", "GET /.well-known/nekoq-ca.pem", "GET /docs", "GET /docs/{file}", "GET /", "GET /portal", "GET /portal/{path}",
		"GET /manual", "GET /manual/{path}")
}

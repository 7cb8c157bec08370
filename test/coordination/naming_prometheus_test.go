package coordination

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/naming/api"
	"nekoq/services/testkit/virtual"
)

// Prometheus requires status 200, this content type, and a list without null. It drops its targets if the
// list is empty, and keeps them if the response is an error.
func TestTargetsForPrometheus(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		sw := startSwitch(t)
		get := func(query string) string {
			t.Helper()
			res, err := sw.HTTPClient().Get("http://localhost/v1/naming/prometheus" + query)
			require.NoError(t, err)
			defer res.Body.Close()
			body, err := io.ReadAll(res.Body)
			require.NoError(t, err)
			require.Equal(t, 200, res.StatusCode, string(body))
			require.Equal(t, "application/json", res.Header.Get("Content-Type"))
			return strings.TrimSpace(string(body))
		}
		require.Equal(t, "[]", get("?service=web"))

		_, err := client.Call(t.Context(), sw.Client(), &api.Register, &api.RegisterRequest{Instances: []api.Registration{
			{Service: "web", InstanceSpec: api.InstanceSpec{
				ID: "a", Addresses: []string{"fd00::1"}, Port: 80, Ports: []api.Port{{Name: "metrics", Port: 9100}}, Tags: []string{"blue", "x"}, Metadata: map[string]string{"my-team": "one"},
			}},
			{Service: "web", InstanceSpec: api.InstanceSpec{ID: "b", Addresses: []string{"10.0.0.2"}, Port: 80, Disabled: true}},
			{Service: "web", InstanceSpec: api.InstanceSpec{ID: "c", Addresses: []string{"10.0.0.3"}}}, // nothing to scrape
		}})
		require.NoError(t, err)
		a := `{"targets":["[fd00::1]:9100"],"labels":{"__meta_nekoq_area":"default","__meta_nekoq_id":"a","__meta_nekoq_metadata_my_team":"one","__meta_nekoq_service":"web",` +
			`"__meta_nekoq_status":"passing","__meta_nekoq_tags":",blue,x,"}}`
		b := `{"targets":["10.0.0.2:80"],"labels":{"__meta_nekoq_area":"default","__meta_nekoq_id":"b","__meta_nekoq_service":"web","__meta_nekoq_status":"passing"}}`
		require.Equal(t, "["+a+","+b+"]", get("?service=web"))
		require.Equal(t, "["+a+","+b+"]", get(""))
		require.Equal(t, "["+a+"]", get("?service=web&service=none&tag=blue&tag=x"))
		require.Equal(t, "[]", get("?service=web&port=grpc"))
	})
}

package httpapi

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/gin-gonic/gin"
)

func TestCrossOriginRequestsAreRejected(t *testing.T) {
	s := newServer(t, testConfig(), Deps{})
	raw(s, http.MethodPut, "/thing", func(c *gin.Context) { t.Error("served") })
	base, client := start(t, s)

	for host, origin := range map[string]string{"evil.example": "http://evil.example", "": "http://evil.example"} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, base+"/thing", strings.NewReader("x"))
		if err != nil {
			t.Fatal(err)
		}
		req.Host = host
		req.Header.Set("Origin", origin)
		res, err := client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(res.Body)
		_ = res.Body.Close()
		if p := problemIn(t, http.StatusForbidden, res.Header, body); !strings.Contains(p.Detail, "doors.names") {
			t.Errorf("the setting is not named: %s", p.Detail)
		}
	}
}

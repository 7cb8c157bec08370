package httpapi

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/gin-gonic/gin"
	"github.com/stretchr/testify/require"

	"nekoq/services/auth"
)

// callAs sends the request of a user, or of an anonymous client if the name is an address.
func callAs(s *Server, name, target string) *httptest.ResponseRecorder {
	req := httptest.NewRequest(http.MethodGet, target, nil)
	if strings.Contains(name, ".") {
		req.RemoteAddr = name + ":1234"
	} else {
		req.Header.Set("Authorization", name)
	}

	rec := httptest.NewRecorder()
	s.Handler().ServeHTTP(rec, req)
	return rec
}

func TestRequestLimitsAreSharedByUser(t *testing.T) {
	const limit = 16
	identify := func(r *http.Request) (auth.Principal, error) {
		return auth.Principal{Name: r.Header.Get("Authorization"), Addr: r.RemoteAddr}, nil
	}

	for name, test := range map[string]struct{ target, large, small, want string }{
		"concurrent":           {"/hold", "shop", "pay", "too many concurrent requests: user shop has 16 of 16"},
		"waiting":              {"/poll?wait=1m", "shop", "pay", "too many waiting requests: user shop has 16 of 16"},
		"waiting by addresses": {"/poll?wait=1m", "10.0.0.1", "10.0.0.2", "user anonymous at 10.0.0.1 has 16 of 16"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cfg := testConfig()
				cfg.MaxConcurrentRequests, cfg.MaxWaiting = limit, limit
				s := newServer(t, cfg, Deps{Identify: identify})
				release := make(chan struct{})
				raw(s, "GET", "/hold", func(*gin.Context) { <-release })
				pollRoutes(s, make(chan string))

				var wg sync.WaitGroup
				start := func(user string) {
					wg.Go(func() {
						if rec := callAs(s, user, test.target); rec.Code != http.StatusOK {
							t.Errorf("%s: %s", user, rec.Body)
						}
					})
					synctest.Wait()
				}
				for range limit {
					start(test.large)
				}

				require.Contains(t, problemOfRec(t, callAs(s, test.large, test.target)).Detail, test.want)
				start(test.small)
				require.EqualValues(t, limit+1, s.ConcurrentRequests().Used+s.WaitingRequests().Used)
				require.Equal(t, http.StatusOK, callAs(s, test.large, "/healthz").Code)
				require.Equal(t, http.StatusOK, callAs(s, test.large, "/readyz").Code)

				close(release)
				wg.Wait()
				require.Zero(t, s.ConcurrentRequests().Used+s.WaitingRequests().Used)
			})
		})
	}
}

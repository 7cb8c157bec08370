package balance

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAttemptKeepsTargetAndTrailers(t *testing.T) {
	req := httptest.NewRequest(http.MethodPut, "http://shop/a%2Fb?c;d", nil)
	req.Trailer = http.Header{"Digest": nil}
	attempt, _ := requestFor(req, &Target{Address: "127.0.0.1:1"}, false)
	req.Trailer.Set("Digest", "1")

	require.Equal(t, "http://127.0.0.1:1/a%2Fb?c;d", attempt.URL.String())
	require.Equal(t, "1", attempt.Trailer.Get("Digest"))
}

package binary_test

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
)

// startTarget returns the URL to which the jobs, webhooks, pipelines and alerts of the scripts send requests.
// GET /accepted lists the path and body of those that had the scripts' secrets, and DELETE empties that list.
func startTarget(t *testing.T) string {
	var mu sync.Mutex
	var accepted bytes.Buffer

	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // a truncated body fails the signature check
		mu.Lock()
		defer mu.Unlock()

		switch path := r.URL.EscapedPath(); {
		case path == "/accepted" && r.Method == http.MethodDelete:
			accepted.Reset()
		case path == "/accepted":
			_, _ = w.Write(accepted.Bytes())
		case path == "/gone":
			w.WriteHeader(http.StatusGone)
		case hasScriptSecrets(r, body):
			fmt.Fprintf(&accepted, "%s %s\n", path, body)
		default:
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func hasScriptSecrets(r *http.Request, body []byte) bool {
	mac := hmac.New(sha256.New, []byte("a job's signing secret"))
	fmt.Fprintf(mac, "%s.%s.%s", r.Header.Get("Webhook-Id"), r.Header.Get("Webhook-Timestamp"), body)
	signature := "v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))

	authorized := r.Header.Get("Authorization") == "Bearer job-secret" || r.URL.Path == "/alert" // alert rules have no headers
	return authorized && slices.Contains(strings.Fields(r.Header.Get("Webhook-Signature")), signature)
}

package simulation

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// startWrites checks that acknowledged writes are durable, and that a retry takes effect once. Every
// write has its own key, so the key's version is the number of times it was applied.
func startWrites(w *workload) (check func()) {
	var acknowledged table[int64] // for a write of the SDK, the time at which it last dialled
	for member := range anyNode + 1 {
		a := w.newActor("sdk", member)
		a.repeat(300*time.Millisecond, func(ctx context.Context, key string) {
			if _, err := a.KV().Put(ctx, "writes/"+key, []byte(key)); a.record(err, "put %s", key) {
				acknowledged.put(key, a.lastDial.Load())
			}
		})
	}

	// This client retries on random nodes, and ignores the first success as if the response was lost.
	rest := newRESTClient(w)
	var replays int
	rest.repeat(time.Second, func(ctx context.Context, key string) {
		var responses []string
		for attempt := 0; attempt < 20 && len(responses) < 2; attempt++ {
			if body, err := rest.put(ctx, key); rest.note(err, "put %s", key) {
				responses = append(responses, body)
				acknowledged.put(key, 0)
			}
			time.Sleep(200 * time.Millisecond)
		}
		if len(responses) == 2 {
			assert.Equal(w, responses[0], responses[1], "the retry of %s got another response", key)
			replays++
		}
	})

	return func() {
		missing, resent := acknowledged.all(), 0
		for kv, err := range w.admin.KV().All(w.Context(), "writes/") {
			require.NoError(w, err)
			key := string(kv.Value)
			assert.EqualValues(w, 1, kv.Version, "%s was applied more than once", key)
			if missing[key] > kv.Created {
				resent++
			}
			delete(missing, key)
		}
		assert.Empty(w, slices.Sorted(maps.Keys(missing)), "acknowledged writes were lost")
		assert.Positive(w, resent, "the SDK never reconnected between a write and its response")
		assert.Positive(w, replays, "no idempotency key was used twice")
	}
}

type restClient struct {
	*actor
	http *http.Client
}

func newRESTClient(w *workload) restClient {
	a := w.newHost("rest")
	transport := &http.Transport{
		TLSClientConfig: w.cluster.TLS.Clone(),
		DialContext:     func(ctx context.Context, _, addr string) (net.Conn, error) { return a.host.Dial(ctx, addr) },
	}
	w.Cleanup(transport.CloseIdleConnections)
	return restClient{a, &http.Client{Transport: transport, Timeout: time.Second}}
}

// put writes a key through a random node, with an idempotency key, and returns the response.
func (c restClient) put(ctx context.Context, key string) (string, error) {
	addr := c.w.members[c.rand.IntN(clusterSize)].Load().Config.HTTP.Listen
	req, err := http.NewRequestWithContext(ctx, http.MethodPut, "https://"+addr+"/v1/warehouse/kv/writes/"+key, strings.NewReader(key))
	if err != nil {
		return "", err
	}
	req.Header.Set("Authorization", "Bearer "+c.w.cluster.Token)
	req.Header.Set("Idempotency-Key", key)

	res, err := c.http.Do(req)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if res.StatusCode >= 300 {
		return "", fmt.Errorf("%s: %s", res.Status, strings.TrimSpace(string(body)))
	}
	return string(body), err
}

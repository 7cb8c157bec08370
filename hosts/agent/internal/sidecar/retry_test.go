package sidecar

import (
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/testkit/ports"
	"nekoq/services/testkit/virtual"
)

// responding returns a handler that reads each request, counts it and responds with this status.
func responding(status int, count *atomic.Int64) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		count.Add(1)
		w.WriteHeader(status)
		_, _ = io.WriteString(w, "from the provider")
	}
}

// dapr#3826: an error of the provider is passed on unchanged, without a retry.
func TestProviderErrorIsPassedOn(t *testing.T) {
	for _, status := range []int{http.StatusNotFound, http.StatusTooManyRequests, http.StatusInternalServerError} {
		var count atomic.Int64
		res := get(t, sidecarFor(t, provider(t, responding(status, &count)), provider(t, responding(status, &count))))
		require.Equal(t, status, res.status)
		require.Equal(t, "from the provider", res.body)
		require.NotContains(t, res.header, "Proxy-Status")
		require.EqualValues(t, 1, count.Load())
	}
}

// envoy#1979: the provider closes an idle connection just as a request arrives on it.
func TestIdleConnectionClosedByProvider(t *testing.T) {
	// start returns a sidecar with one idle connection, and the number of later requests.
	start := func(t *testing.T) (string, *atomic.Int64) {
		var count, received atomic.Int64
		closing := provider(t, func(http.ResponseWriter, *http.Request) {
			count.Add(1)
			if received.Add(1) == 2 {
				panic(http.ErrAbortHandler)
			}
		})

		url := sidecarFor(t, closing, provider(t, responding(http.StatusOK, &count)))
		require.Equal(t, http.StatusOK, get(t, url).status)
		count.Store(0)
		return url, &count
	}

	t.Run("GET is retried", func(t *testing.T) {
		url, count := start(t)
		require.Equal(t, http.StatusOK, get(t, url).status)
		require.EqualValues(t, 2, count.Load())
	})
	for name, c := range map[string]struct {
		body   string
		header []string
	}{
		"POST is not":                  {"order", nil},
		"nor without a body":           {"", nil},
		"nor with an idempotency key":  {"order", []string{"Idempotency-Key", "k"}},
		"nor with that key's old name": {"", []string{"X-Idempotency-Key", "k"}},
	} {
		t.Run(name, func(t *testing.T) {
			url, count := start(t)
			res := call(t, http.MethodPost, url, strings.NewReader(c.body), c.header...)
			requireProblem(t, res, http.StatusBadGateway, errs.OutcomeUnknown, "orders gave no valid response")
			require.EqualValues(t, 1, count.Load())
		})
	}
}

func TestRefusedConnectionIsRetriedForEveryRequest(t *testing.T) {
	closed, open := ports.Addr(t), provider(t, echo)
	large := strings.Repeat("x", 1<<20)
	for name, c := range map[string]struct {
		body io.Reader
		want string
	}{
		"no body":  {nil, ""},
		"buffered": {strings.NewReader("order"), "order"},
		"large":    {strings.NewReader(large), large},
		"chunked":  {chunked("order"), "order"},
	} {
		t.Run(name, func(t *testing.T) {
			res := call(t, http.MethodPost, sidecarFor(t, closed, open), c.body)
			require.Equal(t, http.StatusOK, res.status)
			require.True(t, c.want == res.body, "got %d of %d bytes", len(res.body), len(c.want))
		})
	}

	res := call(t, http.MethodPost, sidecarFor(t, closed, ports.Addr(t)), strings.NewReader("order"))
	requireProblem(t, res, http.StatusServiceUnavailable, errs.Unavailable, "cannot connect to an instance of orders")
}

func TestRetryAfterUnavailable(t *testing.T) {
	unavailable, working := provider(t, responding(http.StatusServiceUnavailable, new(atomic.Int64))), provider(t, echo)
	for name, c := range map[string]struct {
		method  string
		size    int
		retried bool
	}{
		"GET":                    {http.MethodGet, 0, true},
		"GET with 64 KiB":        {http.MethodGet, maxBufferedBody, true},
		"GET with one more byte": {http.MethodGet, maxBufferedBody + 1, false},
		"POST":                   {http.MethodPost, 1, false},
	} {
		t.Run(name, func(t *testing.T) {
			res := call(t, c.method, sidecarFor(t, unavailable, working), strings.NewReader(strings.Repeat("x", c.size)))
			if c.retried {
				require.Equal(t, http.StatusOK, res.status)
				require.Len(t, res.body, c.size)
			} else {
				require.Equal(t, http.StatusServiceUnavailable, res.status)
				require.Equal(t, "from the provider", res.body)
			}
		})
	}
}

func TestRetriesOfFailingServiceAreLimited(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		var count atomic.Int64
		var addresses []string
		for range maxSends + 1 {
			addresses = append(addresses, provider(t, responding(http.StatusServiceUnavailable, &count)))
		}
		url := sidecarFor(t, addresses...)
		require.Equal(t, "from the provider", get(t, url).body)
		require.EqualValues(t, maxSends, count.Load())

		const requests = 300
		for range requests - 1 {
			require.Equal(t, "from the provider", get(t, url).body)
		}
		require.LessOrEqual(t, int(count.Load())-requests, requests/5+100)
	})
}

func TestBudget(t *testing.T) {
	var b budget
	drain := func(now time.Time) (retries int) {
		for b.withdraw(now) {
			retries++
		}
		return retries
	}

	now := time.Unix(1_800_000_000, 0)
	require.Equal(t, 100, drain(now), "10 a second without any request")
	for range 1000 {
		b.deposit(now.Add(time.Second))
	}
	require.Equal(t, 200, drain(now.Add(time.Second)), "20 % of the requests")
	require.Zero(t, drain(now.Add(9*time.Second)))
	require.Equal(t, 100, drain(now.Add(10*time.Second)), "the first retries have expired")

	for range 1000 {
		b.deposit(now.Add(11 * time.Second))
	}
	require.Equal(t, 100, drain(now.Add(time.Hour)), "old requests buy no retries")
}

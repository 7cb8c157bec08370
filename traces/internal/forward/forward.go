// Package forward sends accepted spans and logs on to another OTLP/HTTP endpoint, from a bounded
// queue in memory. Delivery is at least once while the process runs, and in no particular order.
//
// A Forwarder is safe for concurrent use. Only package traces imports it.
package forward

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"time"

	"github.com/klauspost/compress/gzip"
	"github.com/prometheus/client_golang/prometheus"

	"nekoq/internal/backoff"
	"nekoq/internal/share"
	"nekoq/internal/sleep"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/outgoing"
	"nekoq/traces/otlp"
)

const (
	senders          = 4
	maxQueued        = 16_384 // requests
	requestTimeout   = 30 * time.Second
	maxResponseBytes = 64 << 10

	minBackoff = 250 * time.Millisecond
	maxBackoff = 30 * time.Second
	// maxAge is how long a request is retried.
	maxAge = 10 * time.Minute
)

// The outcomes by which records are counted. All but sent are drops.
const (
	sent      = "sent"
	rejected  = "rejected"
	expired   = "expired"
	queueFull = "queue_full"
)

// Config says where to forward to. Every field is required.
type Config struct {
	Endpoint   *url.URL // without /v1/SIGNAL
	Header     http.Header
	QueueBytes int64

	Outgoing *outgoing.Guard
	Clock    clock.Clock
	Logger   *slog.Logger
	Metrics  prometheus.Registerer
}

// Forwarder owns the queue and the goroutines that send from it.
type Forwarder struct {
	cfg     Config
	client  *http.Client
	records *prometheus.CounterVec
	stop    context.CancelFunc
	sending sync.WaitGroup

	// What each user has queued or being sent.
	bytes, requests share.Counter

	mu       sync.Mutex
	queue    chan *request
	closed   bool
	failedAt time.Time
	failure  string
}

type request struct {
	user     string
	signal   otlp.Signal
	body     []byte // compressed
	via      string
	records  int
	deadline time.Time
}

// Start starts the senders.
func Start(cfg Config) *Forwarder {
	f := &Forwarder{
		cfg: cfg, queue: make(chan *request, share.Ceiling(maxQueued)),
		client: &http.Client{
			Transport: cfg.Outgoing.Transport(&http.Transport{
				ForceAttemptHTTP2: true, MaxIdleConnsPerHost: senders, IdleConnTimeout: time.Minute, MaxResponseHeaderBytes: maxResponseBytes,
			}),
			Timeout: requestTimeout,
			// A redirect would take the headers to another host.
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		},
		records: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "nekoq_otlp_forwarded_records_total",
			Help: "Spans and log records that were due for forwarding, by signal and outcome: sent, rejected, expired or queue_full.",
		}, []string{"signal", "outcome"}),
	}
	cfg.Metrics.MustRegister(f.records, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "nekoq_otlp_forward_queue_bytes", Help: "Size of the requests that wait to be forwarded, in bytes.",
	}, f.queuedBytes))

	var ctx context.Context
	ctx, f.stop = context.WithCancel(context.Background())
	for range senders {
		f.sending.Go(func() {
			for r := range f.queue {
				f.deliver(ctx, r)
			}
		})
	}
	return f
}

func (f *Forwarder) queuedBytes() float64 { return float64(f.bytes.Used()) }

// Usage returns the bytes that each user has in the queue.
func (f *Forwarder) Usage() share.Usage {
	return f.bytes.Usage(share.Limit{Max: f.cfg.QueueBytes, Holders: share.User, InBytes: true})
}

var compressors = sync.Pool{New: func() any {
	z, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed) // the level is valid
	return z
}}

func compress(b []byte) []byte {
	z := compressors.Get().(*gzip.Writer)
	defer compressors.Put(z)

	var out bytes.Buffer
	z.Reset(&out)
	_, _ = z.Write(b) // writing to a buffer cannot fail
	_ = z.Close()
	return bytes.Clone(out.Bytes())
}

// Add queues a user's batch, with the value of its header otlp.ViaHeader. If the queue is full it fails with
// too_many_requests, and the caller either has the sender retry or calls Drop.
func (f *Forwarder) Add(user string, b otlp.Batch, via string) error {
	body, err := b.MarshalProto()
	if err != nil {
		return err
	}
	r := &request{user: user, signal: b.Signal(), body: compress(body), via: via, records: b.Len(), deadline: f.cfg.Clock.Now().Add(maxAge)}

	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed || !f.reserve(r) {
		return errs.New(errs.TooManyRequests,
			"the forwarding queue is full (traces.forward_queue_bytes = %d): %s; retry later", f.cfg.QueueBytes, f.Usage())
	}
	f.queue <- r
	return nil
}

// reserve takes room in the queue, which release returns.
func (f *Forwarder) reserve(r *request) bool {
	if !f.requests.Acquire(maxQueued, r.user, 1) {
		return false
	}
	if !f.bytes.Acquire(f.cfg.QueueBytes, r.user, int64(len(r.body))) {
		f.requests.Release(r.user, 1)
		return false
	}
	return true
}

func (f *Forwarder) release(r *request) {
	f.requests.Release(r.user, 1)
	f.bytes.Release(r.user, int64(len(r.body)))
}

// Drop counts a batch that did not fit into the queue.
func (f *Forwarder) Drop(b otlp.Batch) {
	f.count(b.Signal(), queueFull, b.Len())
	f.fail("the queue is full")
}

func (f *Forwarder) count(s otlp.Signal, outcome string, records int) {
	if records > 0 {
		f.records.WithLabelValues(string(s), outcome).Add(float64(records))
	}
}

// fail records a failure, and logs at most one a minute.
func (f *Forwarder) fail(reason string) {
	now := f.cfg.Clock.Now()
	f.mu.Lock()
	last := f.failedAt
	f.failedAt, f.failure = now, reason
	f.mu.Unlock()

	if !now.Truncate(time.Minute).Equal(last.Truncate(time.Minute)) {
		f.cfg.Logger.Warn("failed to forward spans or logs", "endpoint", f.cfg.Endpoint.String(), "reason", reason)
	}
}

// LastFailure returns the latest reason for which records were delayed or dropped, or "" if there has been none.
// It never includes text from the endpoint, which could repeat the secret headers.
func (f *Forwarder) LastFailure() (at time.Time, reason string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.failedAt, f.failure
}

// deliver sends a request until it succeeds, fails permanently or expires.
func (f *Forwarder) deliver(ctx context.Context, r *request) {
	defer f.release(r)

	retry := backoff.Backoff{Min: minBackoff, Max: maxBackoff}
	for ctx.Err() == nil {
		a := f.send(ctx, r)
		if a.failure != "" {
			f.fail(a.failure)
		}
		if !a.retry {
			f.count(r.signal, rejected, a.rejected)
			f.count(r.signal, sent, r.records-a.rejected)
			return
		}

		mean := retry.Next()
		delay := max(a.retryAfter, mean/2+rand.N(mean))
		if f.cfg.Clock.Now().Add(delay).After(r.deadline) {
			break
		}
		sleep.On(ctx, f.cfg.Clock, delay)
	}
	f.count(r.signal, expired, r.records)
}

// attempt is the result of sending a request once.
type attempt struct {
	failure    string
	rejected   int
	retry      bool
	retryAfter time.Duration
}

func (f *Forwarder) send(ctx context.Context, r *request) attempt {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, f.cfg.Endpoint.JoinPath("v1", string(r.signal)).
		String(), bytes.NewReader(r.body))
	if err != nil {
		return attempt{failure: err.Error(), rejected: r.records}
	}
	req.Header = f.cfg.Header.Clone()
	req.Header.Set("Content-Type", string(otlp.Protobuf))
	req.Header.Set("Content-Encoding", "gzip")
	req.Header.Set(otlp.ViaHeader, r.via)

	resp, err := f.client.Do(req)
	if errs.Has(err, errs.Forbidden) {
		return attempt{failure: errs.From(err).Message, rejected: r.records}
	}
	if err != nil {
		return attempt{failure: describe(err), retry: true}
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes)) // the status decides

	failure := fmt.Sprintf("the endpoint responded with status %d", resp.StatusCode)
	switch code := resp.StatusCode; {
	case code/100 == 2:
		if n := min(otlp.Rejected(body), r.records); n > 0 {
			return attempt{failure: fmt.Sprintf("the endpoint rejected %d of %d records", n, r.records), rejected: n}
		}
		return attempt{}
	case code == http.StatusTooManyRequests, code == http.StatusBadGateway,
		code == http.StatusServiceUnavailable, code == http.StatusGatewayTimeout:
		return attempt{failure: failure, retry: true, retryAfter: retryAfter(resp.Header.Get("Retry-After"), f.cfg.Clock.Now())}
	case code == http.StatusConflict:
		failure += ", as NekoQ does to a forwarding loop"
	}
	return attempt{failure: failure, rejected: r.records}
}

// describe leaves out errors that may quote the response.
func describe(err error) string {
	if e, ok := errors.AsType[*net.OpError](err); ok {
		return e.Error()
	}
	if e, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return e.Error()
	}
	return "the endpoint sent no valid response in time"
}

// retryAfter reads seconds or a date, and returns 0 for anything else.
func retryAfter(header string, now time.Time) time.Duration {
	if seconds, err := strconv.ParseUint(header, 10, 31); err == nil {
		return time.Duration(seconds) * time.Second
	}
	if date, err := http.ParseTime(header); err == nil {
		return max(date.Sub(now), 0)
	}
	return 0
}

// Close sends what is queued until ctx ends, and drops the rest.
func (f *Forwarder) Close(ctx context.Context) {
	f.mu.Lock()
	f.closed = true
	close(f.queue)
	f.mu.Unlock()

	defer context.AfterFunc(ctx, f.stop)()
	f.sending.Wait()
	f.stop()
	f.client.CloseIdleConnections()
}

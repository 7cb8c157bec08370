// Package relay sends the telemetry of a host's apps to the cluster: what their OpenTelemetry SDKs
// export (receiver.go), their output (logs.go), and the spans of their calls through the sidecar (calls.go).
//
// Nothing here blocks an app, and an idle app costs no buffer and no request. If the cluster takes no
// telemetry, the relay says so only at debug level, and asks again once a minute while there is data.
//
// A Relay is safe for concurrent use. Only the agent imports the package.
package relay

import (
	"context"
	"crypto/sha256"
	"log/slog"
	"math"
	"net"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/collector/pdata/pcommon"
	"golang.org/x/sync/semaphore"

	"nekoq/internal/backoff"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/traces/api"
)

const (
	exportTimeout = 30 * time.Second
	// maxShippers is the number of apps whose output or calls are encoded and sent at once.
	maxShippers = 2
)

// Options configure a Relay.
type Options struct {
	Host     string
	ShipLogs bool
	Listen   func() (net.Listener, error) // on the same loopback port in each run of the agent
	Export   func(context.Context, *api.ExportRequest) (*api.Exported, error)
	Logger   *slog.Logger
}

// timings are the delays of a relay. Tests shorten them.
type timings struct {
	batch      time.Duration // between two batches that are not full
	maxBackoff time.Duration // between attempts to reach the cluster
	recheck    time.Duration // between attempts on a cluster that takes no telemetry
	rateAge    time.Duration // after which a sampling rate is fetched again
}

var defaultTimings = timings{batch: 500 * time.Millisecond, maxBackoff: 10 * time.Second, recheck: time.Minute, rateAge: 15 * time.Second}

// Relay serves all apps of a host.
type Relay struct {
	Options
	timings
	budget   *memory.Budget // of the OTLP requests in progress
	requests *semaphore.Weighted
	decoding *semaphore.Weighted
	shippers *semaphore.Weighted
	offUntil atomic.Pointer[time.Time] // nil while the cluster takes telemetry

	mu     sync.Mutex
	apps   map[[sha256.Size]byte]*App // by the hash of their key
	server *http.Server               // nil until an app needs it
	url    string
	served sync.WaitGroup
}

// New returns a relay that does not listen yet.
func New(o Options) *Relay {
	return &Relay{
		Options: o, timings: defaultTimings, apps: map[[sha256.Size]byte]*App{},
		budget: memory.NewBudget(maxPendingBytes), requests: semaphore.NewWeighted(maxRequests),
		decoding: semaphore.NewWeighted(1), shippers: semaphore.NewWeighted(maxShippers),
	}
}

// Close closes the listener. The apps must be closed first.
func (r *Relay) Close() {
	r.mu.Lock()
	if r.server != nil {
		_ = r.server.Close()
	}
	r.mu.Unlock()
	r.served.Wait()
}

// isOff reports whether the cluster has recently said that it takes no telemetry.
func (r *Relay) isOff() bool {
	until := r.offUntil.Load()
	return until != nil && time.Now().Before(*until)
}

var errOff = errs.New(errs.ServiceOff, "the cluster takes no traces and logs")

// App is the telemetry of one app.
type App struct {
	relay   *Relay
	name    string
	key     string
	logger  *slog.Logger
	release atomic.Uint64
	rate    atomic.Uint64 // bits of a float64
	rateAt  atomic.Int64  // Unix nanoseconds
	calls   calls

	ctx     context.Context
	cancel  context.CancelFunc
	workers sync.WaitGroup
}

// Add adds an app. The key is the secret part of its endpoint, which keeps other programs on the host
// from sending data in its name.
func (r *Relay) Add(name, key string) *App {
	a := &App{relay: r, name: name, key: key, logger: r.Logger.With("app", name)}
	a.rate.Store(math.Float64bits(1))
	a.ctx, a.cancel = context.WithCancel(context.Background())

	r.mu.Lock()
	defer r.mu.Unlock()
	r.apps[sha256.Sum256([]byte(key))] = a
	return a
}

// Close stops sending. Output that was not sent stays on disk.
func (a *App) Close() {
	a.relay.mu.Lock()
	delete(a.relay.apps, sha256.Sum256([]byte(a.key)))
	a.relay.mu.Unlock()

	a.calls.mu.Lock() // so that no worker starts after Wait
	a.cancel()
	a.calls.mu.Unlock()
	a.workers.Wait()
}

// SetRelease notes the release that runs.
func (a *App) SetRelease(release uint64) { a.release.Store(release) }

// Serve makes sure that the relay listens, and returns the variables for OpenTelemetry SDKs.
// The app's own variables in env take precedence over them.
func (a *App) Serve(env map[string]string) map[string]string {
	const endpoint, protocol = "OTEL_EXPORTER_OTLP_ENDPOINT", "OTEL_EXPORTER_OTLP_PROTOCOL"
	defaults := map[string]string{
		"OTEL_SERVICE_NAME":        a.name,
		"OTEL_RESOURCE_ATTRIBUTES": "host.name=" + a.relay.Host + ",service.version=" + strconv.FormatUint(a.release.Load(), 10),
	}

	// An app with its own collector must not get a protocol that the collector may not speak.
	if _, own := env[endpoint]; own || env[protocol] == "grpc" {
		return defaults
	}
	url, err := a.relay.listen()
	if err != nil {
		a.logger.Warn("cannot listen for the app's traces and logs", "error", err)
		return defaults
	}
	defaults[endpoint], defaults[protocol] = url+"/"+a.key, "http/protobuf"
	return defaults
}

// export sends data of the app, and notes the sampling rate of the response.
func (a *App) export(ctx context.Context, request api.ExportRequest) (*api.Exported, error) {
	r := a.relay
	if r.isOff() {
		return nil, errOff
	}
	ctx, cancel := context.WithTimeout(ctx, exportTimeout)
	defer cancel()

	request.Service = a.name
	exported, err := r.Export(ctx, &request)
	switch {
	case errs.Has(err, errs.ServiceOff), errs.Has(err, errs.Unimplemented):
		r.Logger.Debug("the cluster takes no traces and logs", "reason", err)
		r.offUntil.Store(new(time.Now().Add(r.recheck)))
		return nil, errOff
	case err != nil:
		return nil, err
	}

	r.offUntil.Store(nil)
	a.rate.Store(math.Float64bits(exported.Rate))
	a.rateAt.Store(time.Now().UnixNano())
	return exported, nil
}

// samplingRate returns the last known rate, and whether it is recent.
func (a *App) samplingRate(now time.Time) (rate float64, fresh bool) {
	return math.Float64frombits(a.rate.Load()), now.UnixNano()-a.rateAt.Load() < int64(a.relay.rateAge)
}

// describe sets the attributes that the server does not set itself.
func (a *App) describe(resource pcommon.Resource) {
	if release := a.release.Load(); release != 0 {
		resource.Attributes().PutStr("service.version", strconv.FormatUint(release, 10))
	}
}

// isPermanent reports whether the cluster would reject the same data again.
func isPermanent(err error) bool {
	return errs.Has(err, errs.InvalidArgument) || errs.Has(err, errs.TooLarge)
}

// backoff returns the pause after a number of failures in a row.
func (r *Relay) backoff(failures int, err error) time.Duration {
	if err == errOff {
		return r.recheck
	}
	return backoff.Delay(r.batch, r.maxBackoff, failures)
}

package backup

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"golang.org/x/net/netutil"

	"nekoq/internal/backup/recovery"
	"nekoq/services/errs"
)

// The limits of a standby's listener. Its clients are a few scrapers and probes.
const (
	monitorConnections = 64
	monitorTimeout     = 10 * time.Second
	monitorHeaderBytes = 16 << 10
)

// serveMonitor serves the metrics and the health of the standby in dir, until stop is called. An empty address is off.
func (a *app) serveMonitor(address, dir string) (stop func(), _ error) {
	if address == "" {
		return func() {}, nil
	}
	if _, _, err := net.SplitHostPort(address); err != nil {
		return nil, errs.Invalid("--listen", address, "HOST:PORT, such as 127.0.0.1:9310, or :9310 for all interfaces")
	}
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return nil, errs.New(errs.FailedPrecond, "--listen: %v; choose a free port on an address of this machine", err).Wrap(err)
	}
	a.Notef("serving /metrics and /healthz at http://%s", listener.Addr())

	server := &http.Server{
		Handler:        monitorHandler(dir),
		ReadTimeout:    monitorTimeout, // also for idle connections
		WriteTimeout:   monitorTimeout,
		MaxHeaderBytes: monitorHeaderBytes,
	}
	var serving sync.WaitGroup
	serving.Go(func() {
		if err := server.Serve(netutil.LimitListener(listener, monitorConnections)); !errors.Is(err, http.ErrServerClosed) {
			a.Notef("--listen: the listener has stopped: %v", err)
		}
	})
	return func() {
		_ = server.Close()
		serving.Wait()
	}, nil
}

// monitorHandler needs no credentials, so it only reads, and leaves errors, which name stores and streams, to the status.
func monitorHandler(dir string) http.Handler {
	registry := prometheus.NewRegistry()
	registry.MustRegister(recovery.StandbyCollector(dir), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))

	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{DisableCompression: true}))
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) {
		status, err := recovery.ReadStandby(dir)
		if err != nil || status.Check() != nil {
			http.Error(w, "the standby is not current; `nekoq standby status` says why", http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ok")
	})
	return mux
}

package sidecar

import (
	"context"
	"log/slog"
	"math"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"nekoq/client"
	"nekoq/client/balance"
	"nekoq/hosts/agent/internal/relay"
	"nekoq/hosts/api"
	"nekoq/internal/backoff"
	"nekoq/internal/sleep"
	"nekoq/internal/wake"
	"nekoq/services/errs"
)

const (
	// startTimeout is how long a request waits for the first instances and token of its route.
	startTimeout = 5 * time.Second
	// A failed request to the cluster is repeated after a pause that doubles between these limits.
	minBackoff, maxBackoff = 100 * time.Millisecond, 5 * time.Second
	// noTokenInterval is how often a route checks whether authentication has been enabled.
	noTokenInterval = time.Minute
)

// cluster is what routes need of NekoQ.
type cluster interface {
	// watch calls update with the instances of the service, and after each change, until it fails.
	watch(ctx context.Context, key routeKey, update func([]client.Instance)) error
	token(ctx context.Context, key routeKey) (*api.AppToken, error)
}

type clusterClient struct{ c *client.Client }

func (c clusterClient) watch(ctx context.Context, key routeKey, update func([]client.Instance)) error {
	// A watch would wait for the first list silently; Resolve says why there is none.
	naming, filter := c.c.Naming(), client.InstanceFilter{Area: key.app.Area}
	if _, err := naming.Resolve(ctx, key.service, filter); err != nil {
		return err
	}
	w, err := naming.Watch(key.service, filter)
	if err != nil {
		return err
	}
	defer w.Close()

	for {
		list, err := w.Next(ctx)
		if err != nil {
			return err
		}
		update(list.Instances)
	}
}

func (c clusterClient) token(ctx context.Context, key routeKey) (*api.AppToken, error) {
	return client.Call(ctx, c.c, &api.GetAppToken, &api.AppTokenRequest{AppRef: key.app, Service: key.service})
}

// route is the port through which one app calls one service.
type route struct {
	routeKey
	url        string
	logger     *slog.Logger
	transports transports
	server     *http.Server
	budget     budget
	telemetry  *relay.App

	users        Users
	ownerOf      func(net.Conn) (uid int, err error)
	rejectionLog rate.Sometimes

	instances    *balance.Group
	hasInstances *latch
	token        atomic.Pointer[string]
	hasToken     *latch

	cancel context.CancelFunc
	tasks  sync.WaitGroup
}

func (s *Sidecar) openRoute(key routeKey, users Users, telemetry *relay.App) (*route, error) {
	ln, saved, err := s.store.listen(key)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithCancel(context.Background())
	r := &route{
		routeKey: key, url: "http://" + ln.Addr().String(), transports: s.transports, telemetry: telemetry, cancel: cancel,
		logger:    s.logger.With("app", key.app.String(), "service", key.service),
		instances: balance.NewGroup(balance.Options{}), hasInstances: newLatch(), hasToken: newLatch(),
		users: users, ownerOf: s.ownerOf, rejectionLog: rate.Sometimes{Interval: time.Minute},
	}
	if saved.Token != nil {
		r.setToken(*saved.Token)
	}

	errorLog := slog.NewLogLogger(r.logger.Handler(), slog.LevelDebug)
	r.server = &http.Server{
		Handler: r, ErrorLog: errorLog, Protocols: new(http.Protocols), DisableGeneralOptionsHandler: true,
		BaseContext: func(net.Listener) context.Context { return ctx }, ConnContext: withAppConn,
	}
	r.server.MaxHeaderValueCount = math.MaxInt32 // their bytes are limited, and their number is for the app to limit
	r.server.Protocols.SetHTTP1(true)
	r.server.Protocols.SetUnencryptedHTTP2(true)

	r.tasks.Go(func() { r.followInstances(ctx, s.cluster) })
	r.tasks.Go(func() { r.renewToken(ctx, s.cluster, s.store) })
	r.tasks.Go(func() {
		if err := r.server.Serve(appListener{ln, ctx, r.admission}); err != http.ErrServerClosed {
			r.logger.Error("a sidecar port has stopped accepting connections", "url", r.url, "error", err)
		}
	})
	r.logger.Info("sidecar is listening", "url", r.url)
	return r, nil
}

func (r *route) close() {
	r.cancel()
	_ = r.server.Close()
	r.tasks.Wait()
}

// followInstances keeps the instances up to date. After an error the last list stays in use.
func (r *route) followInstances(ctx context.Context, c cluster) {
	retry := backoff.Backoff{Min: minBackoff, Max: maxBackoff}
	for {
		err := c.watch(ctx, r.routeKey, func(list []client.Instance) {
			r.instances.Update(list)
			r.hasInstances.open()
			retry.Reset()
		})
		r.hasInstances.fail(err)
		if !r.awaitRetry(ctx, &retry, "cannot resolve a service for the sidecar; retrying", err) {
			return
		}
	}
}

// renewToken renews the token after a quarter of its lifetime, so that most of it is left when the
// cluster goes down. An expired token is still sent: the provider decides whether it needs one.
func (r *route) renewToken(ctx context.Context, c cluster, store *store) {
	retry := backoff.Backoff{Min: minBackoff, Max: maxBackoff}
	for {
		token, err := c.token(ctx, r.routeKey)
		if err != nil {
			r.hasToken.fail(err)
			if !r.awaitRetry(ctx, &retry, "cannot get an app's access token; retrying", err) {
				return
			}
			continue
		}
		retry.Reset()

		if err := store.setToken(r.routeKey, token.Token); err != nil {
			r.logger.Warn("cannot save an app's access token", "error", err)
		}
		r.setToken(token.Token)

		interval := noTokenInterval
		if token.Token != "" {
			interval = max(time.Duration(token.ExpiresIn)/4, minBackoff)
		}
		if !sleep.For(ctx, interval) {
			return
		}
	}
}

func (r *route) setToken(token string) {
	r.token.Store(&token)
	r.hasToken.open()
}

// awaitReady waits until the route has instances and a token, from the cluster or from disk.
func (r *route) awaitReady(ctx context.Context) error {
	if r.hasInstances.isOpen() && r.hasToken.isOpen() {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if err := r.hasInstances.wait(ctx); err != nil {
		return errs.New(errs.Unavailable, "the sidecar cannot resolve %s in area %s, and has no cached instances: %v", r.service, r.app.Area, err)
	}
	if err := r.hasToken.wait(ctx); err != nil {
		return errs.New(errs.Unavailable, "the sidecar has no access token of app %s for %s yet: %v", r.app, r.service, err)
	}
	return nil
}

// latch opens once, and until then remembers the last error.
type latch struct {
	open   func()
	opened chan struct{}
	err    atomic.Pointer[error]
}

func newLatch() *latch {
	l := &latch{opened: make(chan struct{})}
	l.open = sync.OnceFunc(func() { close(l.opened) })
	l.fail(errs.New(errs.Unavailable, "the cluster has not responded"))
	return l
}

func (l *latch) fail(err error) { l.err.Store(&err) }

func (l *latch) isOpen() bool { return wake.IsClosed(l.opened) }

func (l *latch) wait(ctx context.Context) error {
	wake.Wait(ctx, l.opened)
	if l.isOpen() {
		return nil
	}
	return *l.err.Load()
}

// awaitRetry logs the first error of a series and sleeps until the next attempt. It returns false if ctx ends first.
func (r *route) awaitRetry(ctx context.Context, retry *backoff.Backoff, message string, err error) bool {
	if retry.Last() == 0 && ctx.Err() == nil {
		r.logger.Warn(message, "error", err)
	}
	return sleep.For(ctx, backoff.Jitter(retry.Next()))
}

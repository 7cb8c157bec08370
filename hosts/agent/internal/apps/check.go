package apps

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"nekoq/hosts/agent/internal/supervise"
	"nekoq/hosts/api"
)

// maxCheckOutputBytes is how much of the output of a check's command goes to the app's log.
const maxCheckOutputBytes = 4 << 10

// healthCheck returns the check of the active release, to be called by one goroutine beside the app's.
func (a *app) healthCheck() func(context.Context) error {
	i, release, log := a.instance, a.Active, a.log
	if check := release.Spec.Service.Check; check.Command == nil {
		return func(ctx context.Context) error { return probe(ctx, a.checkAddress(i.Port), check) }
	}

	// The output may hold secrets, so it stays out of the error, which reaches statuses and alerts.
	var logged string
	return func(ctx context.Context) error {
		output, err := a.runCheckCommand(ctx, release, i)
		switch {
		case err == nil:
			logged = ""
		case err.Error() != logged && len(output) > 0 && log != nil && ctx.Err() == nil:
			logged = err.Error()
			log.Append(fmt.Appendf(nil, "nekoq: the health check failed: %v\n%s\n", err, strings.TrimSuffix(string(output), "\n")))
		}
		return err
	}
}

func (a *app) checkTag() string { return a.tag + "-check" }

func (a *app) runCheckCommand(ctx context.Context, release *api.HostRelease, i *instance) (output []byte, err error) {
	if err := a.m.Allow(a.ref, release.Spec.User); err != nil {
		return nil, err
	}
	user, err := supervise.LookupUser(release.Spec.User)
	if err != nil {
		return nil, err
	}

	check := release.Spec.Service.Check
	ctx, cancel := context.WithTimeoutCause(ctx, time.Duration(check.Timeout),
		fmt.Errorf("the command did not finish within the service.check.timeout of %s", check.Timeout))
	defer cancel()
	return supervise.Run(ctx, supervise.Spec{
		Path: a.program(release, *check.Command), Args: *check.Command, Env: a.environment(release, i, user, i.urls),
		Dir: a.workDir(release), User: user, Tag: a.checkTag(), Users: &a.users,
	}, maxCheckOutputBytes)
}

// probe runs a check over the network.
func probe(ctx context.Context, address string, check api.CheckSpec) error {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(check.Timeout))
	defer cancel()

	switch {
	case check.HTTP != "":
		return probeHTTP(ctx, "http", address, check)
	case check.HTTPS != "":
		return probeHTTP(ctx, "https", address, check)
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return err
	}
	return conn.Close()
}

// probeHTTP uses no proxy and follows no redirect. Each check has its own connection, so that it also tests the listener.
func probeHTTP(ctx context.Context, scheme, address string, check api.CheckSpec) error {
	path := cmp.Or(check.HTTP, check.HTTPS)
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+"://"+address+path, nil)
	if err != nil {
		return err
	}
	request.Host = check.Host

	// The peer is a process on this host and gets no secret, so its certificate need not be verified.
	transport := &http.Transport{
		DisableKeepAlives: true, MaxResponseHeaderBytes: 64 << 10, ForceAttemptHTTP2: true,
		TLSClientConfig: &tls.Config{ServerName: (&url.URL{Host: check.Host}).Hostname(), InsecureSkipVerify: true},
	}
	defer transport.CloseIdleConnections() // also ends a handshake, which would outlive ctx

	response, err := transport.RoundTrip(request)
	if err != nil {
		// Errors of the parser quote the response, which may hold one of the app's secrets.
		if !errors.As(err, new(net.Error)) && !errors.Is(err, io.EOF) {
			err = fmt.Errorf("the app sent no valid %s response", strings.ToUpper(scheme))
		}
		return fmt.Errorf("GET %s: %w", path, err)
	}
	defer response.Body.Close()
	if response.StatusCode/100 != 2 {
		return fmt.Errorf("GET %s: status %d", path, response.StatusCode)
	}
	return nil
}

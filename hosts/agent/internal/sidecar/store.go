package sidecar

import (
	"errors"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"nekoq/hosts/api"
	"nekoq/services/datafile"
	"nekoq/services/errs"
)

// The ports lie above Linux's default ephemeral range, so that no outgoing connection takes one
// while the agent is down.
const (
	firstPort = 61000
	portCount = 65536 - firstPort
)

// savedRoute is what survives a restart of the agent.
type savedRoute struct {
	App     api.AppRef `json:"app"`
	Service string     `json:"service"`
	Port    int        `json:"port"`
	Token   *string    `json:"token,omitempty"` // nil before the first; empty while authentication is disabled
}

func (r savedRoute) key() routeKey { return routeKey{r.App, r.Service} }

type storeFile struct {
	Routes []savedRoute `json:"routes"`
}

// store keeps the ports and tokens of all routes in one file.
type store struct {
	path     string
	logger   *slog.Logger
	listenOn func(port int) (net.Listener, error) // tests replace it

	mu     sync.Mutex
	routes []savedRoute
}

func openStore(dir string, logger *slog.Logger) (*store, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}

	s := &store{path: filepath.Join(dir, "sidecar.json"), logger: logger, listenOn: listenLoopback}
	var file storeFile
	switch err := datafile.LoadJSON(s.path, &file); {
	case err == nil:
		s.routes = file.Routes
	case !errors.Is(err, fs.ErrNotExist):
		logger.Warn("cannot read the sidecar's ports; restart the apps that use it, because they get new ones", "file", s.path, "error", err)
	}
	return s, nil
}

// listen listens on the saved port of a route, or else on a free one, which it saves.
func (s *store) listen(key routeKey) (net.Listener, savedRoute, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	route := savedRoute{App: key.app, Service: key.service}
	if i := s.index(key); i >= 0 {
		route = s.routes[i]
		ln, err := s.listenOn(route.Port)
		if !errors.Is(err, syscall.EADDRINUSE) {
			return ln, route, err
		}
		s.logger.Warn("another program has taken a sidecar port; the app gets a new one when it restarts",
			"app", key.app.String(), "service", key.service, "port", route.Port)
	}

	ln, err := s.listenFree()
	if err != nil {
		return nil, route, err
	}
	route.Port = ln.Addr().(*net.TCPAddr).Port
	if err := s.put(route); err != nil {
		_ = ln.Close()
		return nil, route, err
	}
	return ln, route, nil
}

// listenFree skips the saved ports, whose routes may not be open yet.
func (s *store) listenFree() (net.Listener, error) {
	start := rand.IntN(portCount)
	for i := range portCount {
		port := firstPort + (start+i)%portCount
		if slices.ContainsFunc(s.routes, func(r savedRoute) bool { return r.Port == port }) {
			continue
		}
		if ln, err := s.listenOn(port); !errors.Is(err, syscall.EADDRINUSE) {
			return ln, err
		}
	}
	return nil, errs.New(errs.Exhausted,
		"the sidecar found no free port from %d to %d on 127.0.0.1; run fewer apps on this host, or shorten their uses",
		firstPort, firstPort+portCount-1)
}

func listenLoopback(port int) (net.Listener, error) {
	return net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port})
}

// setToken saves the token of an open route.
func (s *store) setToken(key routeKey, token string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	route := s.routes[s.index(key)]
	if route.Token != nil && *route.Token == token {
		return nil
	}
	route.Token = &token
	return s.put(route)
}

func (s *store) deleteFunc(del func(routeKey) bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	rest := s.without(del)
	if len(rest) == len(s.routes) {
		return nil
	}
	return s.save(rest)
}

func (s *store) index(key routeKey) int {
	return slices.IndexFunc(s.routes, func(r savedRoute) bool { return r.key() == key })
}

func (s *store) without(del func(routeKey) bool) []savedRoute {
	return slices.DeleteFunc(slices.Clone(s.routes), func(r savedRoute) bool { return del(r.key()) })
}

func (s *store) put(route savedRoute) error {
	return s.save(append(s.without(func(key routeKey) bool { return key == route.key() }), route))
}

func (s *store) save(routes []savedRoute) error {
	if err := datafile.SaveJSON(s.path, storeFile{routes}); err != nil {
		return err
	}
	s.routes = routes
	return nil
}

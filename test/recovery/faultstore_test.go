package recovery_test

import (
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync"
	"testing"
	"testing/iotest"
)

// faultyStore is a proxy in front of a bucket. It fails requests and breaks downloads at random, and has a quota.
type faultyStore struct {
	addr  string
	proxy *httputil.ReverseProxy

	mu       sync.Mutex
	random   *rand.Rand
	faults   int            // how many more requests may fail
	room     int            // how many more objects fit; negative without a quota
	injected map[string]int // by kind
}

func startFaultyStore(t *testing.T, target string, random *rand.Rand) *faultyStore {
	s := &faultyStore{random: random, room: -1, injected: map[string]int{}}
	s.proxy = httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: target})
	s.proxy.ModifyResponse = s.breakDownload
	s.proxy.FlushInterval = -1
	s.proxy.ErrorLog = log.New(io.Discard, "", 0)

	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	s.addr = server.Listener.Addr().String()
	return s
}

// set replaces the number of faults that are left, and the free room.
func (s *faultyStore) set(faults, room int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.faults = faults
	s.room = room
}

// inject reports whether a fault happens now, which one of n does.
func (s *faultyStore) inject(kind string, n int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.faults == 0 || s.random.IntN(n) != 0 {
		return false
	}
	s.faults--
	s.injected[kind]++
	return true
}

// takeRoom reports whether another object fits.
func (s *faultyStore) takeRoom() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.room == 0:
		s.injected["quota"]++
		return false
	case s.room > 0:
		s.room--
	}
	return true
}

func (s *faultyStore) count(kind string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.injected[kind]
}

func (s *faultyStore) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.Method == http.MethodPut && !s.takeRoom():
		reject(w, http.StatusInsufficientStorage, "QuotaExceeded")
	case s.inject("error", 8):
		reject(w, http.StatusServiceUnavailable, "SlowDown")
	case r.Method == http.MethodPut && s.inject("lost response", 8):
		s.proxy.ServeHTTP(httptest.NewRecorder(), r)
		reject(w, http.StatusInternalServerError, "InternalError")
	default:
		s.proxy.ServeHTTP(w, r)
	}
}

func reject(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	_, _ = fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%[1]s</Message></Error>", code)
}

// breakDownload ends the connection in the middle of an object.
func (s *faultyStore) breakDownload(response *http.Response) error {
	isDownload := response.Request.Method == http.MethodGet && response.Request.URL.RawQuery == ""
	if isDownload && response.StatusCode < http.StatusMultipleChoices && s.inject("broken download", 2) {
		half := io.LimitReader(response.Body, response.ContentLength/2)
		response.Body = struct {
			io.Reader
			io.Closer
		}{io.MultiReader(half, iotest.ErrReader(errors.New("broken"))), response.Body}
	}
	return nil
}

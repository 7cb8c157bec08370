// Package wait is how tests wait, on the real clock and in virtual time. Conditions run on the
// caller's goroutine, so they may fail the test. Test code only.
package wait

import (
	"context"
	"errors"
	"testing"
	"time"
)

// Timeout is a deadline that only a hang can miss, however busy the machine is.
const Timeout = 3 * time.Minute

var errFalse = errors.New("the condition is still false")

// For polls until holds returns true, and fails the test after Timeout.
func For(t testing.TB, what string, holds func() bool) {
	t.Helper()
	NoError(t, what, func() error {
		if holds() {
			return nil
		}
		return errFalse
	})
}

// NoError polls until check returns nil, and fails the test with the last error after Timeout.
func NoError(t testing.TB, what string, check func() error) {
	t.Helper()
	Within(t, Timeout, what, check)
}

// Within is NoError with another limit. A limit below Timeout asserts on elapsed time, so it belongs
// in virtual time.
func Within(t testing.TB, limit time.Duration, what string, check func() error) {
	t.Helper()
	for start := time.Now(); ; {
		waited := time.Since(start)
		err := check()
		if err == nil {
			return
		}
		if waited >= limit {
			t.Fatalf("waited %s for %q: %v", limit, what, err)
		}

		// A short wait ends promptly, and a long one costs few checks.
		pause := min(max(waited/16, time.Millisecond), 100*time.Millisecond)
		time.Sleep(min(pause, limit-time.Since(start)))
	}
}

// Receive returns the next value of a channel, and fails the test after Timeout.
func Receive[T any](t testing.TB, what string, from <-chan T) (value T) {
	t.Helper()
	select {
	case value = <-from:
	case <-time.After(Timeout):
		t.Fatalf("waited %s for %q", Timeout, what)
	}
	return value
}

// Context returns a context that ends with the test, or after Timeout.
func Context(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), Timeout)
	t.Cleanup(cancel)
	return ctx
}

// Package leaks fails the tests of a package that leave goroutines running. Test code only.
package leaks

import (
	"fmt"
	"os"
	"testing"
	"time"

	"go.uber.org/goleak"
)

// grace is how long goroutines may take to end after the last test. goleak alone allows under half a
// second, which a busy machine exceeds, and net/http too when it closes a connection with unread input.
const grace = 4 * time.Second

// Main is the body of a TestMain: it runs the tests, checks for leaks and exits.
func Main(m *testing.M, options ...goleak.Option) {
	if code := m.Run(); code != 0 {
		os.Exit(code)
	}

	// After its shutdown, nats-server still waits up to 30 s for the response of a stream's source.
	options = append(options, goleak.IgnoreTopFunction("github.com/nats-io/nats-server/v2/server.(*stream).trySetupSourceConsumer.func3"))
	for deadline := time.Now().Add(grace); ; {
		last := time.Now().After(deadline)
		err := goleak.Find(options...)
		if err == nil {
			os.Exit(0)
		}
		if last {
			fmt.Fprintln(os.Stderr, "the tests passed, but leaked goroutines:", err)
			os.Exit(1)
		}
	}
}

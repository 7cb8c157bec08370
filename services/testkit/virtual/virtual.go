// Package virtual runs a test in virtual time: in a testing/synctest bubble, with an in-memory network.
// The clock advances only when every goroutine of the test waits, so nothing is late on a busy machine.
// docs/contribute/testing.md has the rules. Test code only.
package virtual

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"nekoq/services/testkit/memnet"
)

// Start is the time at which every test begins. A bubble's own start, the year 2000, would precede the
// epochs of ID generators and the start of the process, from which deadlines are counted.
var Start = time.Date(2050, time.January, 3, 12, 0, 0, 0, time.UTC)

// grace is how long goroutines may take to end after the test's cleanup.
const grace = 10 * time.Minute

var networks sync.Map // of *memnet.Network, by the name of the test

// Test runs f in virtual time. It fails if f leaks a goroutine, and panics if the clock stops.
// As in any bubble, f cannot call t.Run or t.Parallel.
func Test(t *testing.T, f func(t *testing.T)) {
	t.Helper()
	defer serializeTimers()()
	dog := startWatchdog(t.Name(), watchdogInterval, func(report string) { panic(report) })
	defer dog.stop()
	defer networks.Delete(t.Name())
	defer func() {
		if r := recover(); r != nil {
			if !strings.HasPrefix(fmt.Sprint(r), "deadlock:") {
				panic(r)
			}
			t.Fatalf("%v\n\n%s", r, strings.Join(dog.goroutines(), "\n\n"))
		}
	}()

	synctest.Test(t, func(t *testing.T) {
		dog.watchThisBubble()
		time.Sleep(time.Until(Start))

		network := memnet.New()
		networks.Store(t.Name(), network)
		t.Cleanup(func() {
			network.Close()
			time.Sleep(grace)
		})
		f(t)
	})
}

// Run runs f as a subtest in virtual time.
func Run(t *testing.T, name string, f func(t *testing.T)) bool {
	t.Helper()
	return t.Run(name, func(t *testing.T) { Test(t, f) })
}

// Network returns the network of a test in virtual time, and nil for one on the real clock.
func Network(t testing.TB) *memnet.Network {
	value, _ := networks.Load(t.Name())
	network, _ := value.(*memnet.Network)
	return network
}

package virtual

import (
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// The clock has stopped if stalledSamples consecutive samples find the bubble blocked in the same places.
const (
	watchdogInterval = 10 * time.Second
	stalledSamples   = 4
)

// These match the first line of a stack trace: "goroutine 7 [sync.Mutex.Lock, synctest bubble 1]:".
var (
	bubbleName = regexp.MustCompile(`synctest bubble \d+\b`)
	blocked    = regexp.MustCompile(`\[(sync\.|semacquire|chan |select|IO wait)`)
	durable    = regexp.MustCompile(`\(durable\)`)
)

// watchdog reports a stopped clock, which would otherwise be a silent hang. The clock stops when a
// goroutine waits for a mutex, a socket or a channel from outside the bubble, and nothing else can run.
type watchdog struct {
	bubble atomic.Value // its name in stack traces
	done   chan struct{}
}

// startWatchdog must be called outside the bubble.
func startWatchdog(test string, interval time.Duration, stalled func(report string)) *watchdog {
	w := &watchdog{done: make(chan struct{})}
	go func() {
		var last []string
		for samples := 0; samples < stalledSamples; {
			select {
			case <-w.done:
				return
			case <-time.After(interval):
			}

			now := clockStoppers(w.goroutines())
			if len(now) == 0 || !slices.Equal(now, last) {
				samples = 0
			}
			last = now
			samples++
		}
		stalled(test + ": the virtual clock has stopped, because these goroutines are not durably blocked:\n\n" +
			strings.Join(last, "\n\n") + "\n\nAll goroutines of the test:\n\n" + strings.Join(w.goroutines(), "\n\n"))
	}()
	return w
}

func (w *watchdog) stop() { close(w.done) }

func (w *watchdog) watchThisBubble() { w.bubble.Store(string(bubbleName.Find(debug.Stack()))) }

// goroutines returns the stack traces of the bubble's goroutines.
func (w *watchdog) goroutines() []string {
	for size := 1 << 20; ; size *= 4 {
		dump := make([]byte, size)
		if n := runtime.Stack(dump, true /* all */); n < size {
			return slices.DeleteFunc(strings.Split(string(dump[:n]), "\n\n"), func(stack string) bool {
				return bubbleName.FindString(header(stack)) != w.bubble.Load()
			})
		}
	}
}

// clockStoppers returns the goroutines that are blocked, but not durably, or none if any goroutine can run.
func clockStoppers(stacks []string) (stoppers []string) {
	for _, stack := range stacks {
		switch {
		case durable.MatchString(header(stack)):
		case blocked.MatchString(header(stack)):
			stoppers = append(stoppers, stack)
		default:
			return nil
		}
	}
	return stoppers
}

func header(stack string) string {
	line, _, _ := strings.Cut(stack, "\n")
	return line
}

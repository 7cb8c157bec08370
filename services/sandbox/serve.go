package sandbox

import (
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	checkInterval = 5 * time.Millisecond
	// maxIdleBytes limits the memory that a worker keeps between calls, beyond its initial use.
	maxIdleBytes = 24 << 20
	// raceSlowdown extends the CPU time under the race detector.
	raceSlowdown = 5
)

var timerRestarted atomic.Bool

// RestartTimer gives the running call its whole CPU time again. A handler calls it between phases, of which
// there must be a bounded number.
func RestartTimer() { timerRestarted.Store(true) }

// server handles calls inside a worker process.
type server struct {
	handler             Handler
	requests, responses *os.File

	cpuTime             time.Duration
	baseBytes, maxBytes int64
}

// serve is the main function of a worker. It exits when the parent's pipes close, so it outlives a killed
// parent by at most one call.
func serve(handler Handler, cpuTime time.Duration) {
	// A service manager may signal all processes at once, while the parent still has work to finish.
	signal.Ignore(os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT)

	s := server{
		handler: handler, cpuTime: cpuTime, baseBytes: usedMemory(),
		requests: os.NewFile(requestsFD, "requests"), responses: os.NewFile(responsesFD, "responses"),
	}
	if err := s.setLimits(); err != nil {
		fmt.Fprintln(os.Stderr, "cannot limit memory:", err)
		os.Exit(1)
	}

	// The initializing goroutine is locked to its thread, which makes each switch to the collector slow.
	go func() {
		for err := writeFrame(s.responses, frameData, nil); err == nil && s.shrink(); {
			err = s.respond()
		}
		os.Exit(0)
	}()
	select {}
}

func (s *server) setLimits() (err error) {
	if s.maxBytes, err = strconv.ParseInt(os.Getenv(memoryVariable), 10, 64); err != nil {
		return err
	}
	debug.SetGCPercent(200)
	debug.SetMemoryLimit(s.baseBytes + s.maxBytes/3*2)
	debug.SetMaxStack(int(s.maxBytes / 2))

	// The race detector maps a multiple of the heap, so only the watchdog can limit its memory.
	if raceEnabled {
		s.cpuTime *= raceSlowdown
		return nil
	}
	return setKernelLimit(s.maxBytes)
}

func (s *server) respond() error {
	_, request, err := readFrame(s.requests)
	if err != nil {
		return err
	}

	var watchdog sync.WaitGroup
	done, deadline := make(chan struct{}), usedCPUTime()+s.cpuTime
	watchdog.Go(func() { s.watch(done, deadline) })
	runtime.Gosched() // the watchdog starts first
	response, err := s.handler(request)
	close(done)
	watchdog.Wait()

	if err != nil {
		return writeFrame(s.responses, frameError, fmt.Appendf(nil, "%.4000s", err.Error()))
	}
	return writeFrame(s.responses, frameData, response)
}

// watch is the watchdog: it exits the process if a call exceeds a limit. It counts CPU time, which a busy
// or paused machine does not use up.
func (s *server) watch(done <-chan struct{}, deadline time.Duration) {
	for ticks := time.Tick(checkInterval); ; {
		select {
		case <-done:
			return
		case <-ticks:
		}

		if usedMemory()-s.baseBytes > s.maxBytes {
			os.Exit(exitMemory)
		}
		used := usedCPUTime()
		if timerRestarted.Swap(false) {
			deadline = used + s.cpuTime
		} else if used > deadline {
			os.Exit(exitTime)
		}
	}
}

// shrink releases memory after a large call, and reports whether the worker is within maxIdleBytes. If
// not, the worker exits, so that the next caller does not pay for the handler's caches.
func (s *server) shrink() bool {
	if usedMemory()-s.baseBytes <= maxIdleBytes {
		return true
	}
	debug.FreeOSMemory()
	return usedMemory()-s.baseBytes <= maxIdleBytes
}

// usedMemory returns the bytes that the Go runtime has obtained from the OS and not released.
func usedMemory() int64 {
	samples := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(samples)
	return int64(samples[0].Value.Uint64() - samples[1].Value.Uint64())
}

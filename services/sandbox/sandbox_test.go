//go:build unix

package sandbox

import (
	"context"
	"errors"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
)

const briefTime = 100 * time.Millisecond

var (
	testFunc  = Register("test", time.Minute, act)
	briefFunc = Register("brief", briefTime, act)
	kept      [][]byte
)

// act does what the request says, and responds with the worker's process ID.
func act(request []byte) ([]byte, error) {
	switch string(request) {
	case "environment":
		return []byte(strings.Join(os.Environ(), " ")), nil
	case "error":
		return nil, errors.New("no")
	case "panic":
		panic("defect")
	case "spin":
		for {
			kept = nil
		}
	case "phases":
		for end := usedCPUTime() + 2*briefTime; usedCPUTime() < end; {
			RestartTimer()
		}
	case "sleep":
		time.Sleep(3 * briefTime)
	case "grow":
		for range 1000 {
			kept = append(kept, make([]byte, 1<<20))
			time.Sleep(100 * time.Microsecond)
		}
	case "allocate":
		kept = append(kept, make([]byte, 1<<30))
	case "cache":
		kept = append(kept, make([]byte, maxIdleBytes+8<<20))
	case "recurse":
		return act(request)
	case "killed":
		_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
	}
	return []byte(strconv.Itoa(os.Getpid())), nil
}

func workerID(t *testing.T, p *pool, request string) int {
	t.Helper()
	response, err := p.call(t.Context(), testFunc, []byte(request))
	require.NoError(t, err)
	pid, err := strconv.Atoi(string(response))
	require.NoError(t, err)
	return pid
}

func TestFailuresNameTheLimit(t *testing.T) {
	const tooLarge = "the program needed more than 64 MiB of memory"
	cases := map[string]string{"error": "no", "panic": "the program crashed: panic: defect", "grow": tooLarge, "recurse": tooLarge}
	if runtime.GOOS == "linux" && !raceEnabled {
		cases["allocate"] = tooLarge
	}

	p := newPool(0, 1)
	for request, want := range cases {
		_, err := p.call(t.Context(), testFunc, []byte(request))
		require.ErrorAs(t, err, new(*Failure), request)
		require.EqualError(t, err, want, request)
		workerID(t, p, "")
	}
}

func TestOnlyCPUTimeCounts(t *testing.T) {
	_, err := briefFunc.Call(t.Context(), []byte("sleep"))
	require.NoError(t, err)
	_, err = briefFunc.Call(t.Context(), []byte("phases"))
	require.NoError(t, err)
	_, err = briefFunc.Call(t.Context(), []byte("spin"))
	require.EqualError(t, err, "the program ran for more than 100ms")
}

func TestTryCallLimitsOnlyTheWait(t *testing.T) {
	// On a busy machine the limit can pass before the call reaches the gate.
	err := ErrBusy
	for attempt := 0; attempt < 10 && errors.Is(err, ErrBusy); attempt++ {
		_, err = testFunc.TryCall(t.Context(), briefTime, []byte("sleep"))
	}
	require.NoError(t, err)

	gate := sharedPool().gate
	for i := range gate.slots {
		leave, err := gate.Enter(WithOwner(t.Context(), strconv.Itoa(i)))
		require.NoError(t, err)
		defer leave()
	}
	_, err = testFunc.TryCall(t.Context(), time.Millisecond, nil)
	require.ErrorIs(t, err, ErrBusy)
}

func TestExternalErrorsAreNotFailures(t *testing.T) {
	_, err := testFunc.Call(t.Context(), []byte("killed"))
	require.True(t, errs.Has(err, errs.Unavailable), err)

	ctx, cancel := context.WithTimeout(t.Context(), briefTime)
	defer cancel()
	_, err = testFunc.Call(ctx, []byte("spin"))
	require.ErrorIs(t, err, context.DeadlineExceeded)
}

func TestWorkerInheritsNoSecrets(t *testing.T) {
	t.Setenv("NEKOQ_TOKEN", "confidential")
	response, err := newPool(0, 1).call(t.Context(), testFunc, []byte("environment"))
	require.NoError(t, err)
	require.NotContains(t, string(response), "confidential")
}

func TestWorkersAreReusedReplacedAndEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(0, 1)
		first := workerID(t, p, "")
		require.NoError(t, errors.Join(syscall.Kill(first, syscall.SIGTERM), syscall.Kill(first, syscall.SIGINT)))
		require.Equal(t, first, workerID(t, p, ""))

		require.NoError(t, syscall.Kill(first, syscall.SIGKILL))
		second := workerID(t, p, "cache")
		third := workerID(t, p, "")
		require.NotEqual(t, second, third, "a worker that keeps much memory retires")

		time.Sleep(3 * idleTimeout)
		require.ErrorIs(t, syscall.Kill(third, 0), syscall.ESRCH)
	})
}

func TestWorkerExitsWithoutItsParent(t *testing.T) {
	p := newPool(0, 1)
	workerID(t, p, "")
	w := p.take(testFunc)
	closeAll(w.requests, w.responses, w.stderr) // as the kernel does for a killed process
	require.NoError(t, w.cmd.Wait())
}

func TestBubblesShareThePool(t *testing.T) {
	for i := range 2 {
		t.Run(strconv.Itoa(i), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var calls sync.WaitGroup
				for range 100 {
					calls.Go(func() {
						_, err := testFunc.Call(t.Context(), nil)
						assert.NoError(t, err)
					})
				}
				calls.Wait()
			})
		})
	}
}

func TestWorkersFitIntoAThirdOfTheLimit(t *testing.T) {
	for limit := int64(384 << 20); limit < 1<<40; limit += limit / 3 {
		p := newPool(limit, 64)
		require.LessOrEqual(t, int64(p.gate.slots)*p.workerBytes, limit/3)
	}
}

package virtual

import (
	"os"
	"os/exec"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOnlyAVirtualTestHasANetwork(t *testing.T) {
	Test(t, func(t *testing.T) {
		require.True(t, Start.Equal(time.Now()))
		require.NotNil(t, Network(t))
	})
	require.Nil(t, Network(t))
}

func TestWatchdogNamesWhatStopsTheClock(t *testing.T) {
	var mu sync.Mutex
	var report string
	mu.Lock()
	dog := startWatchdog(t.Name(), time.Millisecond, func(text string) {
		report = text
		mu.Unlock()
	})
	defer dog.stop()

	synctest.Test(t, func(t *testing.T) {
		dog.watchThisBubble()
		mu.Lock()
		defer mu.Unlock()
		require.Regexp(t, `not durably blocked:\s+goroutine \d+ \[sync.Mutex.Lock`, report)
	})
}

func TestWatchdogIgnoresABubbleThatCanRun(t *testing.T) {
	locked := "goroutine 7 [sync.Mutex.Lock, synctest bubble 1]:"
	for _, state := range []string{"runnable", "syscall", "GC assist wait"} {
		require.Empty(t, clockStoppers([]string{locked, "goroutine 8 [" + state + ", synctest bubble 1]:"}), state)
	}
}

func TestLeakFailsTheTest(t *testing.T) {
	if os.Getenv("VIRTUAL_TEST_LEAK") != "" {
		Test(t, func(*testing.T) { go leak() })
		return
	}

	t.Setenv("VIRTUAL_TEST_LEAK", "1")
	out, err := exec.CommandContext(t.Context(), os.Args[0], "-test.run", t.Name()).CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), "virtual.leak()")
}

func leak() { <-make(chan int) }

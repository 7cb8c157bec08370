package binary_test

import (
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// initLine matches what GODEBUG=inittrace=1 prints for a package: its path, and the bytes that it has allocated.
var initLine = regexp.MustCompile(`(?m)^init (\S+) @.* (\d+) bytes`)

// Every command of the CLI waits for all package initializers. Their allocations stand for their time, which varies.
func TestInitializersAreCheap(t *testing.T) {
	t.Parallel()
	const (
		gcDelay     = "nekoq/cmd/nekoq/internal/gcdelay"
		maxOwnBytes = 1750 << 10
		heapGoal    = 4 << 20 // of a Go program at its start
	)

	cmd := exec.CommandContext(t.Context(), bin, "kv", "--help")
	cmd.Env = append(os.Environ(), "GODEBUG=inittrace=1")
	trace, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", trace)

	own, total, beforeDelay := 0, 0, -1
	for _, match := range initLine.FindAllStringSubmatch(string(trace), -1) {
		path := match[1]
		allocated, err := strconv.Atoi(match[2])
		require.NoError(t, err)

		switch {
		case path == gcDelay:
			beforeDelay = total
		case strings.HasPrefix(path, "nekoq/"):
			own += allocated
		}
		total += allocated
	}

	assert.Less(t, own, maxOwnBytes, "find the package with GODEBUG=inittrace=1, and use sync.OnceValue or internal/lazyregexp")
	require.NotEqual(t, -1, beforeDelay, "gcdelay is not initialized")
	assert.Less(t, beforeDelay, heapGoal*2/3, "gcdelay comes too late to prevent collections")
}

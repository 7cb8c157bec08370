package client

import (
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLongFrameLosesTheStartOfItsPath(t *testing.T) {
	long := strings.Repeat("é", maxStackBytes)

	line := formatFrame(shortenFrame(runtime.Frame{Function: "shop.ship", File: long + "/ship.go", Line: 17}))
	require.Regexp(t, `^shop\.ship \(é+/ship\.go:17\)$`, line)
	require.LessOrEqual(t, len(line), maxStackBytes)

	line = formatFrame(shortenFrame(runtime.Frame{Function: long, File: "ship.go", Line: 17}))
	require.LessOrEqual(t, len(line), maxStackBytes)
}

package broker

import (
	"bufio"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLeafSurvivesMalformedHeaders(t *testing.T) {
	m, _, err := readMessage(bufio.NewReader(strings.NewReader("bad\r\n\r\nbody\r\n")), true, []string{"orders", "7", "11"})
	require.NoError(t, err)
	require.Empty(t, m.Header)
	require.Equal(t, "body", string(m.Data))
}

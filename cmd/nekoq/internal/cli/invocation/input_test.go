package invocation

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestReadPasswordConsumesOneLine(t *testing.T) {
	var s State
	s.Stdin = strings.NewReader("first\r\nsecond")
	for _, want := range []string{"first", "second"} {
		got, err := s.ReadPassword("password")
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
}

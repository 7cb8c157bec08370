package rabbitpolicy

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPatterns(t *testing.T) {
	name := "amq." + strings.Repeat("a", 200) + "!"
	for pattern, want := range map[string]bool{"": true, `q\.a`: true, `^(?!amq\.)`: false, `(?<!\.dead)$`: true, `(a)\1`: true, `(a+)+$`: false} {
		matches, err := Lazy(pattern)(name)
		require.NoError(t, err, pattern)
		require.Equal(t, want, matches, pattern)
	}

	_, err := Lazy(`(?=a)(a+)+$`)(name)
	require.ErrorContains(t, err, "timeout")
}

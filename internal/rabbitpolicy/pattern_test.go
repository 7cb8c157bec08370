package rabbitpolicy

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPatterns(t *testing.T) {
	name := "amq." + strings.Repeat("a", 200) + "!"
	for pattern, want := range map[string]bool{"": true, `q\.a`: true, `^(?!amq\.)`: false, `(?<!\.dead)$`: true, `(a)\1`: true, `(a+)+$`: false} {
		matches, err := Match(pattern, name)
		require.NoError(t, err, pattern)
		require.Equal(t, want, matches, pattern)
	}

	_, err := Match(`(?=a)(a+)+$`, name)
	require.ErrorContains(t, err, "timeout")
}

func TestFewLargePatternsStayCompiled(t *testing.T) {
	for i := range 30 {
		matches, err := Match(fmt.Sprintf(`^\pL{400}%d$`, i), strings.Repeat("a", 400)+"7")
		require.NoError(t, err)
		require.Equal(t, i == 7, matches)
	}
	require.Less(t, len(compiled.patterns), 15)
}

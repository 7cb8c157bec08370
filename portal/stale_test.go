package portal_test

import (
	"encoding/json"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Without a leader, pages fall back to stale reads. They do so only for operations that have the
// parameter stale, because the others would reject it.
func TestStalePaths(t *testing.T) {
	source, err := os.ReadFile("ui/server.js")
	require.NoError(t, err)
	parts := regexp.MustCompile(`hasStale = new RegExp\('(.*)' \+\s*'(.*)'\)`).FindStringSubmatch(string(source))
	require.Len(t, parts, 3)
	hasStale := regexp.MustCompile(parts[1] + parts[2])

	document, err := os.ReadFile("../docs/openapi.json")
	require.NoError(t, err)
	var api struct {
		Paths map[string]map[string]struct{ Parameters []struct{ Name string } }
	}
	require.NoError(t, json.Unmarshal(document, &api))

	found := 0
	for path, methods := range api.Paths {
		get, ok := methods["get"]
		if !ok || !hasStale.MatchString(strings.NewReplacer("{", "", "}", "").Replace(path)) {
			continue
		}
		found++
		var names []string
		for _, p := range get.Parameters {
			names = append(names, p.Name)
		}
		require.Contains(t, names, "stale", path)
	}
	require.Greater(t, found, 20)
}

package binary_test

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/state"
	"nekoq/test/release"
)

// breaksScript lists the requests whose results differ from those of the release on purpose. Its steps have
// these options too, and all other steps must behave alike in both builds:
//
//	changelog TEXT  the entry of CHANGELOG.md that tells users what to do
//	breaks TEXT     the release accepts the request, and the current build fails with the text
//	was TEXT        only the response of the release contains the text
//	now TEXT        only the response of the current build contains the text
const breaksScript = "testdata/release/breaks.txt"

func TestListedBreaksOfTheRelease(t *testing.T) {
	t.Parallel()
	steps := readScript(t, breaksScript, "changelog", "breaks", "was", "now")
	changelog := readFile(t, "../../CHANGELOG.md")
	for _, step := range steps {
		differs := len(step.options["breaks"])+len(step.options["was"])+len(step.options["now"]) > 0
		require.Equal(t, differs, step.options["changelog"] != nil, "a break, and only a break, names its entry: %s", step.request)
		for _, entry := range step.options["changelog"] {
			require.True(t, strings.Contains(changelog, entry), "CHANGELOG.md lacks the entry %q", entry)
		}
	}

	t.Run("release", func(t *testing.T) {
		t.Parallel()
		c, s := startRelease(t, release.Commit, 0)
		s.runSteps(t, c.Nodes[0], breaksScript, withMeanings(steps, map[string]string{"was": "want", "now": "not"}))
	})
	t.Run("current", func(t *testing.T) {
		t.Parallel()
		c, s := startRelease(t, release.Commit, 0)
		c.upgrade(c.Nodes[0])
		c.awaitClusterVersion(state.MaxClusterVersion)
		s.cli = bin
		s.runSteps(t, c.Nodes[0], breaksScript, withMeanings(steps, map[string]string{"was": "not", "now": "want", "breaks": "fails"}))
	})
}

// withMeanings returns copies of the steps, in which some options have the effect of others.
func withMeanings(steps []step, meanings map[string]string) (copies []step) {
	for _, original := range steps {
		options := maps.Clone(original.options)
		for option, meaning := range meanings {
			options[meaning] = slices.Concat(options[meaning], options[option])
		}
		copies = append(copies, step{original.request, options})
	}
	return copies
}

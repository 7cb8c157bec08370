package manual

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/slow"
	"nekoq/test/release"
)

// upgradeSteps lists what a reader of the last release's manual must change, as CHANGELOG.md tells them to.
// Any other example that fails is a break that nobody has decided on.
var upgradeSteps = []struct{ page, from, to, changelog string }{
	{
		page:      "reference/messaging.md",
		from:      "$ nekoq mq topics create depot-events\n",
		to:        "$ nekoq mq topics create depot-events\n$ nekoq mq queues create depot-log && nekoq mq bind depot-events depot-log\n",
		changelog: "a new topic that has never had a binding",
	},
}

func TestExamplesOfTheRelease(t *testing.T) {
	slow.Test(t, "needs the built binary, the git history, and the programs of TestExamples")
	t.Parallel()
	testExamples(t, readReleasedManual(t), false /* together */)
}

// readReleasedManual returns the pages of the last release, after the upgradeSteps.
func readReleasedManual(t *testing.T) (pages []page) {
	docs := t.TempDir()
	require.NoError(t, release.Extract(t.Context(), root, release.Commit+":docs", docs))
	names, err := fs.Glob(os.DirFS(docs), "*/*.md")
	require.NoError(t, err)

	texts := map[string]string{}
	for _, name := range names {
		text, err := os.ReadFile(filepath.Join(docs, name))
		require.NoError(t, err)
		texts[name] = string(text)
	}

	changelog, err := os.ReadFile(filepath.Join(root, "CHANGELOG.md"))
	require.NoError(t, err)
	for _, step := range upgradeSteps {
		require.True(t, strings.Contains(string(changelog), step.changelog), "CHANGELOG.md lacks the entry %q", step.changelog)
		require.True(t, strings.Contains(texts[step.page], step.from), "%s lacks %q", step.page, step.from)
		texts[step.page] = strings.Replace(texts[step.page], step.from, step.to, 1)
	}

	for _, name := range names {
		pages = append(pages, parsePage("docs/"+name, texts[name]))
	}
	return pages
}

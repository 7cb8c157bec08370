package release_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/test/release"
)

// The top directories of the release's files and of this tree.
var oldTree, thisTree string

func TestMain(m *testing.M) {
	if err := runWithTrees(m); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func runWithTrees(m *testing.M) (err error) {
	ctx := context.Background()
	if thisTree, err = release.Root(ctx); err != nil {
		return err
	}
	if oldTree, err = os.MkdirTemp("", "nekoq-release-"); err != nil {
		return err
	}
	defer os.RemoveAll(oldTree)

	if err := release.Extract(ctx, thisTree, release.Commit, oldTree); err != nil {
		return err
	}
	m.Run()
	return nil
}

func readFile(t *testing.T, tree, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(tree, name))
	require.NoError(t, err)
	return string(text)
}

// readBoth returns a file of the release and of this tree.
func readBoth(t *testing.T, name string) (old, now string) {
	t.Helper()
	return readFile(t, oldTree, name), readFile(t, thisTree, name)
}

// missing returns the items of old that now lacks.
func missing(old, now []string) []string {
	return slices.DeleteFunc(slices.Clone(old), func(item string) bool { return slices.Contains(now, item) })
}

func requireNone(t *testing.T, broken []string) {
	t.Helper()
	if len(broken) > 0 {
		slices.Sort(broken)
		t.Fatalf("not compatible with release %.7s (docs/reference/compatibility.md):\n%s", release.Commit, strings.Join(broken, "\n"))
	}
}

// edit replaces text in a sample. want is part of what the check must report; empty for a compatible edit.
type edit struct{ from, to, want string }

// checkEdits shows that a check finds each breaking edit of a sample, and accepts the others.
func checkEdits(t *testing.T, sample string, check func(t *testing.T, old, now string) []string, edits []edit) {
	t.Helper()
	for _, e := range edits {
		require.Contains(t, sample, e.from)
		broken := check(t, sample, strings.Replace(sample, e.from, e.to, 1))
		if e.want == "" {
			require.Empty(t, broken, "%+v", e)
		} else {
			require.Contains(t, strings.Join(broken, "\n"), e.want, "%+v", e)
		}
	}
}

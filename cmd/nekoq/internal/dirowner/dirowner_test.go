package dirowner

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Become changes the user of the whole process, so test/install covers it with the built binary.
func TestOfPrefersARegularFileToTheDirectory(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "file"), nil, 0o600))
	require.NoError(t, os.Symlink("file", filepath.Join(dir, "link")))

	owner, found := Of(dir, "missing", "link", "file")
	assert.True(t, found)
	assert.Equal(t, filepath.Join(dir, "file"), owner.Path)
	assert.Equal(t, os.Geteuid(), owner.UID)

	owner, found = Of(dir, "missing", "link")
	assert.True(t, found)
	assert.Equal(t, dir, owner.Path)

	_, found = Of(filepath.Join(dir, "missing"))
	assert.False(t, found)
}

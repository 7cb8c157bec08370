package manual

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPipelinesGuideShowsItsExample(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(root, "docs/build/pipelines.md"))
	require.NoError(t, err)
	example, err := os.ReadFile(filepath.Join(root, "examples/pipelines/orders.yaml"))
	require.NoError(t, err)

	_, withoutComment, _ := strings.Cut(string(example), "\n")
	require.Contains(t, string(page), "```yaml\n"+withoutComment+"```")
}

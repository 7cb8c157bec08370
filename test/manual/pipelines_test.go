package manual

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/pipelinestest"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/slow"
)

// pipelinesPage runs outside the namespaces of TestExamples, in which every user may be root. PostgreSQL
// does not run as root.
const pipelinesPage = "docs/pipelines.md"

func TestPipelinesGuide(t *testing.T) {
	slow.Test(t, "needs the built binary and PostgreSQL")
	t.Parallel()
	commands, err := readPage(t, pipelinesPage).commands()
	require.NoError(t, err)

	postgres, err := pipelinestest.StartPostgres(pipelinestest.PostgresOptions{})
	require.NoError(t, err)
	t.Cleanup(postgres.Stop)

	binDir := installBinary(t)
	nodes, err := process.NewNekoq(process.Options{Bin: filepath.Join(binDir, "nekoq"), Dir: t.TempDir()})
	require.NoError(t, err)
	server := nodes[0]
	require.NoError(t, server.Start())
	t.Cleanup(server.Stop)
	server.WaitReady(t)

	sh := startShell(t, binDir+":"+postgres.Bin)
	_, err = sh.run(fmt.Sprintf("export NEKOQ_ENDPOINTS=%q DATABASE_URL=%q", server.Native, postgres.Database(t)))
	require.NoError(t, err)
	runCommands(t, sh, pipelinesPage, commands)
}

func TestPipelinesGuideShowsItsExample(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(root, pipelinesPage))
	require.NoError(t, err)
	example, err := os.ReadFile(filepath.Join(root, "examples/pipelines/orders.yaml"))
	require.NoError(t, err)

	_, withoutComment, _ := strings.Cut(string(example), "\n")
	require.Contains(t, string(page), "```yaml\n"+withoutComment+"```")
}

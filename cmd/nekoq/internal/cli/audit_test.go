package cli

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/cmd/nekoq/internal/cli/exit"
)

// One command prints one readable line that names the user who deleted a key.
func TestAuditShowsWhoDeletedAKey(t *testing.T) {
	s := newShell(t)
	for _, line := range []string{"kv put app/db one", "kv put app/db two", "kv delete app/db", "kv put app/db three"} {
		s.has(line)
	}
	out, code := s.run("audit --key app/db --action delete")
	require.Zero(t, code, out)
	require.Regexp(t, regexp.MustCompile(`^2\S+Z  anonymous deleted key app/db over native  key revision \d+, store revision \d+\n$`), out)
	s.has("audit --key app/db --limit 3", "changed key app/db", "...")
	s.has("audit --name key/app/db --action deleted", "deleted key app/db")
	s.has("audit --action del", `no entry has the action "del"`, "create, delete")
	s.has("audit --key other", "no matching entries since")
	s.has("audit --who anonymous --kind key --prefix app/ --since 1h --refused=false", "anonymous created key app/db")
	out, code = s.run("audit --key a --name b")
	require.Equal(t, exit.Usage, code, out)

	// The chain holds, also by the head of before.
	out, code = s.run("audit verify")
	require.Zero(t, code, out)
	require.Contains(t, out, "intact: ")
	fields := strings.Fields(out)
	s.has("kv put more x")
	s.has("audit verify --head "+fields[len(fields)-1], "intact: ")
	out, code = s.run("audit verify --head 1-" + strings.Repeat("00", 32))
	require.Equal(t, exit.Conflict, code, out)
	require.Contains(t, out, "BROKEN at entry 1")

	out, code = s.run("audit export --kind key --after 1")
	require.Zero(t, code, out)
	require.Equal(t, 4, strings.Count(out, `"kind":"key"`), out)
}

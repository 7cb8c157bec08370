package manifestfile

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAllCheckoutsOfARepositoryHaveOneName(t *testing.T) {
	for url, want := range map[string]string{
		"https://example.com/Shop/billing":                 "shop/billing",
		"https://ci:a-token@example.com/shop/billing.git/": "shop/billing",
		"git@example.com:shop/billing.git":                 "shop/billing",
		"ssh://git@example.com:22/group/shop/billing.git":  "shop/billing",
		"https://example.com/billing?token=a-token":        "",
		"/srv/mirrors/1234":                                "",
	} {
		dir := t.TempDir()
		config := "[remote \"fork\"]\n\turl = https://example.com/other/fork\n[remote \"origin\"]\n\tfetch = +refs/*\n\turl = " + url + "\n"
		require.NoError(t, os.Mkdir(filepath.Join(dir, ".git"), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(dir, ".git", "config"), []byte(config), 0o600))
		require.Equal(t, want, repositoryOf(filepath.Join(dir, "deploy", "nekoq.yaml")), url)
	}
}

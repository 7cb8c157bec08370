package configs

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/backup/inherited"
)

func TestARestoredNodeCompactsAsItsOriginalUnlessItIsToldOtherwise(t *testing.T) {
	original := Default()
	original.Warehouse.CompactMode = "periodic"
	original.Warehouse.CompactRetention = time.Hour
	dir := t.TempDir()
	require.NoError(t, inherited.Save(dir, append(original.InheritedSettings(), "insecure=true")))

	l, err := Load(Source{Set: []string{"node.data_dir=" + dir}})
	require.NoError(t, err)
	require.Equal(t, original.Warehouse, l.Warehouse)
	require.False(t, l.Insecure, "a backup passes on no other setting")

	var saved strings.Builder
	require.NoError(t, l.PrintSet(&saved))
	require.Contains(t, saved.String(), `compact_mode = "periodic"`)

	l, err = Load(Source{Set: []string{"node.data_dir=" + dir, "warehouse.compact_mode=off"}})
	require.NoError(t, err)
	require.Equal(t, "off", l.Warehouse.CompactMode)
}

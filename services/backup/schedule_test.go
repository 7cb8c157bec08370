package backup

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/backup/api"
)

func TestTheNewestCopyOfEachStreamIsKept(t *testing.T) {
	orders := []api.Stream{{Name: "ORDERS"}}
	files := map[string]*api.File{
		"without orders": {Manifest: api.Manifest{LeftOut: []string{"ORDERS"}}},
		"unreadable":     {Error: "truncated"},
		"newest copy":    {Manifest: api.Manifest{Streams: orders, LeftOutPackages: []string{"cafe"}}},
		"older copy":     {Manifest: api.Manifest{Streams: orders, LeftOutPackages: []string{"cafe"}}},
		"complete":       {},
		"older complete": {},
	}
	names := []string{"without orders", "unreadable", "newest copy", "older copy", "complete", "older complete"}
	var list []backupFile
	for _, name := range names {
		list = append(list, backupFile{name: name})
	}

	keep := filesToKeep(list, func(name string) *api.File { return files[name] })
	for _, name := range names {
		require.Equal(t, name == "newest copy" || name == "complete", keep[name], name)
	}
}

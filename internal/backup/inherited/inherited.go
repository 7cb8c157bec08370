// Package inherited keeps the settings that a restored data directory takes over from its original.
package inherited

import (
	"os"
	"path/filepath"
	"strings"

	"nekoq/services/datafile"
)

// fileName has a line KEY=VALUE for each setting. It is apart from nekoq.toml, which belongs to the operator.
const fileName = "restored.settings"

// Save stores KEY=VALUE settings in a data directory. Without any, it stores nothing.
func Save(dataDir string, settings []string) error {
	if len(settings) == 0 {
		return nil
	}
	return datafile.Replace(filepath.Join(dataDir, fileName), []byte(strings.Join(settings, "\n")+"\n"))
}

// Read returns what Save has stored. A directory that cannot be read has none; a node fails to start there anyway.
func Read(dataDir string) []string {
	if dataDir == "" {
		return nil
	}
	text, _ := os.ReadFile(filepath.Join(dataDir, fileName))
	return strings.Fields(string(text))
}

// Remove deletes the settings, once the node's own file has them.
func Remove(dataDir string) {
	_ = os.Remove(filepath.Join(dataDir, fileName)) // most directories have none
}

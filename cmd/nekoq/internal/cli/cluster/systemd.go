package cluster

import (
	"os"
	"path/filepath"
)

// These match deploy/systemd/nekoq.service.
const (
	systemdDataDir = "/var/lib/nekoq"
	systemdStart   = "sudo systemctl enable --now nekoq"
)

// usesSystemd reports whether the unit is installed and serves this data directory.
func usesSystemd(dataDir string) bool {
	dir, _ := filepath.Abs(dataDir)
	return dir == systemdDataDir && (exists("/usr/lib/systemd/system/nekoq.service") || exists("/etc/systemd/system/nekoq.service"))
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

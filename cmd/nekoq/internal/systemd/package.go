package systemd

import (
	"os"
	"path/filepath"
)

// These match deploy/systemd/nekoq.service.
const (
	DataDir         = "/var/lib/nekoq"
	EnvironmentFile = "/etc/nekoq/nekoq.env"
	StartCommand    = "sudo systemctl enable --now nekoq"
)

// IsInstalled reports whether this machine has the server's unit.
func IsInstalled() bool {
	return exists("/usr/lib/systemd/system/nekoq.service") || exists("/etc/systemd/system/nekoq.service")
}

// Serves reports whether the unit is installed, and dir is its data directory.
func Serves(dir string) bool {
	absolute, _ := filepath.Abs(dir)
	return IsInstalled() && (absolute == DataDir || isSameFile(dir, DataDir))
}

func isSameFile(a, b string) bool {
	first, err := os.Stat(a)
	if err != nil {
		return false
	}
	second, err := os.Stat(b)
	return err == nil && os.SameFile(first, second)
}

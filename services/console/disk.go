package console

import "nekoq/services/auth"

// DiskUser is a queue or topic that the disk warning may name to its readers.
type DiskUser struct {
	Resource auth.Resource
	Bytes    int64
}

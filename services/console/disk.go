package console

import "nekoq/services/auth"

// DiskUser is something that takes space on a node's disk.
type DiskUser struct {
	Kind  string // a value of DiskItem.Kind in services/peer/api
	Bytes int64

	// Name is shown only to callers who may do Action on Resource. It is empty for all data of a kind.
	Name     string
	Action   auth.Action
	Resource auth.Resource
}

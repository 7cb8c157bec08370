package server

import (
	"context"
	"path/filepath"

	"nekoq/hosts"
	"nekoq/mq"
	"nekoq/mq/broker"
	"nekoq/services/console"
	"nekoq/services/disk"
	"nekoq/services/peer/api"
	"nekoq/services/replica/raftnode"
	"nekoq/traces"
	"nekoq/warehouse"
)

// diskUsers returns everything that takes space on the disk of the data directory. It reads the size of every file
// there, so it runs only when somebody asks.
func (n *node) diskUsers(ctx context.Context) (users []console.DiskUser) {
	if service := instance[*mq.Service](n); service != nil {
		users = append(users, service.DiskUsers(ctx)...)
	}
	if nats := instance[*broker.Door](n); nats != nil {
		users = append(users, nats.DiskUsers()...)
	}

	add := func(kind string, bytes int64) { users = append(users, console.DiskUser{Kind: kind, Bytes: bytes}) }
	if store := instance[*warehouse.Service](n); store != nil {
		add(api.DiskKeys, store.Sizes().Used)
	}
	file := n.machine.FileUsage()
	add(api.DiskFreePages, max(disk.Allocated(file.Path)-file.InUse, 0))

	// The files of a service that is switched off still take space.
	dir := n.dir.Path
	add(api.DiskTraces, disk.TreeBytes(traces.Dir(dir), dir))
	add(api.DiskPackages, disk.TreeBytes(hosts.PackagesDir(dir), dir))
	add(api.DiskRaftLog, disk.TreeBytes(filepath.Join(dir, raftnode.FolderName), dir))

	var listed int64
	for _, user := range users {
		listed += user.Bytes
	}
	own := disk.TreeBytes(dir, dir)
	add(api.DiskOther, max(own-listed, 0))
	add(api.DiskOutside, max(disk.Used(dir)-own, 0))
	return users
}

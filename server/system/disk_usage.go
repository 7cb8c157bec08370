package system

import (
	"cmp"
	"context"
	"slices"
	"time"

	"nekoq/services/auth"
	"nekoq/services/clock"
	"nekoq/services/console"
	"nekoq/services/disk"
	"nekoq/services/errs"
	"nekoq/services/peer/api"
)

const (
	maxNamedDiskItems = 100
	// diskPauseFactor bounds the cost of callers that poll: a measurement that took 1 s is used for 10 s.
	diskPauseFactor = 10
)

// DiskUsage lists what uses this node's disk.
func (s *Service) DiskUsage(ctx context.Context, _ *api.NodeRequest) (*api.DiskUsage, error) {
	free, total, err := disk.Space(s.DataDir)
	if err != nil {
		return nil, errs.DataFile("the data directory "+s.DataDir, err, "")
	}
	return &api.DiskUsage{Node: s.NodeID, TotalBytes: total, FreeBytes: free, Items: s.diskItems(ctx)}, nil
}

// diskItems returns what uses the disk, largest first. What the caller may not see still counts, without its name.
func (s *Service) diskItems(ctx context.Context) []api.DiskItem {
	items := []api.DiskItem{}
	if s.DiskUsers == nil {
		return items
	}

	maySee := func(user *console.DiskUser) bool {
		return auth.May(auth.Unconfirmed(ctx), s.Auth, []auth.Demand{{Action: user.Action, Resource: user.Resource}})
	}
	unnamed := map[string]int64{} // by kind
	for _, user := range s.diskUsers.get(ctx, s.DiskUsers) {
		switch {
		case user.Bytes == 0:
		case user.Name != "" && len(items) < maxNamedDiskItems && maySee(&user):
			items = append(items, api.DiskItem{Kind: user.Kind, Name: user.Name, Bytes: user.Bytes})
		default:
			unnamed[user.Kind] += user.Bytes
		}
	}

	for kind, bytes := range unnamed {
		items = append(items, api.DiskItem{Kind: kind, Bytes: bytes})
	}
	slices.SortFunc(items, func(a, b api.DiskItem) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name))
	})
	return items
}

// diskUserCache holds the last measurement of the disk, which is the same for all callers.
type diskUserCache struct {
	mu      clock.Mutex
	users   []console.DiskUser
	expires time.Time
}

// get returns the users, largest first. The caller must not modify them.
func (c *diskUserCache) get(ctx context.Context, measure func(context.Context) []console.DiskUser) []console.DiskUser {
	c.mu.Lock()
	defer c.mu.Unlock()

	began := time.Now()
	if began.Before(c.expires) {
		return c.users
	}

	c.users = measure(context.WithoutCancel(ctx)) // other callers would get an incomplete list
	slices.SortFunc(c.users, func(a, b console.DiskUser) int { return cmp.Compare(b.Bytes, a.Bytes) })
	c.expires = began.Add(diskPauseFactor * time.Since(began))
	return c.users
}

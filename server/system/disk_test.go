package system

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/auth"
	"nekoq/services/console"
	"nekoq/services/errs"
	"nekoq/services/peer/api"
)

// hidesPayroll lets callers see everything but one name.
type hidesPayroll struct{}

func (hidesPayroll) Allow(_ context.Context, _ auth.Principal, _ auth.Action, r auth.Resource) error {
	if r.Name == "payroll" {
		return errs.New(errs.Forbidden, "no")
	}
	return nil
}

func itemsOf(t *testing.T, users ...console.DiskUser) []api.DiskItem {
	s := New(Deps{Auth: hidesPayroll{}, DiskUsers: func(context.Context) []console.DiskUser { return users }})
	return s.diskItems(t.Context())
}

func namedUser(kind, name string, mebibytes int64) console.DiskUser {
	return console.DiskUser{Kind: kind, Name: name, Bytes: mebibytes << 20, Resource: auth.Resource{Name: name}}
}

func TestDiskWarningBlamesNoSmallQueueForAHiddenLog(t *testing.T) {
	items := itemsOf(t,
		namedUser(api.DiskQueue, "invoices", 3), namedUser(api.DiskEventLog, "payroll", 667), namedUser(api.DiskStream, "ORDERS", 100),
		console.DiskUser{Kind: api.DiskOutside, Bytes: 50 << 30}, console.DiskUser{Kind: api.DiskTraces},
	)
	require.Len(t, items, 4)
	require.Equal(t, "files outside NekoQ (50 GiB), other event logs (667 MiB), stream ORDERS (100 MiB)", describeLargest(items))
}

func TestDiskUsageAddsUpTheSmallest(t *testing.T) {
	var users []console.DiskUser
	for size := range int64(maxNamedDiskItems + 2) {
		users = append(users, namedUser(api.DiskQueue, fmt.Sprint("q", size+1), size+1))
	}

	items := itemsOf(t, users...)
	require.Len(t, items, maxNamedDiskItems+1)
	require.Contains(t, items, api.DiskItem{Kind: api.DiskQueue, Bytes: (1 + 2) << 20})
}

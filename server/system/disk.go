package system

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"nekoq/internal/bytesize"
	"nekoq/services/auth"
	"nekoq/services/console"
	"nekoq/services/disk"
	"nekoq/services/peer/api"
)

// The codes of the disk warning.
const (
	codeDiskNearlyFull = "disk_nearly_full"
	codeDiskFull       = "disk_full"
)

const (
	minFreeDiskBytes = 512 << 20 // or twice the disk reserve, if that is more
	namedDiskUsers   = 3
)

func checkDiskSpace(s *Service, _ context.Context) *api.Notice {
	free, reserve, err := s.Disk()
	alarm := s.DiskAlarm()
	isAmple := err != nil || free >= max(minFreeDiskBytes, 2*reserve)
	if isAmple && alarm.Level == disk.LevelNormal {
		return nil
	}

	n := &api.Notice{
		Code: codeDiskNearlyFull, Severity: api.Warn, Text: "The data disk of node " + s.NodeID + " has only " + bytesize.Format(free) + " left",
		Remedy: "Consume, purge or delete large queues, free space on that disk, or enlarge it", Link: linkCluster,
	}
	if alarm.FileLimit {
		n.Text = "The state file of node " + s.NodeID + " is near state.max_file_bytes"
		n.Remedy = "Consume, purge or delete large queues, compact the key history, or raise that limit"
	}

	if alarm.Level > disk.LevelNormal {
		n.Severity = api.Bad
		n.Text += ", so " + alarm.Level.Effect()
	}
	if alarm.Level == disk.LevelNoWrites {
		n.Code = codeDiskFull
	}
	return n
}

// nameDiskUsers adds to the disk warning the largest queues and topics that the caller may read.
func (s *Service) nameDiskUsers(ctx context.Context, notices []api.Notice) {
	i := slices.IndexFunc(notices, func(n api.Notice) bool { return n.Code == codeDiskNearlyFull || n.Code == codeDiskFull })
	if i < 0 || s.DiskUsers == nil {
		return
	}

	users := s.DiskUsers(ctx)
	slices.SortStableFunc(users, func(a, b console.DiskUser) int { return cmp.Compare(b.Bytes, a.Bytes) })

	var names []string
	for _, user := range users {
		if len(names) == namedDiskUsers {
			break
		}
		if auth.May(auth.Unconfirmed(ctx), s.Auth, []auth.Demand{{Action: auth.Read, Resource: user.Resource}}) {
			names = append(names, user.Resource.Kind+" "+user.Resource.Name+" ("+bytesize.Format(user.Bytes)+")")
		}
	}
	if len(names) > 0 {
		notices[i].Text += " The most messages are in " + strings.Join(names, ", ") + "."
	}
}

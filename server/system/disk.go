package system

import (
	"context"
	"slices"
	"strings"

	"nekoq/internal/bytesize"
	"nekoq/services/disk"
	"nekoq/services/peer/api"
)

// The codes of the disk warning.
const (
	codeDiskNearlyFull = "disk_nearly_full"
	codeDiskFull       = "disk_full"
)

const minFreeDiskBytes = 512 << 20 // or twice the disk reserve, if that is more

func checkDiskSpace(s *Service, _ context.Context) *api.Notice {
	free, reserve, err := s.Disk()
	alarm := s.DiskAlarm()
	isAmple := err != nil || free >= max(minFreeDiskBytes, 2*reserve)
	if isAmple && alarm.Level == disk.LevelNormal {
		return nil
	}

	n := &api.Notice{
		Code: codeDiskNearlyFull, Severity: api.Warn, Text: "The data disk of node " + s.NodeID + " has only " + bytesize.Format(free) + " left",
		Remedy: "Free the space of what uses the most, or enlarge the disk", Link: linkNode + s.NodeID + "/disk",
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

// nameDiskUsers adds to the disk warning what uses the most, as far as the caller may see it.
func (s *Service) nameDiskUsers(ctx context.Context, notices []api.Notice) {
	i := slices.IndexFunc(notices, func(n api.Notice) bool { return n.Code == codeDiskNearlyFull || n.Code == codeDiskFull })
	if i < 0 {
		return
	}

	items := s.diskItems(ctx)
	if s.DiskAlarm().FileLimit {
		items = slices.DeleteFunc(items, func(item api.DiskItem) bool { return !slices.Contains(kindsInStateFile, item.Kind) })
	}
	if largest := describeLargest(items); largest != "" {
		notices[i].Text += " The most space is used by " + largest + "."
	}
}

var kindsInStateFile = []string{api.DiskQueue, api.DiskTopic, api.DiskKeys}

// describeLargest lists the first of the sorted items. It omits those that are small beside NekoQ's largest, because
// an operator who purged them would lose data and free nothing.
func describeLargest(items []api.DiskItem) string {
	const maxItems, smallFraction = 4, 10

	var parts []string
	var largestOwn int64
	for _, item := range items {
		if len(parts) == maxItems || item.Bytes < largestOwn/smallFraction {
			break
		}
		if item.Kind != api.DiskOutside {
			largestOwn = max(largestOwn, item.Bytes)
		}
		parts = append(parts, item.Label()+" ("+bytesize.Format(item.Bytes)+")")
	}
	return strings.Join(parts, ", ")
}

package samples

import (
	"testing"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/platform"
	"nekoq/services/disk"
	"nekoq/services/testkit/smalldisk"
)

func TestSamplesOnASmallDisk(t *testing.T) {
	d := smalldisk.New(t, disk.Expendable, 16<<10)
	s := New(platform.Deps{Dir: d.Dir, Disk: d.Account})
	d.Flood(t, 400, func(i int) error { return s.store.append(enrolment{"web", uint64(i % 4)}, api.Sample{}) })
}

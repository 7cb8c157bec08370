package commands

import (
	"strconv"
	"testing"
	"time"

	"nekoq/hosts/api"
	"nekoq/services/disk"
	"nekoq/services/testkit/smalldisk"
)

func TestOutputOnASmallDisk(t *testing.T) {
	d := smalldisk.New(t, disk.Expendable, 1<<20)
	files := newOutputFiles(d.Dir, 1<<30, d.Account)
	d.Flood(t, 30, func(i int) error {
		return files.put(strconv.Itoa(i), "web-1", &api.Output{Stdout: make([]byte, 100<<10)}, time.Now())
	})
}

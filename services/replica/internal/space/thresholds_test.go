package space

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"nekoq/services/disk"
)

const mib = 1 << 20

func TestThresholds(t *testing.T) {
	for name, c := range map[string]struct {
		layout layout
		want   thresholds // in MiB
	}{
		"a cluster node":        {layout{total: 100_000 * mib, reserve: 128 * mib, segment: 32 * mib}, thresholds{256, 176, 128}},
		"LocalSwitch":           {layout{total: 100_000 * mib, reserve: 128 * mib}, thresholds{192, 160, 8}},
		"a large reserve":       {layout{total: 100_000 * mib, reserve: 1024 * mib, segment: 32 * mib}, thresholds{1600, 1280, 1024}},
		"a small reserve":       {layout{total: 100_000 * mib, reserve: 16 * mib, segment: 32 * mib}, thresholds{88, 50, 16}},
		"a small disk":          {layout{total: 248 * mib, reserve: 128 * mib, segment: 32 * mib}, thresholds{168, 148, 128}},
		"less than the reserve": {layout{total: 64 * mib, reserve: 128 * mib, segment: 32 * mib}, thresholds{128, 128, 128}},
	} {
		assert.Equal(t, thresholds{c.want.backlogs * mib, c.want.messages * mib, c.want.writes * mib}, c.layout.thresholds(), name)
	}
}

func TestLevels(t *testing.T) {
	cluster := layout{total: 100_000 * mib, reserve: 128 * mib, segment: 32 * mib}
	local := layout{total: 100_000 * mib, reserve: 128 * mib}

	for name, c := range map[string]struct {
		layout layout
		usage  usage // in MiB
		want   disk.Level
	}{
		"enough space":                           {cluster, usage{free: 256}, disk.LevelNormal},
		"backlogs stop first":                    {cluster, usage{free: 255}, disk.LevelNoBacklogs},
		"then all messages":                      {cluster, usage{free: 175}, disk.LevelNoMessages},
		"then other writes":                      {cluster, usage{free: 127}, disk.LevelNoWrites},
		"unwritten bytes count":                  {cluster, usage{free: 300, unwritten: 50}, disk.LevelNoBacklogs},
		"unwritten bytes stop only messages":     {cluster, usage{free: 130, unwritten: 96}, disk.LevelNoMessages},
		"free pages end the alarm":               {cluster, usage{free: 100, freePages: 500}, disk.LevelNormal},
		"messages stop above the log's half":     {cluster, usage{free: 70, freePages: 500}, disk.LevelNoMessages},
		"the log keeps half of the reserve":      {cluster, usage{free: 63, freePages: 500}, disk.LevelNoWrites},
		"LocalSwitch writes keys in the reserve": {local, usage{free: 20}, disk.LevelNoMessages},
		"LocalSwitch keeps room for deletions":   {local, usage{free: 7}, disk.LevelNoWrites},
		"LocalSwitch needs only free pages":      {local, usage{freePages: 500}, disk.LevelNormal},
	} {
		u := usage{c.usage.free * mib, c.usage.freePages * mib, c.usage.unwritten * mib}
		assert.Equal(t, c.want, c.layout.levelOf(u), name)
	}
}

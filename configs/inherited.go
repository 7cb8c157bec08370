package configs

import (
	"fmt"
	"slices"
	"strings"

	"nekoq/warehouse"
)

// originBackup is the origin of a value that a restored node has from its original.
const originBackup = "backup"

// inheritedKeys lists the settings that a backup may pass on. It could have any text, so others are ignored.
var inheritedKeys = []string{"warehouse.compact_mode", "warehouse.compact_retention", "warehouse.compact_revisions"}

// InheritedSettings returns the KEY=VALUE settings that a joining node or a restored copy takes over. They are those
// of automatic compaction: `cluster init` has chosen them for the operator, who would not know to repeat them.
func (c *Config) InheritedSettings() []string {
	switch w := c.Warehouse; w.CompactMode {
	case warehouse.CompactPeriodic:
		return []string{"warehouse.compact_mode=periodic", fmt.Sprint("warehouse.compact_retention=", w.CompactRetention)}
	case warehouse.CompactRevision:
		return []string{"warehouse.compact_mode=revision", fmt.Sprint("warehouse.compact_revisions=", w.CompactRevisions)}
	}
	return nil
}

// Inherit applies the InheritedSettings of a backup's original to the keys that no layer has set.
func (l *Loaded) Inherit(settings []string) error {
	inheriting := &loader{out: l}
	inheriting.inherit(settings)
	inheriting.validate()
	return inheriting.err()
}

func (l *loader) inherit(settings []string) {
	for _, s := range settings {
		key, _, _ := strings.Cut(s, "=")
		if slices.Contains(inheritedKeys, key) && l.out.Origin(key) == originDefault {
			l.loadAssignment(originBackup, s)
		}
	}
}

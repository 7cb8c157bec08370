package output

import (
	"cmp"
	"fmt"
	"strings"

	"nekoq/services/fielddiff"
)

// Changes writes what an apply command does, or would do.
type Changes struct {
	Table     *Table
	DryRun    bool
	Unchanged int

	counts map[string]int
}

// Add writes one change. action is created, changed or deleted.
func (c *Changes) Add(action, name string, fields []fielddiff.FieldChange) {
	if c.counts == nil {
		c.counts = map[string]int{}
	}
	c.counts[action]++

	if c.DryRun {
		action = "would " + strings.TrimSuffix(action, "d")
	}
	c.Table.Row(action + " " + name)
	c.Table.Fields(fields)
}

// ExplainNumbers writes, in a dry run, how the durations without a unit were read.
func (c *Changes) ExplainNumbers(notes []string) {
	if !c.DryRun {
		return
	}
	for _, note := range notes {
		c.Table.Text(Neutralize(note) + "\n")
	}
}

// Summarize writes the numbers of changes, or none if there was no item.
func (c *Changes) Summarize(none string) {
	var parts []string
	for _, action := range []string{"created", "changed", "deleted"} {
		if n := c.counts[action]; n > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", n, action))
		}
	}
	if c.Unchanged > 0 {
		parts = append(parts, fmt.Sprintf("%d unchanged", c.Unchanged))
	}

	text := cmp.Or(strings.Join(parts, ", "), none)
	if c.DryRun {
		text = "dry run: " + text
	}
	c.Table.Row(text)
}

// Fields writes each changed field with its path.
func (t *Table) Fields(fields []fielddiff.FieldChange) {
	for _, f := range fields {
		t.Text(Neutralize(fmt.Sprintf("  %s: %s -> %s", f.Path, cmp.Or(f.Before, "(not set)"), cmp.Or(f.After, "(not set)"))) + "\n")
	}
}

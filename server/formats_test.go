package server

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/state"
	"nekoq/services/testkit/sourcetree"
)

// unwritten are tables that no sample of this version writes.
var unwritten = map[string]string{
	"mq_tombstones": "a row needs over 1,000 bindings; TestTombstoneEncoding pins it",
	"mqtt_fanouts":  "a row needs over 1,000 subscribers; TestFormatOfAFanout pins it",
	"system":        "it has a row from the first raised cluster version on",
}

// Every kind of command and every table appears in a golden file of package formats, so that no encoding
// changes unnoticed.
func TestEveryFormatHasAGoldenFile(t *testing.T) {
	var golden strings.Builder
	for _, path := range sourcetree.Files(t, "testdata/formats.golden") {
		content, err := os.ReadFile(filepath.Join("..", path))
		require.NoError(t, err)
		golden.Write(content)
	}

	reg := newRegistry(services)
	const todo = "add a sample to TestFormats of its table package and run that with -update (services/state/DESIGN.md, \"Formats\")"
	for _, k := range reg.Kinds() {
		if !strings.Contains(golden.String(), "kind "+k.Name+" ") {
			t.Errorf("the kind %s (%#x) has no golden bytes: %s", k.Name, uint16(k.ID), todo)
		}
	}
	for _, table := range reg.Tables() {
		if !strings.Contains(golden.String(), "  row "+table.Name+" ") && unwritten[table.Name] == "" {
			t.Errorf("the table %s (%#x) has no golden row: %s", table.Name, uint16(table.ID), todo)
		}
	}
}

func TestEveryKindDeclaresWhetherItIsAudited(t *testing.T) {
	reg := newRegistry(services)
	for _, k := range reg.Kinds() {
		if _, said := reg.IsAudited(k.ID); !said {
			t.Errorf("nobody said whether somebody may ask later who did %s (%#x): name it in reg.Audited, or in reg.Unaudited with the reason, beside reg.Handle", k.Name, uint16(k.ID))
		}
	}
}

// releasedKinds is how many kinds of commands the release of each cluster version knows. It leaves out
// state.KindSkipped, which is never proposed.
var releasedKinds = map[uint32]int{1: 133, 2: 185, 3: 218}

// At the cluster version of a release, every kind that was added later is rejected before it is proposed.
func TestEveryNewKindWaitsForTheUpgrade(t *testing.T) {
	reg := newRegistry(services)
	for version, released := range releasedKinds {
		m, err := state.Open(state.Options{Path: filepath.Join(t.TempDir(), "state.db"), Registry: reg, Mode: state.Volatile})
		require.NoError(t, err)
		defer m.Close()
		_, err = m.ApplyEntry(1, 1, command.AppendBatch(nil, []command.Command{state.SetClusterVersion(version)}))
		require.NoError(t, err)

		allowed := 0
		for _, k := range reg.Kinds() {
			require.LessOrEqual(t, reg.Since(k.ID), state.MaxClusterVersion, "%s can never be proposed", k.Name)
			if k.ID != state.KindSkipped && !errs.Has(m.CheckVersion(&command.Command{Kind: k.ID}), errs.VersionTooOld) {
				allowed++
			}
		}
		assert.Equal(t, released, allowed, "kinds at cluster version %d, which is released: give reg.Handle a later version for a new kind", version)
	}
}

package config

import (
	"archive/zip"
	"bytes"
	"context"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/warehouse/config/api"
)

func withBudget(t *testing.T, size int64) context.Context {
	return memory.NewContext(t.Context(), &memory.Account{Budget: memory.NewBudget(size)})
}

func numbered(pattern string, count int) string {
	var b strings.Builder
	for i := range count {
		fmt.Fprintf(&b, pattern, i)
	}
	return b.String()
}

func TestParsingReservesItsMemory(t *testing.T) {
	long := strings.Repeat("t", 50_000)
	for name, c := range map[string]struct{ typ, text string }{
		"long table name":   {api.TOML, "[" + long + "]\n" + numbered("k%d=1\n", 1000)},
		"long inline table": {api.TOML, long + "=[{" + numbered("k%d=1,", 1000) + "z=1}]"},
		"dotted keys":       {api.TOML, numbered("k%d"+strings.Repeat(".a", 30)+"=1\n", 2000)},
		"carriage returns":  {api.YAML, numbered("k%d:\r", 30_000)},
		"flow sequence":     {api.YAML, "[" + numbered("%d,", 50_000) + "]"},
	} {
		err := validateContent(withBudget(t, 16<<20), c.typ, []byte(c.text), nil)
		require.Equal(t, errs.TooLarge, errs.CodeOf(err), name)
	}

	ordinary := numbered("[servers.s%d]\nhost = \"db.example.com\"\nport = 5432\n", 5000)
	require.NoError(t, validateContent(withBudget(t, 16<<20), api.TOML, []byte(ordinary), nil))
}

func TestDiffsReserveForEachLine(t *testing.T) {
	_, err := unifiedDiff(withBudget(t, 16<<20), "a", "b", api.Text, api.Text, nil, bytes.Repeat([]byte("\n"), 1<<20))
	require.Equal(t, errs.TooLarge, errs.CodeOf(err))
}

func TestArchivesAreMeasuredFirst(t *testing.T) {
	var s Service
	s.cfg.Store(new(DefaultConfig()))

	for _, c := range []struct{ file, text, want string }{
		{"default/g/k", strings.Repeat("x", 8<<20), "bytes of memory"},
		{api.ManifestName, `{"items":[` + strings.Repeat("{},", 100_000) + "{}]}", "bytes of memory"},
		{api.ManifestName, `{"items":[` + strings.Repeat("{},", 400_000) + "{}]}", "over the limit of 400000"},
	} {
		var archive bytes.Buffer
		z := zip.NewWriter(&archive)
		w, err := z.Create(c.file)
		require.NoError(t, err)
		_, err = io.WriteString(w, c.text)
		require.NoError(t, err)
		require.NoError(t, z.Close())

		_, err = s.unpack(withBudget(t, 16<<20), &api.ImportRequest{Archive: archive.Bytes()})
		require.ErrorContains(t, err, c.want)
	}
}

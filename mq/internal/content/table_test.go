package content

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func tableOfAllTypes() (t Table) {
	for _, tag := range []Type("tbBsuIilLfdDTSxAFV") {
		t = t.Append(string(tag), Value{tag, slices.Repeat([]byte{0xff}, max(tag.size(), 0))})
	}
	return t
}

func TestIntegersKeepTheirSign(t *testing.T) {
	require.NoError(t, tableOfAllTypes().Validate())
	got := map[string]int64{}
	for name, value := range tableOfAllTypes().All() {
		if n, ok := value.AsInt(); ok {
			got[string(name)] = n
		}
	}
	require.Equal(t, map[string]int64{"b": -1, "B": 0xff, "s": -1, "u": 0xffff, "I": -1, "i": 0xffffffff, "l": -1, "L": -1}, got)
}

func TestRepeatedNames(t *testing.T) {
	table := Table{}.Append("a", Int(1)).Append("b", Bool(true)).Append("a", Int(2))
	require.Equal(t, Table("\x01bt\x01\x01aS\x00\x00\x00\x01x"), table.With("a", String("x")))
	first, _ := table.Get("a")
	require.Equal(t, Int(1), first)
}

func TestValidateRejectsMalformedTables(t *testing.T) {
	for _, table := range []string{"\x05ab", "\x01a", "\x01aZ", "\x01aI\x00", "\x01aS\xff\xff\xff\xff", "\x01aA\x00\x00\x00\x01t"} {
		require.Error(t, Table(table).Validate(), "%q", table)
	}

	deep := Int(1)
	for range MaxDepth - 1 {
		deep = Array(deep)
	}
	require.NoError(t, Table{}.Append("a", deep).Validate())
	require.ErrorContains(t, Table{}.Append("a", Array(deep)).Validate(), "nested")
}

// rebuild calls every accessor, and encodes the value again from what they return.
func rebuild(v Value) Value {
	v.AsBool()
	v.AsInt()
	v.AsFloat()
	if s, ok := v.AsString(); ok {
		return String(s)
	}
	if table, ok := v.AsTable(); ok {
		var copied Table
		for name, field := range table.All() {
			copied = copied.Append(string(name), rebuild(field))
		}
		return Nested(copied)
	}
	if v.Type != TypeArray {
		return v
	}

	var items []Value
	for item := range v.Items() {
		items = append(items, rebuild(item))
	}
	return Array(items...)
}

func FuzzTable(f *testing.F) {
	f.Add([]byte(tableOfAllTypes().Append("list", Array(Nested(tableOfAllTypes()), String("x"), Timestamp(1)))))
	f.Fuzz(func(t *testing.T, b []byte) {
		rebuilt, changed := rebuild(Nested(b)), Table(b).With("t", Int(7))
		got, _ := changed.Get("t")
		require.Equal(t, Int(7), got)

		if Table(b).Validate() == nil {
			require.Equal(t, string(b), string(rebuilt.Data))
			require.NoError(t, changed.Validate())
		}
	})
}

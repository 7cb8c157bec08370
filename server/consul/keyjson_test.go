package consul

import (
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/consulkv"
	keys "nekoq/warehouse/api"
)

func TestListedKeysEqualThoseOfATransaction(t *testing.T) {
	const prefix = consulkv.AreaPrefix + "east/"
	stored := func(value string) *keys.KV { return &keys.KV{Value: []byte(value), CreateRevision: 3, ModRevision: 5} }
	list := []*keyState{
		{key: prefix + "plain", value: stored("value")},
		{key: prefix + "empty", value: stored("")},
		{key: prefix + "\"\\<&>\n\x00\u2028é\xff", value: stored("\x00\xff")},
		{key: prefix + "locked", value: stored("v"), lock: stored("a\"session"), meta: consulkv.Meta{Locks: 2, Flags: math.MaxUint64}},
		{key: prefix + "released", value: stored("v"), released: 9},
	}

	var pairs []*pair
	for _, ks := range list {
		p := ks.pair()
		p.Key = strings.TrimPrefix(p.Key, prefix)
		pairs = append(pairs, p)
	}
	want, err := encode(pairs, false /* pretty */)
	require.NoError(t, err)

	got := string(appendPairs(nil, list, prefix))
	require.JSONEq(t, string(want), got)
	require.Contains(t, got, `"Flags":18446744073709551615,`, "JSONEq rounds large numbers")
}

package config

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMaskKeepsOnlyTheSyntax(t *testing.T) {
	for secret, want := range map[string][2]string{
		`k9"Lq`:                       {`w1"w2`, `v1"v2`},
		`{"a": "a\tb\x", "on": true}`: {`{"w1": "w1\nw2\q", "w3": true}`, `{"v1": "v1\nv2\q", "v3": false}`},
		"[false, null]":               {"[true, true]", "[false, false]"},
		"7e5 7E-300 0xf_f 7e5x":       {"1e1 1e1 0x1 w1", "2e1 2e1 0x2 v1"},
		"2027-09-30 -4.5":             {"1111-01-11 -1.1", "1112-02-12 -2.2"},
	} {
		require.Equal(t, want[0], string((&masker{}).mask([]byte(secret))))
		require.Equal(t, want[1], string((&masker{isVariant: true}).mask([]byte(secret))))
	}
}

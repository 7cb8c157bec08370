package config

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMaskKeepsOnlyTheSyntax(t *testing.T) {
	for secret, want := range map[string][2]string{
		`k9"Lq`:                       {`w1"w2`, `v1"v2`},
		`{"a": "a\tb\x", "on": true}`: {`{"w1": "w1\nw2\q", "w3": true}`, `{"v1": "v1\nv2\q", "v3": true}`},
		"2027-09-30 -4.5":             {"1111-01-11 -1.1", "1112-02-12 -2.2"},
	} {
		require.Equal(t, want[0], string((&masker{}).mask([]byte(secret))))
		require.Equal(t, want[1], string((&masker{isVariant: true}).mask([]byte(secret))))
	}
}

package cli

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/virtual"
)

func TestConfigChangesThatNeedForce(t *testing.T) {
	const draft, hotfix = "config draft default/shop/color green", "config publish default/shop/color hotfix"
	const at = " --at 2051-01-01T00:00:00Z" // virtual time begins in 2050

	for name, c := range map[string]struct {
		before     []string
		line, want string
	}{
		"stale draft":           {[]string{draft, hotfix}, "config publish default/shop/color", "is stale"},
		"stale drafts":          {[]string{draft, hotfix}, "config publish-drafts default/shop", "is stale"},
		"stale draft as canary": {[]string{draft, hotfix}, "config gray default/shop/color few --percent 5 --draft", "is stale"},
		"stale canary": {
			[]string{"config gray default/shop/color few green --percent 5", hotfix}, "config gray-promote default/shop/color few", "is stale",
		},
		"second scheduled release": {
			[]string{"config publish default/shop/color green" + at}, "config publish default/shop/color blue" + at, "has scheduled for",
		},
		"misspelt reference": {nil, "config publish default/shop/theme ${shop/colour}", "${shop/colour} unresolved in every area"},
		"referenced item": {
			[]string{"config publish default/shop/theme ${shop/color}"}, "config delete default/shop/color", "the dependant default/shop/theme",
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				s := newTerminal(t)
				s.ok(t, "", "config publish default/shop/color red")
				for _, line := range c.before {
					s.ok(t, "", line)
				}

				rejected := s.run("", strings.Fields(c.line)...)
				require.NotZero(t, rejected.code)
				require.Contains(t, rejected.errOut, c.want)
				require.Contains(t, rejected.errOut, "force")

				s.ok(t, "", c.line+" --force")
				require.Contains(t, s.ok(t, "", "audit --action force").out, "default/shop/")
			})
		})
	}
}

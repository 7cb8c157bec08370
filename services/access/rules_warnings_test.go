package access

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/services/access/policy"
)

func TestARoleMayAllowItsOwnAreaForJobsBeforeThatExists(t *testing.T) {
	for rule, warnings := range map[string]int{
		"allow write worker/shop.jobs":     0,
		"allow write worker/eu.shop.jobs":  0,
		"allow read,write job/shop.jobs/*": 0,
		"allow write worker/myshop.jobs":   1,
		"deny write worker/shop.jobs":      1,
	} {
		rules, err := policy.ParseAll("rules", []string{rule})
		require.NoError(t, err)
		assert.Len(t, warningsOfRole("shop", rules, []string{rootArea}), warnings, rule)
	}
}

package outgoing_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/outgoing"
)

func TestOnlyANewHiddenUnderAPlainNameIsRejected(t *testing.T) {
	stored := map[string]string{"X-Plain": "berlin", "X-Literal": outgoing.Hidden}
	check := func(name string) error {
		isHidden := func(value string) bool { return value == outgoing.Hidden }
		return outgoing.CheckHidden("headers", outgoing.SecretNames{"X-Declared"}, map[string]string{name: outgoing.Hidden}, stored, isHidden)
	}

	for _, name := range []string{"X-New", "X-Plain"} {
		require.ErrorContains(t, check(name), "headers."+name)
	}
	for _, name := range []string{"Authorization", "X-Declared", "X-Literal"} {
		require.NoError(t, check(name))
	}
}

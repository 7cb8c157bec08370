package cli

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/cmd/nekoq/internal/cli/exit"
)

func TestGroupCommands(t *testing.T) {
	s := newShell(t)
	s.has("auth user set alice")
	s.has("auth user set bob")
	s.has("auth service set orders")

	s.has("auth group set team --role system:reader --member alice,service/orders", "saved group team")
	s.has("auth group set team --add bob --remove alice")
	s.has("auth group list", "system:reader", " bob,service/orders")
	s.has("auth group delete team")
	s.has("audit --kind auth", "groups/team", "added bob; removed alice")
}

func TestCanNamesTheServiceAccount(t *testing.T) {
	s := newShell(t)
	s.has("auth service set orders")
	s.has("auth user set anonymous --role root")
	s.has("auth enable")
	s.fails("auth can orders read key/a", exit.NotFound, "service/orders")
}

func TestCanWithTheCallersOwnName(t *testing.T) {
	s := newTerminal(t)
	require.Zero(t, s.run("", "auth", "role", "set", "near", "--rule", "allow read key/near/*").code)
	s.ok(t, "", "auth user set carol --role near --password long-enough-password")
	s.ok(t, "", "auth enable --password long-enough-password")

	can := func(user string) result {
		return s.run("", "--user", "carol:long-enough-password", "auth", "can", user, "read", "key/near/x")
	}
	own := can("carol")
	require.Zero(t, own.code, own.out+own.errOut)
	require.Contains(t, can("root").errOut, "auth/users/root")
}

package cli

import (
	"testing"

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

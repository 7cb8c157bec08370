package cli

import (
	"fmt"
	"regexp"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/cmd/nekoq/internal/cli/exit"
	"nekoq/services/testkit/virtual"
)

func TestConcurrentServiceCommandsLoseNothing(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newTerminal(t)
		for i := range 5 {
			name := fmt.Sprint("shop", i)
			s.svc("register", name, "--address", "10.0.0.1", "-p", "80", "--persistent")
			for _, run := range []*background{
				s.start("", "svc", "drain", name, "10.0.0.1:80", "--reason", "disk fails"), s.start("", "svc", "weight", name, "10.0.0.1:80", "5"),
				s.start("", "svc", "define", name, "--owner", "web"), s.start("", "svc", "define", name, "--description", "sells"),
			} {
				r := s.end(run)
				require.Zero(t, r.code, r.errOut)
			}
			require.Regexp(t, ` 5 .*drained; by \S+ disk fails`, s.svc("show", name))
			require.Regexp(t, `owner +web\ndescription +sells`, s.svc("define", name))
		}
	})
}

func TestRollbackRejectsAStoreRevisionAsAKeyRevision(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newTerminal(t)
		for i := range 3 {
			s.ok(t, "", fmt.Sprint("mq topics create t", i))
		}
		s.ok(t, "", "kv put db good")
		store := regexp.MustCompile(`key revision 2, store revision (\d+)`).FindStringSubmatch(s.ok(t, "", "audit --key db").out)[1]
		s.ok(t, "", "kv put db bad")
		require.Contains(t, s.run("", "kv", "rollback", "db", "--revision", store).errOut, "--store-revision")

		// Now the number is also a key revision.
		n, err := strconv.Atoi(store)
		require.NoError(t, err)
		for range n {
			s.ok(t, "", "kv put other v")
		}
		r := s.run("", "kv", "rollback", "db", "--revision", store)
		require.Equal(t, exit.Usage, r.code, r.out)
		require.Contains(t, r.errOut, "--store-revision")

		require.Contains(t, s.ok(t, "", "kv rollback db --key-revision "+store).out, "0 written")
		require.Contains(t, s.ok(t, "", "kv rollback db --store-revision "+store).out, "1 written")
		require.Contains(t, s.ok(t, "", "kv rollback db --revision 2").out, "0 written", "a repetition succeeds")
	})
}

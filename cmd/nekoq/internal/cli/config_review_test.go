package cli

import (
	"io"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/services/access/api"
	"nekoq/services/testkit/virtual"
)

func TestConfigReview(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s, author := newAccessTerminal(t)
		s.ok(t, "", "auth user set bob --role system:operator")
		reviewer, err := client.Call(t.Context(), s.c, &api.CreateToken, &api.CreateTokenRequest{User: "bob"})
		require.NoError(t, err)
		as := func(token *api.NewToken, line string) string { return line + " --token " + token.Text }
		fails := func(line, message string) {
			t.Helper()
			r := s.run("", strings.Fields(line)...)
			require.NotZero(t, r.code, line)
			require.Contains(t, r.errOut, message)
		}

		s.ok(t, "", "config group put shop --quote lib --description Shop")
		s.ok(t, "", "config group put shop --review")
		require.Regexp(t, `shop +lib +Shop .* required`, s.ok(t, "", "config group list").out)

		s.ok(t, "red\x1b[2K\n", as(author, "config draft default/shop/color -"))
		fails(as(author, "config publish default/shop/color"), "app is the last author")
		shown := s.ok(t, "", as(reviewer, "config drafts shop")).out
		require.Contains(t, shown, "default/shop/color: draft by app")
		require.Contains(t, shown, `+red\x1b[2K`)
		exactly := regexp.MustCompile(`config publish .*`).FindString(shown)

		s.ok(t, "", as(author, "config draft default/shop/color green"))
		fails(as(reviewer, exactly), "is at revision")
		fails(as(reviewer, "config publish default/shop/color"), "you have not seen")
		fails(as(reviewer, "config publish-drafts default/shop"), "you have not seen")
		s.ok(t, "", as(reviewer, "config diff default/shop/color"))
		s.ok(t, "", as(reviewer, "config publish-drafts default/shop"))

		s.ok(t, "", as(author, "config draft default/shop/color blue"))
		s.ok(t, "", as(reviewer, "config gray default/shop/color few --percent 5 --draft"))
		s.ok(t, "", as(reviewer, "config gray-promote default/shop/color few"))
		require.Equal(t, "blue", s.ok(t, "", "config get default/shop/color").out)

		fails(as(author, "config delete default/shop/color"), "nekoq config delete --draft")
		s.ok(t, "", as(author, "config delete default/shop/color --draft"))
		fails(as(reviewer, "config publish-drafts default/shop"), "the drafted deletion of default/shop/color still waits")
		shown = s.ok(t, "", as(reviewer, "config drafts default/shop")).out
		s.ok(t, "", as(reviewer, regexp.MustCompile(`config delete .*`).FindString(shown)))

		s.ok(t, "", "config group put shop --review=false")
		s.ok(t, "", as(author, "config publish default/shop/color white"))
		require.Contains(t, s.ok(t, "", "audit --action review_off").out, "switched off the review of config shop")
		require.Contains(t, s.ok(t, "", "config group put shop --description Store").out, "group shop includes lib")
	})
}

func TestConfigContentCannotControlTheTerminal(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const content, shown = "evil\r\x1b[2K\u202e\u009bfine\n", `evil\r\x1b[2K\u202e\u009bfine`
		s := newTerminal(t)
		s.ok(t, "", "config publish default/shop/color red")
		s.ok(t, "", "config publish default/other/color red")
		s.ok(t, "", "config draft default/shop/color green")

		require.Contains(t, s.ok(t, content, "config publish default/shop/color -").errOut, shown, "what the stale draft undoes")
		for _, line := range []string{
			"config diff default/shop/color", "config diff default/shop/color --from 1 --to 2", "config get default/shop/color",
			"config compare default/other default/shop --diff", "config drafts", "config publish-drafts default/shop --force",
		} {
			r := s.ok(t, "", line)
			require.Contains(t, r.out+r.errOut, shown, line)
			require.False(t, strings.ContainsAny(r.out+r.errOut, "\r\x1b\u202e\u009b"), line)
		}

		var piped strings.Builder
		env := invocation.Env{Stdout: &piped, Stderr: io.Discard, Connect: on(s.sw), Environ: []string{"XDG_CONFIG_HOME=" + t.TempDir()}}
		require.Zero(t, Main(t.Context(), strings.Fields("config diff default/shop/color --from 1 --to 2"), env))
		require.Contains(t, piped.String(), "+"+content)
	})
}

package oidc

import (
	"bufio"
	"bytes"
	"encoding/json"
	"html"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/access"
	"nekoq/services/access/api"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
)

const rootPassword = "correct-horse-battery"

// site is the built binary, and the certified provider of the npm package oidc-provider.
type site struct {
	*testing.T
	bin          string
	nekoq        *harness.Cluster
	accountsFile string
}

// installProvider returns the path of the provider's script.
func installProvider(t *testing.T) string {
	dir := t.TempDir()
	for _, command := range [][]string{
		{"cp", "testdata/node/package.json", "testdata/node/package-lock.json", "testdata/node/provider.js", dir},
		{"npm", "ci", "--prefix", dir, "--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline"},
	} {
		out, err := exec.CommandContext(t.Context(), command[0], command[1:]...).CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
	return filepath.Join(dir, "provider.js")
}

func startSite(t *testing.T, bin, script string, client ...string) *site {
	addrs, err := process.FreePorts(1)
	require.NoError(t, err)
	settings := []string{"auth.oidc.issuer=http://" + addrs[0], "auth.oidc.roles=ops=system:operator,ops=tpyo,*=system:reader"}
	s := &site{T: t, bin: bin, nekoq: harness.StartLocalSwitch(t, bin, append(settings, client...)...)}
	s.accountsFile = filepath.Join(s.nekoq.Dir, "accounts.json")
	s.nekoq.MustNekoq("auth", "enable", "--password", rootPassword)

	provider, err := process.Start(s.nekoq.Dir, "provider", nil, "node", script, addrs[0], s.url(access.CallbackPath), s.accountsFile)
	require.NoError(t, err)
	t.Cleanup(provider.Kill)
	wait.For(t, "the provider listens", func() bool { return strings.Contains(provider.Logs(), "listening") })
	return s
}

func (s *site) url(path string) string { return s.nekoq.Nodes[0].URL(path) }

// setAda replaces what the provider says about the account ada.
func (s *site) setAda(verified bool, groups ...string) {
	claims := map[string]any{"email": "Ada@example.com", "email_verified": verified}
	if len(groups) > 0 {
		claims["groups"] = groups
	}
	text, err := json.Marshal(map[string]any{"ada": claims})
	require.NoError(s, err)
	require.NoError(s, os.WriteFile(s.accountsFile, text, 0o600))
}

func (s *site) asRoot(args ...string) string {
	out, _ := s.nekoq.Nekoq(append(args, "--user", "root:"+rootPassword)...)
	return out
}

var (
	formAction  = regexp.MustCompile(`<form [^>]*action="([^"]*)"`)
	hiddenField = regexp.MustCompile(`<input type="hidden" name="([^"]*)" value="([^"]*)"`)
)

// acceptingHTML is a transport that asks for pages, as a browser does.
type acceptingHTML struct{}

func (acceptingHTML) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Accept", "text/html,*/*;q=0.8")
	return http.DefaultTransport.RoundTrip(r)
}

// browse opens address in a new browser, and submits each form as ada. It returns the first page without one.
func (s *site) browse(address string) (*http.Response, string) {
	jar, err := cookiejar.New(nil)
	require.NoError(s, err)
	browser := &http.Client{Transport: acceptingHTML{}, Jar: jar, Timeout: wait.Timeout}

	res, err := browser.Get(address)
	for forms := 0; ; forms++ {
		require.NoError(s, err)
		body, readErr := io.ReadAll(res.Body)
		require.NoError(s, readErr)
		require.NoError(s, res.Body.Close())

		page := string(body)
		action := formAction.FindStringSubmatch(page)
		if action == nil {
			return res, page
		}
		require.Less(s, forms, 10, "the provider keeps showing forms: %s", page)

		form := url.Values{"login": {"ada"}, "password": {"any"}}
		for _, field := range hiddenField.FindAllStringSubmatch(page, -1) {
			form.Set(field[1], html.UnescapeString(field[2]))
		}
		res, err = browser.PostForm(html.UnescapeString(action[1]), form)
	}
}

// logInWithBrowser returns the roles of the new session.
func (s *site) logInWithBrowser() []string {
	_, page := s.browse(s.url("/v1/auth/oidc?return=/v1/auth"))
	var self api.Self
	require.NoError(s, json.Unmarshal([]byte(page), &self), page)
	require.Equal(s, "oidc/ada@example.com", self.User)
	return self.Roles
}

// logInWithCommand runs nekoq auth login, confirms its code at the provider, and returns the session's token.
func (s *site) logInWithCommand() string {
	var token bytes.Buffer
	cmd := exec.CommandContext(wait.Context(s), s.bin, "auth", "login", "--no-save")
	cmd.Env, cmd.Stdout = s.nekoq.Env(""), &token
	pipe, err := cmd.StderrPipe()
	require.NoError(s, err)
	require.NoError(s, cmd.Start())

	notes := bufio.NewReader(pipe)
	prompt, _ := notes.ReadString('\n')
	require.Contains(s, prompt, "in a browser")
	_, page := s.browse(regexp.MustCompile(`http://\S+`).FindString(prompt))
	require.Contains(s, page, "Sign-in Success")

	rest, _ := io.ReadAll(notes)
	require.NoError(s, cmd.Wait(), "%s", rest)
	return strings.TrimSpace(token.String())
}

func TestBinaryLogsInAtACertifiedProvider(t *testing.T) {
	bin := os.Getenv("TEST_NEKOQ_BIN")
	if bin == "" { // harness.Binary would build it with the dependencies of this module
		bin = filepath.Join(t.TempDir(), "nekoq")
		require.NoError(t, process.BuildNekoq(t.Context(), "../..", bin))
	}
	script := installProvider(t)

	for name, client := range map[string][]string{
		"confidential client": {"auth.oidc.client_id=confidential", "auth.oidc.client_secret=a secret+with/symbols"},
		"public client":       {"auth.oidc.client_id=public"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startSite(t, bin, script, client...)

			s.setAda(true, "ops")
			token := s.logInWithCommand()
			status, _ := s.nekoq.Nekoq("auth", "status", "--token", token)
			require.Contains(t, status, "system:operator")
			created, _ := s.nekoq.Nekoq("auth", "token", "create", "--token", token)
			require.Contains(t, created, "the token expires at", "a token must not outlast its user at the provider")

			require.Equal(t, []string{"system:operator", "system:reader"}, s.logInWithBrowser())
			require.Contains(t, s.asRoot("auth", "user", "list"), "system:operator (sso)")
			wait.For(t, "the missing role is reported", func() bool {
				return strings.Contains(s.asRoot("cluster", "attention"), "names the role tpyo")
			})

			s.setAda(true)
			require.Equal(t, []string{"system:reader"}, s.logInWithBrowser(), "without the claim groups")

			s.setAda(false, "ops")
			res, page := s.browse(s.url("/v1/auth/oidc"))
			require.Equal(t, http.StatusUnauthorized, res.StatusCode)
			require.Contains(t, page, "<p>the provider has not verified the email address")
		})
	}
}

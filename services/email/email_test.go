package email_test

import (
	"crypto/tls"
	"encoding/pem"
	"errors"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/email"
	"nekoq/services/outgoing"
	"nekoq/services/testkit/smtptest"
)

const ops = "ops@example.com"

func start(t *testing.T, o smtptest.Options) (*smtptest.Server, email.Config) {
	server := smtptest.Start(t, o)
	return server, email.Config{Address: server.Address, From: "Büro <nekoq@example.com>", TLS: email.NoTLS}
}

func send(t *testing.T, cfg email.Config, to string) error {
	require.Empty(t, cfg.Validate())
	return email.New(cfg, nil).Send(t.Context(), to, &email.Message{})
}

// certificate returns the settings of a TLS server on loopback, and the file of its authority.
func certificate(t *testing.T) (*tls.Config, string) {
	server, path := httptest.NewTLSServer(nil), filepath.Join(t.TempDir(), "ca.pem")
	defer server.Close()
	require.NoError(t, os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	return &tls.Config{Certificates: server.TLS.Certificates}, path
}

func rejecting(prefix, code string) func(string) string {
	return func(command string) string {
		if strings.HasPrefix(command, prefix) {
			return code + " no: " + command
		}
		return ""
	}
}

func TestTLSAndAuthentication(t *testing.T) {
	config, caFile := certificate(t)
	for _, mode := range []string{email.StartTLS, email.ImplicitTLS} {
		for _, mechanism := range []string{"AUTH PLAIN", "AUTH XOAUTH2 LOGIN"} {
			server, cfg := start(t, smtptest.Options{TLS: config, Implicit: mode == email.ImplicitTLS, Extensions: []string{mechanism}})
			cfg.TLS, cfg.Username, cfg.Password = mode, "ann", "sésame"
			require.ErrorContains(t, send(t, cfg, ops), "certificate")

			cfg.CAFile = caFile
			require.NoError(t, send(t, cfg, ops))
			m := server.Take()[0]
			require.True(t, m.Encrypted)
			require.Equal(t, "ann:sésame", m.Login)
		}
	}
}

func TestThePasswordStaysSecret(t *testing.T) {
	o := smtptest.Options{Extensions: []string{"AUTH PLAIN"}, Reject: rejecting("AUTH", "535")}
	_, cfg := start(t, o)
	cfg.Username, cfg.Password = "ann", "sesame"
	require.ErrorContains(t, errors.Join(cfg.Validate()...), "clear text")
	cfg.TLS = email.StartTLS
	require.ErrorContains(t, send(t, cfg, ops), "does not offer STARTTLS")

	o.TLS, cfg.CAFile = certificate(t)
	cfg.Address = smtptest.Start(t, o).Address
	require.EqualError(t, send(t, cfg, ops),
		"SMTP server "+cfg.Address+": authentication failed: 535 no: AUTH PLAIN (hidden); check smtp.username and smtp.password")
}

func TestTextStaysText(t *testing.T) {
	server, cfg := start(t, smtptest.Options{})
	text := ".\nQUIT\n=41 \x00" + strings.Repeat("猫", 1000) + "\n"
	for subject, want := range map[string]string{
		"a\r\nBcc: b@example.com": "a Bcc: b@example.com",
		"=?utf-8?q?a?=":           "=?utf-8?q?a?=",
		"a\xff":                   "a\ufffd",
		strings.Repeat("🐈", 300):  strings.Repeat("🐈", 200),
	} {
		require.NoError(t, email.New(cfg, nil).Send(t.Context(), ops, &email.Message{Subject: subject, Text: text}))
		m := server.Take()[0]
		require.Equal(t, want, m.Subject)
		require.Equal(t, text, m.Text)
		require.Regexp(t, `^([ -~]{0,76}\n)+$`, m.Raw)
	}
}

func TestRecipients(t *testing.T) {
	server, cfg := start(t, smtptest.Options{Extensions: []string{"SMTPUTF8"}})
	cfg.Domains = []string{"Example.com"}
	for _, list := range []string{"", "root", "group:;", ops + "\r\nDATA", "a@example.org", strings.Repeat(ops+",", 20) + ops} {
		require.Error(t, send(t, cfg, list), list)
	}
	for _, routed := range []string{"a%example.org@example.com", "example.org!a@example.com", `"a@example.org"@example.com`} {
		require.ErrorContains(t, send(t, cfg, routed), "outside smtp.domains")
	}
	require.NoError(t, send(t, cfg, `Ann <"a b"@example.com>, 猫@example.com`))
	require.Equal(t, []string{`"a b"@example.com`, "猫@example.com"}, server.Take()[0].To)

	guard := outgoing.New(outgoing.Config{Deny: []string{"127.0.0.0/8"}})
	require.ErrorContains(t, email.New(cfg, guard).Send(t.Context(), ops, &email.Message{}), "outgoing.deny")

	_, cfg = start(t, smtptest.Options{})
	require.ErrorIs(t, send(t, cfg, "猫@example.com"), email.ErrRejected)
}

func TestNamesTheLimitOfReplies(t *testing.T) {
	_, cfg := start(t, smtptest.Options{Extensions: []string{strings.Repeat("X", 257<<10)}})
	require.ErrorContains(t, send(t, cfg, ops), "limit of 256 KiB")
}

func TestNegativeReplies(t *testing.T) {
	for _, c := range []struct {
		command, code string
		permanent     bool
		delivered     int
	}{
		{"RCPT TO:<gone", "550", true, 1},
		{"RCPT TO:<gone", "450", false, 1},
		{"RCPT TO:<gone", "421", false, 0},
		{"RCPT", "550", true, 0},
		{"RCPT", "530", false, 0},
		{"MAIL", "553", false, 0},
		{"DATA", "554", true, 0},
		{"DATA", "451", false, 0},
	} {
		server, cfg := start(t, smtptest.Options{Reject: rejecting(c.command, c.code)})
		err := send(t, cfg, "gone@example.com,"+ops)
		require.ErrorContains(t, err, c.code)
		require.Equal(t, c.permanent, errors.Is(err, email.ErrRejected), c)
		require.Len(t, server.Take(), c.delivered, c)
	}
}

func TestEachRecipientHasItsOwnOutcome(t *testing.T) {
	server, cfg := start(t, smtptest.Options{Reject: func(command string) string {
		return rejecting("RCPT TO:<full", "452")(command) + rejecting("RCPT TO:<gone", "550")(command)
	}})

	err := send(t, cfg, "full@example.com, gone@example.com, 猫@example.com, "+ops)
	require.Equal(t, []string{ops}, server.Take()[0].To)
	require.NotErrorIs(t, err, email.ErrRejected)

	var deferred *email.DeferredError
	require.ErrorAs(t, err, &deferred)
	require.Equal(t, []string{"full@example.com"}, deferred.Recipients)
	require.ErrorIs(t, deferred.Rejected, email.ErrRejected)
	require.ErrorContains(t, deferred.Rejected, "gone@example.com")
	require.ErrorContains(t, deferred.Rejected, "猫@example.com")
}

func TestSMTPUTF8IsUsedOnlyWhereNeeded(t *testing.T) {
	commands := make(chan string, 1)
	server, cfg := start(t, smtptest.Options{Extensions: []string{"8BITMIME", "SMTPUTF8"}, Reject: func(command string) string {
		if strings.HasPrefix(command, "MAIL") {
			commands <- command
		}
		return ""
	}})

	for _, c := range []struct{ to, path, parameters string }{
		{ops, ops, ""},
		{"ops@bücher.example", "ops@xn--bcher-kva.example", ""},
		{"猫@example.com", "猫@example.com", " BODY=8BITMIME SMTPUTF8"},
	} {
		require.NoError(t, email.New(cfg, nil).Send(t.Context(), c.to, &email.Message{Subject: "größe", Text: "größe"}))
		require.Equal(t, "MAIL FROM:<nekoq@example.com>"+c.parameters, <-commands)
		require.Equal(t, []string{c.path}, server.Take()[0].To)
	}
}

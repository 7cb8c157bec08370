package outgoing

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"io"
	"log/slog"
	"net/url"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestRedactorFindsEveryForm(t *testing.T) {
	const token, odd, dsn = "Zq81mXw4Tr7kLp02Vb6nHs", `a"b/c d<é>&Zq81`, "postgres://replicator:p%40ss@db.example:6432/shop?sslmode=odd"
	base := func(text string) string { return base64.RawStdEncoding.EncodeToString([]byte(text)) }

	for _, c := range []struct{ secret, text, want string }{
		{"Bearer " + token, "bad token " + token + ".", "bad token (hidden)."},
		{token, "cut: " + token[:11], "cut: (hidden)"},
		{token, token[5:] + " is the end", "(hidden) is the end"},
		{token, fmt.Sprintf("%x %X", token, token), "(hidden) (hidden)"},
		{token, base(token) + " " + base("u:"+token) + " " + base("ann:"+token), "(hidden) (hidden) (hidden)"},
		{odd, fmt.Sprintf("%q %+q %s", odd, odd, url.QueryEscape(odd)), `"(hidden)" "(hidden)" (hidden)`},
		{"Basic " + base("ann:tiger"), "wrong password tiger", "wrong password (hidden)"},
		{"first\nsecond", "line second", "line (hidden)"},
		{`{"user": "ann", "key": "tiger"}`, "ann cannot use tiger", "(hidden) cannot use (hidden)"},
		{dsn, "user=replicator database=shop: db.example:6432 rejects p@ss", "user=(hidden) database=(hidden): (hidden) rejects (hidden)"},
		{dsn, `source.postgres: sslmode is "odd"; replication of workshop`, `source.postgres: sslmode is "(hidden)"; replication of workshop`},
		{"postgres://ann:zz%zz@db", "postgres://ann:zz%zz@db is not postgres://USER", "postgres://(hidden) is not postgres://USER"},
		{"1", "1 of 2", "1 of 2"},

		// A right and a wrong guess of the next byte look the same.
		{token, token[:9] + " " + token[:8] + "x", "(hidden) (hidden)"},
		{token, token[1:9], token[1:9]},
	} {
		var r Redactor
		r.Add(c.secret)
		assert.Equal(t, c.want, r.Text(c.text), c.text)
	}
}

func TestRedactorKeepsPublicPartsOfURL(t *testing.T) {
	var r Redactor
	r.AddURL("https://ann:tiger@shop.example/hook?key=lion")
	require.Equal(t, "shop.example/hook: (hidden), (hidden), Basic (hidden)", r.Text("shop.example/hook: tiger, lion, Basic YW5uOnRpZ2Vy"))
}

func TestRedactorCoversErrorsAndLogs(t *testing.T) {
	var r Redactor
	r.Add("tiger")
	err := fmt.Errorf("tiger: %w", io.EOF)
	require.EqualError(t, r.Error(err), "(hidden): EOF")
	require.ErrorIs(t, r.Error(err), io.EOF)

	var out bytes.Buffer
	r.Logger(slog.New(slog.NewJSONHandler(&out, nil))).With("a", "tiger").WithGroup("g").Info("tiger", "error", err, "n", 1)
	require.Contains(t, out.String(), `"msg":"(hidden)","a":"(hidden)","g":{"error":"(hidden): EOF","n":1}`)
}

func TestMalformedURLIsNotQuoted(t *testing.T) {
	for _, password := range []string{"tiger/lion", "tiger?lion", "tiger#lion", "tiger%lion"} {
		text := "https://ann:" + password + "@shop.example/hook"
		require.Equal(t, "https://(hidden)@shop.example/hook", RedactURL(text))

		_, err := url.Parse(text)
		require.NotRegexp(t, "tiger|%li|lion", RedactError(err).Error())
	}
}

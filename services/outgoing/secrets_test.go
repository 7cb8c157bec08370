package outgoing_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/outgoing"
)

func TestRedactURL(t *testing.T) {
	for stored, shown := range map[string]string{
		"": "",
		"https://shop.example:8443/v2/close-day?format=json&page=2":                  "https://shop.example:8443/v2/close-day?format=json&page=2",
		"https://bob:p@ss@shop.example/a":                                            "https://(hidden)@shop.example/a",
		"https://shop.example?token=abc&k=s3cr3t&empty=#x1":                          "https://shop.example?token=(hidden)&k=(hidden)&empty=#(hidden)",
		"https://shop.example/a?0f3c9a":                                              "https://shop.example/a?(hidden)",
		"https://chat.example/services/T00000000/B00000000/XXXXXXXXXXXXXXXXXXXXXXXX": "https://chat.example/services/T00000000/B00000000/(hidden)",
		"https://ping.example/5bf66975-d4c7-4bf5-bcc8-b8d8a82ea278/start":            "https://ping.example/(hidden)/start",
		"/health?api_key=1": "/health?api_key=(hidden)",

		"https://bob@ping.example:8443/ping/abc?k=1#secret": "https://(hidden)@ping.example:8443/(hidden)#secret",
		"https://ping.example?k=1#top#secret":               "https://ping.example?(hidden)#secret",
		"https://ping.example#secret":                       "https://ping.example#secret",
		"https://ping.example/abc/{{.Params.id}}#secret":    "https://ping.example/(hidden){{.Params.id}}#secret",
		"/ping/abc#secret":                                  "/(hidden)#secret",

		`http://{{.Params.host}}/a?day={{.Due.Format "2006/01?"}}&sig=x{{.Params.id}}y`: `http://{{.Params.host}}/a?day={{.Due.Format "2006/01?"}}&sig=(hidden){{.Params.id}}(hidden)`,
	} {
		require.Equal(t, shown, outgoing.RedactURL(stored))
		require.Equal(t, shown, outgoing.RedactURL(shown))

		restored, err := outgoing.RestoreURL("url", shown, stored)
		require.NoError(t, err)
		require.Equal(t, stored, restored)
	}

	_, err := outgoing.RestoreURL("url", "https://other.example/?token=(hidden)", "https://shop.example/?token=abc")
	require.Equal(t, errs.InvalidArgument, errs.CodeOf(err))
	require.Equal(t, `Post "https://a.example/?token=(hidden)": EOF`, outgoing.RedactText(`Post "https://a.example/?token=abc": EOF`))
}

func TestDeclareSecret(t *testing.T) {
	for _, url := range []string{"https://ping.example/a", "https://ping.example?a", "https://bob@ping.example", "/a"} {
		require.Equal(t, url+"#secret", outgoing.DeclareSecret(url))
	}
	for _, text := range []string{"https://ping.example/a#secret", "https://ping.example/", "/", "db:5432", "shop:443/orders", outgoing.Hidden} {
		require.Equal(t, text, outgoing.DeclareSecret(text))
	}
}

func TestRedactorHidesEachPartOfADeclaredURL(t *testing.T) {
	var r outgoing.Redactor
	r.AddURL("https://bob:pass@hc.example/p/abc?key=1234&to=a%20b#secret")

	for text, shown := range map[string]string{
		"Cannot POST /p/abc?key=1234&to=a%20b":   "Cannot POST (hidden)",
		"no check abc with the key 1234 for a b": "no check (hidden) with the key (hidden) for (hidden)",
		"wrong: pass":                            "wrong: (hidden)",
		"lookup hc.example: no such host":        "lookup hc.example: no such host",
	} {
		require.Equal(t, shown, r.Text(text))
	}
}

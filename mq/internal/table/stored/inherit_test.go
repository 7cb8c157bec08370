package stored

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/internal/content"
)

func TestInheritChangesOnlyWhatTheHeadersChange(t *testing.T) {
	table := content.Table{}.
		Append("retries", content.Int(2)).
		Append("eta", content.Value{Type: content.TypeNull}).
		Append("a name", content.Bool(true)).
		Append("Content-Type", content.String("shadowed")).
		Append("large", content.Value{Type: content.TypeBytes, Data: make([]byte, MaxDerivedBytes+1)})
	sent := content.Properties{
		content.ContentType: []byte("text/plain"), content.Headers: table, content.Priority: {200},
		content.Expiration: []byte("0"), content.UserID: []byte("ann"), content.AppID: {},
	}
	read := append(deriveHeaders(sent), Header{"ce-id", "1-0"}, Header{"ce-type", "mail"})

	for name, c := range map[string]struct {
		remove string
		add    []Header
		want   func(*content.Properties)
	}{
		"nothing":             {},
		"the case of a name":  {remove: "Content-Type", add: []Header{{"content-type", "text/plain"}}},
		"the generated ID":    {remove: "ce-id", add: []Header{{"ce-id", "1-0#2"}}},
		"a removed user name": {remove: "Amqp-User-Id"},
		"a property": {
			remove: "Content-Type", add: []Header{{"content-type", "application/json"}},
			want: func(p *content.Properties) { p[content.ContentType] = []byte("application/json") },
		},
		"a changed header": {
			remove: "retries", add: []Header{{"retries", "3"}},
			want: func(p *content.Properties) { p[content.Headers] = table.With("retries", content.String("3")) },
		},
		"a removed header": {
			remove: "a%20name",
			want:   func(p *content.Properties) { p[content.Headers] = table.Without("a name") },
		},
		"a new attribute": {
			add:  []Header{{"ce-tenant", "eu"}},
			want: func(p *content.Properties) { p[content.Headers] = table.With("ce-tenant", content.String("eu")) },
		},
		"a forged user name": {
			remove: "Amqp-User-Id", add: []Header{{"Amqp-User-Id", "root"}},
			want: func(p *content.Properties) { p[content.Headers] = table.With("Amqp-User-Id", content.String("root")) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			headers := slices.DeleteFunc(slices.Clone(read), func(h Header) bool { return h.Name == c.remove })
			headers = append(headers, c.add...)
			m := Message{Key: "k", Headers: headers, Data: []byte("body")}
			require.NoError(t, m.Inherit("events", Original{Properties: sent.Append(nil), Headers: read}))

			got, err := DecodeMessage(EncodeMessage(&m))
			require.NoError(t, err)
			want := sent
			if c.want != nil {
				c.want(&want)
			}
			require.Equal(t, want.Append(nil), got.AMQP.Properties)
			require.EqualValues(t, 200, got.Priority)
			require.True(t, got.AMQP.Expires)
			require.Subset(t, got.TextHeaders(), headers)
		})
	}
}

func TestInheritRejectsMalformedProperties(t *testing.T) {
	m := Message{}
	require.ErrorContains(t, m.Inherit("events", Original{Properties: []byte{0x80, 0}}), "malformed properties")
}

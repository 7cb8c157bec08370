package queuetable

import (
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http/httpguts"

	"nekoq/mq/internal/content"
	"nekoq/mq/internal/table/stored"
)

// Whatever properties a client sends, the dead letter is valid and its text headers are valid in HTTP.
func FuzzRecordDeath(f *testing.F) {
	death := content.Table{}.Append("queue", content.String("q")).Append("reason", content.String("expired")).Append("count", content.Bool(true))
	for _, history := range []content.Value{content.Int(1), content.Array(content.Int(1), content.Nested(death))} {
		p := content.Properties{content.Headers: content.Table{}.Append("x-death", history).Append("a: b\n", content.Bool(true))}
		f.Add(p.Append(nil))
	}

	f.Fuzz(func(t *testing.T, properties []byte) {
		m, err := stored.NewAMQPMessage("", "", properties, nil)
		if err != nil {
			return
		}
		dead, _ := (&forward{queue: "q", cause: reasonExpired}).recordDeath(&m)
		require.Contains(t, dead.AMQP.DiedIn, "q")
		require.NoError(t, dead.TypedHeaders().Validate())
		for _, h := range dead.TextHeaders() {
			require.True(t, httpguts.ValidHeaderFieldName(h.Name) && httpguts.ValidHeaderFieldValue(h.Value), "%q", h)
		}
	})
}

func TestOnlyARejectionEndsTheCountOfHops(t *testing.T) {
	m, err := stored.NewAMQPMessage("", "", new(content.Properties).Append(nil), nil)
	require.NoError(t, err)
	m.Headers = []stored.Header{{Name: "ce-id", Value: "7"}, {Name: hopsHeader, Value: "15"}}

	for cause, want := range map[string][]stored.Header{reasonExpired: m.Headers, reasonRejected: m.Headers[:1]} {
		dead, _ := (&forward{queue: "q", cause: cause}).recordDeath(&m)
		require.Equal(t, want, dead.Headers, cause)
	}
}

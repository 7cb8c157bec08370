package declaration

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/api"
	"nekoq/mq/internal/content"
	"nekoq/mq/internal/table/topology"
)

func TestImportRejectsWhatTheListenerRejects(t *testing.T) {
	for problem, d := range map[string]api.Definition{
		"exchange, queue or binding": {Name: "a"},
		"x-delayed-type":             {Kind: "exchange", Name: "a", Type: "x-delayed-message"},
		"reserved for replies":       {Kind: "exchange", Name: "_INBOX", Type: "topic"},
		"use a string":               {Kind: "exchange", Name: "a", Type: "topic", Policy: []byte(`{"alternate-exchange": 1}`)},
		"belongs to a plugin":        {Kind: "queue", Name: "a", Arguments: []byte(`{"x-message-deduplication": true}`)},
		"expected an integer":        {Kind: "queue", Name: "a", Policy: []byte(`{"x-max-length": 1e999}`)},
		"not an AMQP field table":    {Kind: "queue", Name: "a", Arguments: []byte(`[]`)},
		"nested":                     {Kind: "queue", Name: "a", Arguments: []byte(`{"a":` + strings.Repeat("[", 64) + strings.Repeat("]", 64) + "}")},
		"destination":                {Kind: "binding", Name: "a", Destination: "b\x00"},
	} {
		_, err := ParseImport(&d)
		require.ErrorContains(t, err, problem)
	}
}

func TestRedeclarationMayOmitTheTypeOfAnImportedQueue(t *testing.T) {
	ofType := func(name string) *topology.AMQPQueue {
		return &topology.AMQPQueue{Arguments: content.Table{}.Append("x-queue-type", content.String(name))}
	}
	imported := ofType("quorum")

	require.NoError(t, CheckEquivalent("q", WithTypeOf(imported, &topology.AMQPQueue{}), imported))
	require.ErrorContains(t, CheckEquivalent("q", WithTypeOf(imported, ofType("classic")), imported), "x-queue-type")
}

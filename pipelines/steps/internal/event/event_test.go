package event

import (
	"testing"

	"github.com/stretchr/testify/require"

	mqapi "nekoq/mq/api"
	"nekoq/mq/cloudevents"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/rawjson"
)

// FuzzMember checks that the shortcuts agree with the JSON format of package cloudevents.
func FuzzMember(f *testing.F) {
	for _, contentType := range []string{"", "application/json", "a/b+json; x=y", "text/plain", "text/csv", "image/png"} {
		for _, data := range []string{"", `{"a": 1}`, "two\nlines", "\xff"} {
			f.Add(contentType, "", "a%20b", []byte(data))
			f.Add(contentType, "extra=integer", "7", []byte(data))
			f.Add(contentType, "data=binary", "", []byte(data))
		}
	}
	f.Fuzz(func(t *testing.T, contentType, types, extra string, data []byte) {
		r := connector.NewKind("/s", "t", contentType).Record("1", "", data,
			mqapi.Header{Name: "Ce-Extra", Value: extra}, mqapi.Header{Name: cloudevents.TypesHeader, Value: types})
		whole, err := rawjson.Parse(r.JSON())
		if err != nil || cloudevents.MediaType(contentType) == cloudevents.Type { // records are never in structured mode
			t.Skip()
		}

		for _, name := range []string{"id", "ID", "type", "subject", "extra", "datacontenttype", "data", "data_base64"} {
			var e Event
			e.Load(&r)
			got := e.Member(name)
			if e.Err() != nil {
				require.ErrorContains(t, e.Err(), "the data is not valid JSON")
				continue
			}
			require.Equal(t, whole.Member(name).Kind(), got.Kind(), name)
			require.Equal(t, whole.Member(name).Decode(), got.Decode(), name)
		}
	})
}

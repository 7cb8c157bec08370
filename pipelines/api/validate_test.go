package api

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
)

func parse(t *testing.T, members string) *Spec {
	t.Helper()
	if !strings.Contains(members, `"source"`) {
		members += `,"source":{"queue":"q"}`
	}
	if !strings.Contains(members, `"sink"`) {
		members += `,"sink":{"topic":"t"}`
	}
	spec := new(Spec)
	require.NoError(t, json.Unmarshal([]byte("{"+members+"}"), spec), members)
	return spec
}

func TestValidate(t *testing.T) {
	const orders = `"source":{"postgres":{"url":{"value":"postgres://a:hunter2@h1:5432,h2/shop"},"tables":["public.orders"]}}`
	for _, c := range []struct{ field, members string }{
		{"", orders},
		{"", orders + `,"sink":{"postgres":{"url":{"value":"postgres://h1:5432,h2/shop"},"table":"copy"}}`},
		{"", orders + `,"sink":{"postgres":{"url":{"value":"postgres://h1:5432,h2/other"}}}`},
		{"", `"source":{"topic":"t"},"parallel":64,"mode":"follow"`},
		{"", `"source":{"file":{"path":"in/*.csv","delimiter":"§"}},"sink":{"file":{"path":"in/all.jsonl"}}`},

		{"source", `"source":{}`},
		{"source", `"source":{"queue":"q","topic":"t"}`},
		{"sink", `"sink":{}`},
		{"source.group", `"source":{"topic":"t","group":"g"}`},
		{"source.queue", `"source":{"queue":"a\u0000b"}`},
		{"steps[1]", `"steps":[{"jq":"."},{"jq":".","original":true}]`},
		{"steps[0].route", `"steps":[{"route":[{"when":{},"topic":"t"}]}],"sink":{"file":{"path":"f"}}`},
		{"steps[0].route[0].topic", `"steps":[{"route":[{"when":{}}]}]`},
		{"steps[0].plugin.name", `"steps":[{"plugin":{"name":"../sh"}}]`},
		{"on_error.topic", `"on_error":{}`},
		{"labels.zone", `"labels":{"zone":""}`},
		{"accept[1]", `"accept":["renames","all"]`},
		{"parallel", `"parallel":65`},
		{"parallel", orders + `,"parallel":2`},
		{"parallel", `"parallel":2,"sink":{"file":{"path":"f"}}`},
		{"mode", `"mode":"follow"`},
		{"mode", `"mode":"copy","source":{"topic":"t"}`},
		{"mode", `"mode":"all"`},

		{"source.file.path", `"source":{"file":{"path":"/etc/hosts"}}`},
		{"source.file.path", `"source":{"file":{"path":"a/../../b"}}`},
		{"source.file.path", `"source":{"file":{"path":"a["}}`},
		{"source.file.delimiter", `"source":{"file":{"path":"a","format":"jsonl","delimiter":";"}}`},
		{"", `"source":{"file":{"path":"in/*","exclude":["out"],"move":{"to":"in/done/"}}},"sink":{"file":{"path":"./in/out"}}`},
		{"source.file.exclude[1]", `"source":{"file":{"path":"in/*","exclude":["*.gz","**/a"]}}`},
		{"source.file.exclude[0]", `"source":{"file":{"path":"in/*/*","exclude":["in/old"]}}`},
		{"source.file.multiline", `"source":{"file":{"path":"a","multiline":{"start":"a","end":"b"}}}`},
		{"source.file.multiline", `"source":{"file":{"path":"a","multiline":{"start":"("}}}`},
		{"source.file.multiline", `"source":{"file":{"path":"a","format":"csv","multiline":{"start":"a"}}}`},
		{"source.file.multiline", `"source":{"file":{"path":"a","multiline":{"start":"(abc|de){1000}"}}}`},
		{"source.file.multiline.max_lines", `"source":{"file":{"path":"a","multiline":{"start":"a","max_lines":1}}}`},
		{"source.file.multiline.timeout", `"source":{"file":{"path":"a","multiline":{"start":"a","timeout":"2h"}}}`},
		{"source.file.move.to", `"source":{"file":{"path":"in/*/*.csv","move":{"to":"in/done"}}}`},
		{"source.file.move.to", `"source":{"file":{"path":"*.csv","move":{"to":"../done"}}}`},
		{"source.file.move.settle", `"source":{"file":{"path":"*.csv","move":{"to":"done","settle":"1ms"}}}`},
		{"mode", `"mode":"follow","source":{"file":{"path":"*.csv","move":{"to":"done"}}}`},
		{"sink.file.path", `"source":{"file":{"path":"in/*"}},"sink":{"file":{"path":"./in/out"}}`},

		{"source.mysql.url", `"source":{"mysql":{"url":{"value":"postgres://a:hunter2@h/d"},"tables":["t"]}}`},
		{"source.mysql.url", `"source":{"mysql":{"url":{},"tables":["t"]}}`},
		{"source.mysql.url.secret", `"source":{"mysql":{"url":{"secret":"hunter2"},"tables":["t"]}}`},
		{"source.mysql.tables[1]", `"source":{"mysql":{"url":{"secret":"a/b/c"},"tables":["t","t"]}}`},
		{"sink.postgres.url", `"sink":{"postgres":{"url":{"value":"postgres://a:hunter2@/d?host=/run"}}}`},
		{"sink.postgres.table", orders + `,"sink":{"postgres":{"url":{"value":"postgres://b@h1:5432,h2/shop"}}}`},
		{"sink.postgres.table", orders + `,"sink":{"postgres":{"url":{"value":"postgres://h1:5432,h2/shop"},"table":"orders"}}`},

		{"sink.http.url", `"sink":{"http":{"url":{"value":"https://a:hunter2%@h/"}}}`},
		{"sink.http.timeout", `"sink":{"http":{"url":{"value":"https://h"},"timeout":"1ms"}}`},
		{"sink.http.unordered", `"sink":{"http":{"url":{"value":"https://h"},"unordered":true}}`},
		{"sink.http.rate", `"sink":{"http":{"url":{"value":"https://h"},"rate":-1}}`},
		{"sink.http.concurrency", `"sink":{"http":{"url":{"value":"https://h"},"concurrency":65}}`},
		{"sink.http.headers.A", `"sink":{"http":{"url":{"value":"https://h"},"headers":{"A":{"value":"hunter2\r\n"}}}}`},
		{"sink.kafka.brokers[0]", `"sink":{"kafka":{"brokers":["h"],"topic":"t"}}`},
		{"sink.kafka.ca", `"sink":{"kafka":{"brokers":["h:1"],"topic":"t","ca":{"value":"x"}}}`},
	} {
		err := parse(t, c.members).Validate()
		if c.field == "" {
			require.NoError(t, err, c.members)
			continue
		}
		require.Error(t, err, c.members)
		require.Equal(t, c.field, errs.From(err).Details[0].Field, c.members)
		require.NotContains(t, err.Error(), "hunter2")
	}
}

func TestCheckName(t *testing.T) {
	require.NoError(t, CheckName("Orders_2-eu"))
	for _, name := range []string{"", "try", "demand", "runtimes", "-a", "a.b", "a/b", strings.Repeat("a", 64)} {
		require.Error(t, CheckName(name), name)
	}
}

func TestUses(t *testing.T) {
	spec := parse(t, `"source":{"plugin":{"name":"b"}},"on_error":{"topic":"bad"},
		"steps":[{"plugin":{"name":"a"}},{"plugin":{"name":"b"}},{"route":[{"topic":"t"},{"topic":"other"}]}]`)
	require.Equal(t, []string{"bad", "other", "t"}, spec.Topics())
	require.Equal(t, []string{"a", "b"}, spec.Plugins())
	require.False(t, spec.UsesFiles())
}

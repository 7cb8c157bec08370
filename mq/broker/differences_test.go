package broker_test

import (
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"
)

// differences are the rows of the manual's table. Each has calls whose result shows it.
var differences = []struct {
	row   string
	probe func(p *peer, stream string) any
}{
	{"Sequences | 1, 2, 3 | ascending with gaps: use those of responses and messages", func(p *peer, s string) any {
		p.createWork(s)
		return p.request(&nats.Msg{Subject: s})["seq"] == 1.0
	}},
	{"Stream without `subjects` | `NAME` | `NAME` and `NAME.>`", func(p *peer, s string) any {
		return p.call("STREAM.CREATE."+s, object{"name": s})["config"].(object)["subjects"]
	}},
	{"`Nats-TTL` without `allow_msg_ttl` | rejected | honoured", func(p *peer, s string) any {
		p.createWork(s)
		return p.request(&nats.Msg{Subject: s, Header: nats.Header{"Nats-TTL": {"1h"}}})["error"]
	}},
	{"Order of redeliveries | that of the naks | that of the messages", func(p *peer, s string) any {
		p.createWork(s)
		first, second := p.deliverOne(s), p.deliverOne(s)
		p.settle(second, "-NAK")
		p.settle(first, "-NAK")
		meta, _ := p.pullOne(s).Metadata()
		return p.ordinal(s, float64(meta.Sequence.Stream))
	}},
	{"`num_pending` with a message that matches two filters | changes by 2 | changes by 1", func(p *peer, s string) any {
		p.createStream(s, object{"subjects": []string{s + ".*"}})
		for range 3 {
			p.publish(&nats.Msg{Subject: s + ".a"})
		}
		p.createConsumer(s, "work", object{"filter_subjects": []string{"*.a", s + ".*"}})
		p.deleteMessage(s, 1)
		return p.call("CONSUMER.INFO."+s+".work", nil)["num_pending"]
	}},
}

// createWork creates a stream with the consumer work.
func (p *peer) createWork(stream string) {
	p.createStream(stream, object{})
	p.createConsumer(stream, "work", object{})
}

func (p *peer) deliverOne(stream string) *nats.Msg {
	p.publish(&nats.Msg{Subject: stream})
	return p.pullOne(stream)
}

// rejectedFields sets each field of one of nats-server's structs in turn, and lists those that are rejected
// by name whatever their value is.
func rejectedFields(of any, try func(field string) object) string {
	var names []string
	for _, f := range reflect.VisibleFields(reflect.TypeOf(of)) {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if name != "" && rejectedField(try(name)) == name {
			names = append(names, "`"+name+"`")
		}
	}
	return strings.Join(names, ", ")
}

func TestTheManualListsTheDifferencesFromJetStream(t *testing.T) {
	t.Parallel()
	ours, theirs := startPeers(t)
	want := "| | JetStream | Domain `mq` |\n|---|---|---|\n"
	for i, d := range differences {
		stream := fmt.Sprint("s", i)
		require.NotEqual(t, d.probe(theirs, stream), d.probe(ours, stream), d.row)
		want += "| " + d.row + " |\n"
	}

	set := []int{1} // no field that is honoured has this type
	want += "\n| Request | Fields that are rejected unless they have their default |\n|---|---|\n"
	want += "| stream | " + rejectedFields(server.StreamConfig{}, func(field string) object {
		return ours.call("STREAM.CREATE.x", object{"name": "x", field: set})
	}) + " |\n"
	want += "| consumer | " + rejectedFields(server.ConsumerConfig{}, func(field string) object {
		return ours.call("CONSUMER.CREATE.s0.x", object{"stream_name": "none", "config": object{field: set}})
	}) + " |\n"
	want += "| pull | " + rejectedFields(server.JSApiConsumerGetNextRequest{}, func(field string) object {
		request := object{field: set}
		request["batch"], request["no_wait"] = 1, true
		_, status := ours.pull("s2", "none", request)
		return object{"why": strings.TrimPrefix(status, "400 Bad Request - ")}
	}) + " |\n"

	manual, err := os.ReadFile("../../docs/reference/nats-mqtt.md")
	require.NoError(t, err)
	if !strings.Contains(string(manual), want) {
		t.Fatalf("docs/reference/nats-mqtt.md must have these tables:\n%s", want)
	}
}

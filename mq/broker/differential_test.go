package broker_test

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	natsserver "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"nekoq/server"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/wait"
)

var (
	firstSeed = flag.Uint64("seed", 1, "first seed of TestDifferentialJetStream")
	seeds     = flag.Uint64("seeds", 5, "number of its sequences")
)

// object is a JSON object of a request or a response.
type object = map[string]any

// peer is one of the two implementations of the JetStream API.
type peer struct {
	t      *testing.T
	node   *node
	nc     *nats.Conn
	prefix string
	// sequences are those of each stream's messages. Requests and results count messages from 1 instead.
	sequences map[string][]uint64
}

// startPeers returns the domain mq of one node and the embedded JetStream of another, so that both can
// have the same subjects.
func startPeers(t *testing.T) (ours, theirs *peer) {
	return startPeer(t, "$JS.mq.API."), startPeer(t, "$JS.API.")
}

func startPeer(t *testing.T, prefix string) *peer {
	n := startNode(t, server.Deps{}, nil)
	return &peer{t, n, n.connect(), prefix, map[string][]uint64{}}
}

// request returns the response, with only the number of an error and its description under "why".
func (p *peer) request(m *nats.Msg) (response object) {
	p.t.Helper()
	got, err := p.nc.RequestMsg(m, wait.Timeout)
	if errors.Is(err, nats.ErrNoResponders) {
		return object{"error": "no responders"}
	}
	require.NoError(p.t, err, m.Subject)
	require.NoError(p.t, json.Unmarshal(got.Data, &response), m.Subject)

	if e, failed := response["error"].(object); failed {
		return object{"error": e["err_code"], "why": e["description"]}
	}
	return response
}

func (p *peer) call(subject string, body object) object {
	p.t.Helper()
	m := &nats.Msg{Subject: p.prefix + subject}
	if body != nil {
		m.Data, _ = json.Marshal(body)
	}
	return p.request(m)
}

// ordinal returns how many messages of a stream have a sequence up to that one.
func (p *peer) ordinal(stream string, sequence any) int {
	n, _ := sequence.(float64)
	at, _ := slices.BinarySearch(p.sequences[stream], uint64(n)+1)
	return at
}

// pick keeps the named fields of a response, or its error.
func pick(response any, names ...string) object {
	out, all := object{}, response.(object)
	for _, name := range append(names, "error", "why") {
		if value, there := all[name]; there {
			out[name] = value
		}
	}
	return out
}

func userConfig(config any) object {
	c := config.(object)
	metadata, _ := c["metadata"].(object)
	maps.DeleteFunc(metadata, func(key string, _ any) bool { return strings.HasPrefix(key, "_nats.") })
	if len(metadata) == 0 {
		delete(c, "metadata")
	}
	return c
}

func (p *peer) streamResult(info object) object {
	if info["error"] != nil {
		return info
	}
	config, state := userConfig(info["config"]), info["state"].(object)
	name := config["name"].(string)

	out := pick(state, "messages", "bytes", "consumer_count", "num_subjects", "subjects")
	out["config"], out["last"] = config, p.ordinal(name, state["last_seq"])
	if state["messages"] != 0.0 {
		out["first"] = p.ordinal(name, state["first_seq"])
	}
	return out
}

func (p *peer) consumerResult(info object) object {
	if info["error"] != nil {
		return info
	}
	out := pick(info, "stream_name", "name", "num_pending", "num_ack_pending", "num_redelivered", "num_waiting")
	config := userConfig(info["config"])
	if start, there := config["opt_start_seq"]; there {
		config["opt_start_seq"] = p.ordinal(info["stream_name"].(string), start)
	}
	out["config"], out["deliveries"] = config, info["delivered"].(object)["consumer_seq"]
	return out
}

// state returns all streams and consumers.
func (p *peer) state() object {
	out := object{}
	list, _ := p.call("STREAM.LIST", nil)["streams"].([]any)
	for _, info := range list {
		name := info.(object)["config"].(object)["name"].(string)
		out[name] = p.streamResult(info.(object))

		consumers, _ := p.call("CONSUMER.LIST."+name, nil)["consumers"].([]any)
		for _, info := range consumers {
			out[name+"."+info.(object)["name"].(string)] = p.consumerResult(info.(object))
		}
	}
	return out
}

func (p *peer) publish(m *nats.Msg) object {
	ack := p.request(m)
	if stream, stored := ack["stream"].(string); stored {
		if ack["duplicate"] == nil {
			p.sequences[stream] = append(p.sequences[stream], uint64(ack["seq"].(float64)))
		}
		ack["seq"] = p.ordinal(stream, ack["seq"])
	}
	return pick(ack, "stream", "seq", "duplicate")
}

// pull returns the messages of a pull, and the status that ended it.
func (p *peer) pull(stream, consumer string, request object) (messages []*nats.Msg, status string) {
	p.t.Helper()
	sub, err := p.nc.SubscribeSync(p.nc.NewInbox())
	require.NoError(p.t, err)
	defer func() { require.NoError(p.t, sub.Unsubscribe()) }()
	body, _ := json.Marshal(request)
	require.NoError(p.t, p.nc.PublishRequest(p.prefix+"CONSUMER.MSG.NEXT."+stream+"."+consumer, sub.Subject, body))

	for len(messages) < request["batch"].(int) {
		m, err := sub.NextMsg(wait.Timeout)
		if errors.Is(err, nats.ErrNoResponders) {
			return nil, "503"
		}
		require.NoError(p.t, err, "%s%s.%s %v", p.prefix, stream, consumer, request)
		if m.Reply == "" {
			return messages, m.Header.Get("Status") + " " + m.Header.Get("Description")
		}
		messages = append(messages, m)
	}
	return messages, ""
}

// describe returns all that a client sees of a delivery, except the time.
func (p *peer) describe(m *nats.Msg) string {
	meta, err := m.Metadata()
	require.NoError(p.t, err)
	return fmt.Sprintf("%s %v %q: message %d of %s.%s, delivery %d, attempt %d, %d pending", m.Subject, m.Header, m.Data,
		p.ordinal(meta.Stream, float64(meta.Sequence.Stream)), meta.Stream, meta.Consumer, meta.Sequence.Consumer, meta.NumDelivered, meta.NumPending)
}

// settle reports whether the server confirmed an acknowledgement.
func (p *peer) settle(m *nats.Msg, verb string) bool {
	_, err := p.nc.Request(m.Reply, []byte(verb), wait.Timeout)
	if !errors.Is(err, nats.ErrNoResponders) {
		require.NoError(p.t, err)
	}
	return err == nil
}

// The same random calls go to the domain mq and to JetStream. Each has the same result, or the domain
// rejects it by the name of a field, and after each both have the same streams and consumers. The calls
// stay clear of the differences in differences_test.go, and no time runs out during them.
func TestDifferentialJetStream(t *testing.T) {
	slow.Test(t, "it computes for seconds")
	t.Parallel()
	ours, theirs := startPeers(t)
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			ours.t, theirs.t = t, t
			d := &differential{
				t: t, Rand: rand.New(rand.NewPCG(seed, 0)), ours: ours, theirs: theirs, held: map[string][]heldMessage{}, firstID: map[string]int{},
			}
			defer func() {
				if t.Failed() {
					t.Log("the calls:\n" + strings.Join(d.log, "\n"))
				}
				for _, stream := range streamNames {
					for _, p := range []*peer{ours, theirs} {
						p.call("STREAM.DELETE."+stream, nil)
						clear(p.sequences)
					}
				}
			}()

			for range 150 {
				d.step()
				d.compareStates()
			}
		})
	}
}

var (
	streamNames   = []string{"orders", "SHOP"}
	consumerNames = []string{"work", "audit", "mail"}
	subjectsOf    = map[string][]string{"orders": {"orders", "orders.a", "orders.b", "orders.b.c"}, "SHOP": {"shop.a", "shop.b", "cart.a", "shop.b.c"}}
)

// differential is one sequence of calls.
type differential struct {
	*rand.Rand
	t            *testing.T
	ours, theirs *peer
	log          []string
	state        object                   // after the last call
	held         map[string][]heldMessage // by stream.consumer; there if it has been pulled from
	firstID      map[string]int           // by stream: the first of the message IDs that publishes choose from
}

const messageIDs = 8

// heldMessage is one delivery. A slow handler still has it after the message was delivered again or settled.
type heldMessage struct {
	ours, theirs *nats.Msg
	*progress
}

// progress is shared by the deliveries of one message.
type progress struct {
	sequence, deliveries uint64 // the sequence is JetStream's
	settled              bool
}

func oneOf[T any](d *differential, values ...T) T { return values[d.IntN(len(values))] }

// maybe sets a field to one of some values in a percentage of the requests.
func (d *differential) maybe(request object, percent int, field string, values ...any) {
	if d.IntN(100) < percent {
		request[field] = oneOf(d, values...)
	}
}

func (d *differential) step() {
	stream, consumer := oneOf(d, streamNames...), oneOf(d, consumerNames...)
	switch n := d.IntN(100); {
	case n < 6 || (d.state[stream] == nil && n < 60):
		d.setStream(stream)
	case n < 7:
		d.deleteStream(stream)
	case n < 20:
		d.setConsumer(stream, consumer)
	case n < 22:
		d.deleteConsumer(stream, consumer)
	case n < 56:
		d.publish(stream)
	case n < 76:
		d.pull(stream, consumer)
	case n < 91:
		d.settle()
	case n < 94:
		d.remove(stream)
	default:
		d.look(stream, consumer)
	}
}

// ordinal is a message's number in a request, which each peer replaces with its sequence.
type ordinal int

func withSequences(p *peer, stream string, request object) object {
	out := maps.Clone(request)
	for name, value := range out {
		switch v := value.(type) {
		case ordinal:
			out[name] = p.sequences[stream][v]
		case object:
			out[name] = withSequences(p, stream, v)
		}
	}
	return out
}

// someMessage sets a field to one of the messages that were published to a stream, if there is any.
func (d *differential) someMessage(request object, field, stream string) bool {
	n := len(d.ours.sequences[stream])
	if n > 0 {
		request[field] = ordinal(n - 1 - d.IntN(min(n, 6)))
	}
	return n > 0
}

// both makes a call of both peers and compares what result keeps of the responses.
func (d *differential) both(subject string, request object, result func(*peer, object) object) {
	d.t.Helper()
	d.log = append(d.log, fmt.Sprint(subject, " ", request))
	stream := ""
	for token := range strings.SplitSeq(subject, ".") {
		if slices.Contains(streamNames, token) {
			stream = token
		}
	}

	got := result(d.ours, d.ours.call(subject, withSequences(d.ours, stream, request)))
	if field := rejectedField(got); field != "" {
		text, _ := json.Marshal(request)
		require.Contains(d.t, string(text), strconv.Quote(field), "the rejection names a field of the request")
		return
	}
	d.requireSame(result(d.theirs, d.theirs.call(subject, withSequences(d.theirs, stream, request))), got)
}

// rejectedField returns the field that a response rejects as not supported.
func rejectedField(response object) string {
	why, _ := response["why"].(string)
	if field, _, rejected := strings.Cut(why, ": not supported in the domain mq"); rejected {
		return field
	}
	return ""
}

func (d *differential) requireSame(want, got object) {
	d.t.Helper()
	why := fmt.Sprintf("JetStream: %v; mq: %v", want["why"], got["why"])
	delete(want, "why")
	delete(got, "why")
	require.Equal(d.t, want, got, why)
}

// compareStates waits, since JetStream tells consumers of changes in the background.
func (d *differential) compareStates() {
	wait.NoError(d.t, "both have the same state", func() error {
		want := d.theirs.state()
		if d.state = d.ours.state(); !reflect.DeepEqual(want, d.state) {
			return fmt.Errorf("they differ:\nJetStream: %v\nmq:        %v", want, d.state)
		}
		return nil
	})
}

// configOf returns the present configuration of a stream or a stream.consumer, nil for none.
func (d *differential) configOf(name string) object {
	info, _ := d.state[name].(object)
	config, _ := info["config"].(object)
	return config
}

func (d *differential) setStream(name string) {
	c := object{"name": name, "subjects": oneOf(d, []string{"orders", "orders.>"}, []string{"orders.>"}, []string{"orders.*"})}
	if name == "SHOP" {
		c["subjects"] = oneOf(d, []string{"shop.>"}, []string{"shop.*", "cart.>"}, []string{"shop.>", "cart.a"})
	}
	d.maybe(c, 70, "retention", "limits", "interest", "workqueue")
	if old := d.configOf(name); old != nil && d.IntN(5) > 0 {
		c["retention"] = old["retention"]
	}

	// JetStream takes a filter that equals the stream's subjects for none, and then waits forever for that consumer
	// to acknowledge the messages of earlier subjects.
	if old := d.configOf(name); old["retention"] == "interest" && d.state[name].(object)["messages"] != 0.0 {
		c["subjects"] = old["subjects"]
	}
	d.maybe(c, 40, "max_msgs", -1, 0, 3, 8)
	d.maybe(c, 30, "max_bytes", -1, 0, 300, 700)
	d.maybe(c, 50, "discard", "old", "new")
	d.maybe(c, 20, "max_msg_size", -1, 40, 70)
	d.maybe(c, 15, "max_consumers", -1, 2)
	d.maybe(c, 20, "max_age", 0, time.Hour)
	d.maybe(c, 20, "duplicate_window", 0, 30*time.Minute, 2*time.Hour)
	d.maybe(c, 20, "description", "", "sales")
	d.maybe(c, 20, "metadata", object{"team": "a"}, object{})
	d.maybe(c, 20, "allow_direct", true, false)
	d.maybe(c, 5, "deny_purge", true)
	d.maybe(c, 5, "deny_delete", true)
	d.maybe(c, 10, "num_replicas", 0, 1)
	d.maybe(c, 10, "storage", "file", "memory")
	d.maybe(c, 10, "max_msgs_per_subject", -1, 0, 1, 2)
	d.maybe(c, 5, "compression", "none", "s2")
	d.maybe(c, 5, "sealed", false, true)

	verb := "CREATE"
	if d.IntN(5) < map[bool]int{true: 4, false: 1}[d.state[name] != nil] {
		verb = "UPDATE"
	}
	d.both("STREAM."+verb+"."+name, c, func(_ *peer, r object) object {
		if r["error"] != nil {
			return r
		}
		return userConfig(r["config"])
	})

	// JetStream notes the ID of a message without interest with no time, and so forgets it at some point after
	// the next change of duplicate_window. Such IDs are not used again.
	if old := d.configOf(name); old["retention"] == "interest" {
		d.compareStates()
		if now := d.configOf(name); now["duplicate_window"] != old["duplicate_window"] || now["retention"] != "interest" {
			d.firstID[name] += messageIDs
		}
	}
}

func (d *differential) deleteStream(name string) {
	d.both("STREAM.DELETE."+name, nil, func(p *peer, r object) object {
		delete(p.sequences, name)
		return pick(r, "success")
	})
	maps.DeleteFunc(d.held, func(consumer string, _ []heldMessage) bool { return strings.HasPrefix(consumer, name+".") })
}

func (d *differential) deleteConsumer(stream, name string) {
	d.both("CONSUMER.DELETE."+stream+"."+name, nil, func(_ *peer, r object) object { return pick(r, "success") })
	delete(d.held, stream+"."+name)
}

func (d *differential) setConsumer(stream, name string) {
	c := object{"durable_name": name, "ack_policy": "explicit", "deliver_policy": "all", "ack_wait": time.Hour}
	subjects := append(slices.Clone(subjectsOf[stream]), strings.ToLower(stream)+".*", strings.ToLower(stream)+".>", "*.a")
	switch d.IntN(4) {
	case 0, 1:
		c["filter_subject"] = oneOf(d, subjects...)
	case 2:
		a, b := oneOf(d, subjects...), oneOf(d, subjects...)
		c["filter_subjects"] = []string{a, b}
		if natsserver.SubjectsCollide(a, b) && !natsserver.SubjectMatchesFilter(a, b) && !natsserver.SubjectMatchesFilter(b, a) {
			c["filter_subjects"] = []string{a} // JetStream would count a message twice, and its pulls rely on that count
		}
	}
	d.maybe(c, 30, "deliver_policy", "new", "last", "by_start_sequence", "by_start_time")
	if c["deliver_policy"] == "by_start_sequence" {
		d.someMessage(c, "opt_start_seq", stream)
	} else if c["deliver_policy"] == "by_start_time" {
		c["opt_start_time"] = oneOf(d, "2020-01-01T00:00:00Z", "2200-01-01T00:00:00Z")
	}
	d.maybe(c, 50, "max_ack_pending", -1, 1, 2, 4)
	d.maybe(c, 30, "max_deliver", -1, 0, 5)
	d.maybe(c, 15, "backoff", []time.Duration{time.Hour, 2 * time.Hour})
	d.maybe(c, 15, "max_batch", 2, 100)
	d.maybe(c, 10, "max_waiting", 0, 7)
	d.maybe(c, 10, "headers_only", true)
	d.maybe(c, 10, "description", "sends mail")
	d.maybe(c, 10, "metadata", object{"team": "b"})
	d.maybe(c, 6, "replay_policy", "instant", "original")
	d.maybe(c, 3, "ack_policy", "none", "all")
	d.maybe(c, 3, "inactive_threshold", 0, time.Hour)

	// JetStream applies a new filter from wherever its last look for messages has ended, and miscounts after a
	// filter is removed. If the filter overlaps and the update is forbidden too, each peer reports another fault.
	if old := d.configOf(stream + "." + name); old != nil {
		_, pulled := d.held[stream+"."+name]
		removed := c["filter_subject"] == nil && c["filter_subjects"] == nil
		forbidden := c["deliver_policy"] != "all" || (c["max_waiting"] == 7) != (old["max_waiting"] == 7.0)
		if pulled || removed || old["deliver_policy"] != "all" || (forbidden && d.configOf(stream)["retention"] == "workqueue") {
			c["filter_subject"], c["filter_subjects"] = old["filter_subject"], old["filter_subjects"]
		}
	}
	request := object{"stream_name": stream, "config": c}
	d.maybe(request, 50, "action", "create", "create", "update")
	d.both("CONSUMER.CREATE."+stream+"."+name, request, func(p *peer, r object) object { return pick(p.consumerResult(r), "name", "config") })
}

func (d *differential) publish(stream string) {
	m := &nats.Msg{Subject: oneOf(d, subjectsOf[stream]...), Data: fmt.Appendf(nil, "%0*d", d.IntN(50), len(d.log)), Header: nats.Header{}}
	if d.IntN(4) == 0 {
		m.Header.Set(natsserver.JSMsgId, fmt.Sprint("id", d.firstID[stream]+d.IntN(messageIDs)))
	}
	if d.IntN(10) == 0 && d.configOf(stream)["max_msg_size"] == -1.0 { // with two faults, each reports another
		m.Header.Set(oneOf(d, "Trace", natsserver.JSExpectedStream), oneOf(d, streamNames...))
	}
	d.log = append(d.log, fmt.Sprintf("publish %s %v %s", m.Subject, m.Header, m.Data))
	want, got := d.theirs.publish(m), d.ours.publish(m)
	if got["duplicate"] == true && want["error"] == float64(natsserver.JSStreamMessageExceedsMaximumErr) { // JetStream checks the size first
		want = d.theirs.publish(&nats.Msg{Subject: m.Subject, Header: m.Header})
	}
	d.requireSame(want, got)
}

func (d *differential) pull(stream, consumer string) {
	name, request := stream+"."+consumer, object{"batch": 1 + d.IntN(4), "no_wait": true}

	// JetStream lets even a pull with no_wait wait at max_ack_pending.
	if info, exists := d.state[name].(object); exists && d.configOf(name)["max_ack_pending"].(float64) > 0 {
		room := int(d.configOf(name)["max_ack_pending"].(float64) - info["num_ack_pending"].(float64))
		if room > 0 {
			request["batch"] = min(request["batch"].(int), room)
		} else {
			request = object{"batch": 1, "expires": 10 * time.Millisecond}
		}
	}
	if request["no_wait"] == true {
		d.maybe(request, 15, "max_bytes", 1) // as in a drain, messages are taken but not sent
	}
	d.pullBoth(stream, consumer, request)
}

func (d *differential) pullBoth(stream, consumer string, request object) {
	name := stream + "." + consumer
	d.log = append(d.log, fmt.Sprint("pull ", name, " ", request))
	ours, got := d.ours.pull(stream, consumer, request)
	theirs, want := d.theirs.pull(stream, consumer, request)
	for _, m := range ours {
		got += "\n" + d.ours.describe(m)
	}
	for _, m := range theirs {
		want += "\n" + d.theirs.describe(m)
	}
	require.Equal(d.t, want, got)

	if d.state[name] != nil {
		d.held[name] = slices.Clip(d.held[name])
	}
	for i := range ours {
		meta, _ := theirs[i].Metadata()
		m := heldMessage{ours[i], theirs[i], &progress{sequence: meta.Sequence.Stream}}
		if at := slices.IndexFunc(d.held[name], func(h heldMessage) bool { return h.sequence == m.sequence }); at >= 0 {
			m.progress = d.held[name][at].progress
		}
		m.deliveries = meta.NumDelivered
		d.held[name] = append(d.held[name], m)
	}
}

// settle sends a burst of mixed settlements, for any deliveries of the recent messages.
func (d *differential) settle() {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(d.held)), func(name string) bool { return len(d.held[name]) == 0 })
	if len(names) == 0 {
		return
	}
	name := oneOf(d, names...)
	stream, consumer, _ := strings.Cut(name, ".")

	var naked *progress // only one, because JetStream delivers again in the order of the naks
	for left := 1 + d.IntN(4); left > 0; left-- {
		recent := d.held[name][max(len(d.held[name])-6, 0):]
		m, verb := oneOf(d, recent...), oneOf(d, "+ACK", "", "+TERM", "+WPI", "-NAK", "-NAK", "-NAK")
		if verb == "-NAK" && (m.deliveries > 3 || (naked != nil && naked != m.progress)) {
			verb = "+ACK" // before max_deliver
		}
		if verb == "-NAK" {
			naked = m.progress
		}
		m.settled = m.settled || (verb != "-NAK" && verb != "+WPI")

		d.log = append(d.log, fmt.Sprint(verb, " ", d.ours.describe(m.ours)))
		if left > 1 { // the confirmation of the last one covers it
			require.NoError(d.t, errors.Join(m.ours.Respond([]byte(verb)), m.theirs.Respond([]byte(verb))))
		} else {
			require.Equal(d.t, d.theirs.settle(m.theirs, verb), d.ours.settle(m.ours, verb))
		}
	}

	if naked != nil && !naked.settled && d.theirs.call("STREAM.MSG.GET."+stream, object{"seq": naked.sequence})["error"] == nil {
		d.pullBoth(stream, consumer, object{"batch": 1})
	}
}

func (d *differential) remove(stream string) {
	request := object{}
	if d.IntN(3) == 0 && d.someMessage(request, "seq", stream) {
		request["no_erase"] = true
		d.both("STREAM.MSG.DELETE."+stream, request, func(_ *peer, r object) object { return object{"deleted": r["success"]} })
		return
	}

	d.maybe(request, 50, "filter", subjectsOf[stream][1], "*.b")
	d.maybe(request, 40, "keep", 1, 3)
	if request["keep"] == nil && d.IntN(2) == 0 {
		d.someMessage(request, "seq", stream)
	}
	d.both("STREAM.PURGE."+stream, request, func(_ *peer, r object) object { return pick(r, "success", "purged") })

	// After a partial purge JetStream's consumers go on counting some of the messages.
	for i := 0; len(request) > 0 && i < len(consumerNames); i++ {
		d.deleteConsumer(stream, consumerNames[i])
	}
}

func (d *differential) look(stream, consumer string) {
	list := func(field string) func(*peer, object) object {
		return func(_ *peer, r object) object {
			if names, _ := r[field].([]any); len(names) == 0 {
				delete(r, field)
			}
			return pick(r, field, "total")
		}
	}

	request := object{}
	switch d.IntN(5) {
	case 0:
		d.maybe(request, 70, "subject", "shop.a", "*.b.c", "orders", "cart.>")
		d.both("STREAM.NAMES", request, list("streams"))
	case 1:
		d.maybe(request, 50, "offset", 1)
		d.both("CONSUMER.NAMES."+stream, request, list("consumers"))
	case 2:
		d.both("STREAM.INFO."+stream, object{"subjects_filter": oneOf(d, ">", "*.a")}, (*peer).streamResult)
	case 3:
		d.both("CONSUMER.INFO."+stream+"."+consumer, nil, (*peer).consumerResult)
	case 4:
		if d.IntN(2) == 0 || !d.someMessage(request, "seq", stream) {
			request["last_by_subj"] = oneOf(d, subjectsOf[stream]...)
		}
		d.both("STREAM.MSG.GET."+stream, request, func(_ *peer, r object) object {
			if r["error"] != nil {
				return r
			}
			return pick(r["message"], "subject", "data")
		})
	}
}
